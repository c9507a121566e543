/** A thousand clients disappear, at different stages of a connection, while another client is served. */
import { readdirSync } from "node:fs";
import net from "node:net";
import { afterEach, describe, expect, test } from "bun:test";
import type { ClusterStats } from "../../src/node/contract.ts";
import { type Child, startChild } from "../support/child.ts";
import { report } from "../support/measure.ts";
import { CLEAN_ENV, portOf } from "../support/node_process.ts";
import { nodeCommand, ROOT, type Runtime, RUNTIMES } from "../support/runtimes.ts";
import { until } from "../support/until.ts";
import { subprotocolsOf } from "../../transports/ws_subprotocol.ts";

const PATIENCE_MS = 60_000;
const VANISHING = 1_000;
/** The maximum number of concurrent connection attempts. More could exceed the open file limit. */
const AT_ONCE = 100;
/** How many extra file descriptors may be open after the test. Allows for HTTP keep-alive connections. */
const DESCRIPTORS_SLACK = 12;
const SECRET = "only the nodes know";
const [SUBPROTOCOL] = await subprotocolsOf(SECRET);

const started: Child[] = [];
afterEach(async () => {
  await Promise.all(started.splice(0).map((child) => child.kill()));
});

const upgradeOf = (path: string): string =>
  `GET ${path} HTTP/1.1\r\nhost: x\r\nupgrade: websocket\r\nconnection: upgrade\r\nsec-websocket-version: 13\r\n` +
  `sec-websocket-key: AAAAAAAAAAAAAAAAAAAAAA==\r\nsec-websocket-protocol: ${SUBPROTOCOL}\r\n\r\n`;

/**
 * The stages at which a client disappears. `politely` means that the client opens the WebSocket and then
 * closes the TCP connection without a reset.
 */
const STAGES = [
  "at once",
  "in the request",
  "after the request",
  "when open",
  "in a frame",
  "politely",
] as const;

/**
 * Connects to `path` and disappears at `stage`. Resolves when the socket is closed. The client resets its
 * connection. There is one exception: at the stage `after the request`, a client of a node on Deno closes the
 * connection without a reset. Deno never releases a connection that was reset before its upgrade request was
 * answered.
 */
function vanish(runtime: Runtime, port: number, path: string, stage: typeof STAGES[number]): Promise<void> {
  return new Promise((resolve) => {
    const tcp = net.connect(port, "127.0.0.1");
    tcp.on("error", () => undefined);
    tcp.on("close", () => resolve());
    const gone = (): void => {
      if (runtime === "deno" && stage === "after the request") tcp.destroy();
      else tcp.resetAndDestroy();
    };
    tcp.once("connect", () => {
      if (stage === "at once") return gone();
      if (stage === "in the request") return tcp.write("GET /ws HTTP/1.1\r\nho", gone);
      tcp.write(upgradeOf(path), () => stage === "after the request" && gone());
    });
    tcp.once("data", () => {
      if (stage === "when open") return gone();
      // The beginning of a masked frame: the header announces 100 bytes, but only three follow.
      if (stage === "in a frame") return tcp.write(Uint8Array.of(0x82, 0xe4, 1, 2, 3, 4, 5, 6, 7), gone);
      tcp.end();
    });
  });
}

describe.each(RUNTIMES)("a node on %s", (runtime) => {
  test("a node leaks no resources when a thousand clients connect and disappear", async () => {
    const flags = ["--port", "0", "--id", "a", "--secret", SECRET];
    const node = startChild(...nodeCommand(runtime, flags), { cwd: ROOT, env: CLEAN_ENV });
    started.push(node);
    const port = await portOf(node);
    const get = async <Answer>(path: string): Promise<Answer> =>
      await (await fetch(`http://127.0.0.1:${port}${path}`)).json() as Answer;
    const descriptors = (): number => readdirSync(`/proc/${node.pid}/fd`).length;

    const messages: unknown[] = [];
    const honest = new WebSocket(`ws://127.0.0.1:${port}/ws?id=honest`);
    honest.addEventListener("message", ({ data }) => void messages.push(data));
    await new Promise((resolve) => honest.addEventListener("open", resolve));
    const before = descriptors();

    for (let first = 0; first < VANISHING; first += AT_ONCE) {
      await Promise.all(Array.from({ length: AT_ONCE }, (_, index) => {
        const path = index % 3 === 0 ? "/cluster" : `/ws?id=${first + index}`;
        return vanish(runtime, port, path, STAGES[index % STAGES.length] as typeof STAGES[number]);
      }));
      const message = { method: "POST", body: `round ${first}`, headers: { "content-type": "text/plain" } };
      const sent = await fetch(`http://127.0.0.1:${port}/api/messages/honest`, message);
      expect((await sent.json() as { outcome: string }).outcome).toBe("delivered");
    }
    await until("all connections of these clients are removed", async () => {
      const { connections } = await get<{ connections: { total: number } }>("/api/cluster");
      return connections.total === 1;
    });
    await until(
      "the file descriptors of these clients are closed",
      () => descriptors() <= before + DESCRIPTORS_SLACK,
    );
    const { rejected } = await get<ClusterStats>("/api/stats");
    expect(rejected.vanished).toBeGreaterThan(VANISHING / 6);
    await until("the other client has received all messages", () => messages.length === VANISHING / AT_ONCE);
    honest.close();
    report(`vanished ${runtime}`, {
      connections: VANISHING,
      counted: rejected.vanished,
      descriptors: descriptors() - before,
    });
  }, PATIENCE_MS);
});
