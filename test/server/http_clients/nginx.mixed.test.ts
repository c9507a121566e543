/** Runs the settings for nginx that docs/deploying.md shows. */
import { describe, expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { Centrifuge } from "centrifuge";
import { overHttp } from "../../../src/client/http/mod.ts";
import { connect } from "../../../src/client/mod.ts";
import { withoutBrowser } from "../../support/browser.ts";
import { startChild } from "../../support/child.ts";
import { freePort } from "../../support/free_port.ts";
import { startNginx } from "../../support/nginx.ts";
import { commandFor, ROOT, RUNTIMES } from "../../support/runtimes.ts";
import { until } from "../../support/until.ts";
import { PageSource } from "./page_source.ts";

const [, BLOCK] = /```nginx\n.*?(location .*?)\}\n```/s.exec(
  readFileSync(`${ROOT}/docs/deploying.md`, "utf8"),
);

class Blocked {
  constructor() {
    throw new Error("blocked");
  }
}

describe.skipIf(withoutBrowser)("nginx with the settings of the guide", () => {
  test.each([...RUNTIMES])(
    "passes every kind of client on to a node on %s, and nothing else",
    async (runtime) => {
      await using stack = new AsyncDisposableStack();
      const port = await freePort(), host = `127.0.0.1:${port}`;
      const node = stack.use(
        startChild(
          ...commandFor(runtime, `${ROOT}/test/server/http_clients/node_child.ts`, ["a", `ws://${host}`]),
        ),
      );
      const [, nodePort] = await node.waitFor(/listening at (\d+)\./);
      stack.use(await startNginx(port, { http: "", server: BLOCK.replace("8080", nodePort) }));
      for (const options of [{}, { fallback: overHttp, WebSocket: Blocked }]) {
        await using client = await connect(`ws://${host}/ws`, { token: "ann", ...options });
        expect(await client.request("hi")).toBe("hi");
      }
      for (const transport of ["websocket", "http_stream", "sse"]) {
        const endpoint = `${transport === "websocket" ? "ws" : "http"}://${host}/connection/${transport}`;
        const client = new Centrifuge([{ transport, endpoint }], {
          token: "ann",
          emulationEndpoint: `http://${host}/emulation`,
          eventsource: PageSource,
        });
        stack.defer(() => client.disconnect());
        client.connect();
        expect((await client.rpc("echo", { transport })).data).toEqual({ transport });
      }
      using page = new PageSource(`http://${host}/events?token=ann&channel=news`);
      await until("the subscriptions", () => page.dataOf("subscribed").length === 2);
      for (const path of ["/api/cluster", "/healthz", "/centrifuge/api", "/ws/more"]) {
        const response = await fetch(`http://${host}${path}`);
        expect([path, response.status, await response.text()]).toEqual([
          path,
          404,
          expect.stringContaining("nginx"),
        ]);
      }
    },
    60_000,
  );
});
