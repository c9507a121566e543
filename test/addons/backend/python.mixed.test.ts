/** examples/python_backend beside `flotilla serve`, with real clients. */
import { expect, test } from "bun:test";
import { connect, silentLogger } from "../../../mod.ts";
import { runChild, startChild } from "../../support/child.ts";
import { freePort } from "../../support/free_port.ts";
import { emptyFolder } from "../../support/getting.ts";
import { failureOf } from "../../support/log_nodes.ts";
import { CLEAN_ENV } from "../../support/node_process.ts";
import { startPython, withoutPython } from "../../support/python.ts";
import { commandFor, ROOT } from "../../support/runtimes.ts";
import { until } from "../../support/until.ts";
import { SECRET } from "./fake_backend.ts";

const EXAMPLE = `${ROOT}/examples/python_backend`;
const PATIENCE_MS = 40_000;
const env = { ...CLEAN_ENV, FLOTILLA_BACKEND_SECRET: SECRET, FLOTILLA_WEBHOOK_SECRET: SECRET };

test.skipIf(withoutPython)(
  "the Python backend signs in, moderates, archives each message once and knows who is online, also after its restart",
  async () => {
    await using folder = emptyFolder();
    const port = await freePort(), backend = `http://127.0.0.1:${port}`;
    const startBackend = () => startPython([`${EXAMPLE}/backend.py`, `${port}`], { cwd: folder.path, env });
    await using first = startBackend();
    await using node = startChild(
      ...commandFor("node", `${ROOT}/cli/main.ts`, [
        "serve",
        `--config=${EXAMPLE}/flotilla.jsonc`,
        `--data-dir=${folder.path}/data`,
        "--port=0",
        "--api-token=token",
        `--backend-url=${backend}/calls`,
        `--webhook-url=${backend}/events`,
      ]),
      { env },
    );
    const [, host] = await node.waitFor(/listening on http:\/\/(\S+)/), url = `ws://${host}/ws`;
    await first.waitFor(/listening/);

    const post = (path, body) => fetch(`${backend}${path}`, { method: "POST", body });
    const has = (path, expected) =>
      until(
        `${path} to be ${JSON.stringify(expected)}`,
        async () =>
          JSON.stringify(await (await fetch(`${backend}${path}`)).json()) === JSON.stringify(expected),
        PATIENCE_MS,
      );
    const connectWith = (cookie) =>
      connect(url, {
        logger: silentLogger,
        reconnectDelayMsMax: 200,
        WebSocket: class extends WebSocket {
          constructor(url, protocols) {
            super(url, { protocols, headers: { cookie } });
          }
        },
      });
    const signIn = async (name) =>
      connectWith(
        (await post("/login", new URLSearchParams({ name }))).headers.get("set-cookie").split(";")[0],
      );

    expect((await post("/events", '{"events":[]}')).status).toBe(401);
    expect((await failureOf(connectWith("session=guessed"))).code).toBe("unauthorized");
    await using ann = await signIn("Änn");
    await using bob = await signIn("bob");
    const room = ann.channel("room:1");
    expect((await failureOf(ann.channel("staff").subscribe())).code).toBe("unauthorized");
    expect((await failureOf(room.publish("a".repeat(2_001)))).message).toContain(
      "Send up to 2,000 characters.",
    );
    await room.publish("darn '); 😀");
    const archive = [["room:1", "Änn", "**** '); 😀"]];
    await has("/archive", archive);
    await has("/online", ["bob", "Änn"]);

    await first.kill();
    expect((await failureOf(room.publish("unchecked"))).code).toBe("handler-failed");
    bob.close();
    const headers = { authorization: "Bearer token", "content-type": "text/plain" };
    await fetch(`http://${host}/api/channels/room:1`, { method: "POST", headers, body: "meanwhile" });
    ann.reconnect();
    await node.waitFor(/cannot call authenticate of the backend/);
    await node.waitFor(/cannot deliver events to the webhook/);

    await using second = startBackend();
    await second.waitFor(/listening/);
    await room.publish("back");
    await has("/archive", [...archive, ["room:1", null, "meanwhile"], ["room:1", "Änn", "back"]]);
    await has("/online", ["Änn"]);

    const said = await runChild(...commandFor("node", `${EXAMPLE}/say.ts`, ["eve", "darn", backend, url]));
    expect([said.code, said.output]).toEqual([0, expect.stringContaining("eve: ****")]);
    expect(node.output).not.toMatch(/anybody can connect|whsec_/);
  },
  3 * PATIENCE_MS,
);
