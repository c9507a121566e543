import { expect, test } from "bun:test";
import { io as connect } from "socket.io-client";
import { startChild } from "../../support/child.ts";
import { freePort } from "../../support/free_port.ts";
import { commandFor, ROOT, RUNTIMES } from "../../support/runtimes.ts";
import { until } from "../../support/until.ts";

test(
  "a client keeps its session and gets every event once, while each of its servers is killed or restarted",
  async () => {
    const ports = [await freePort(), await freePort(), await freePort()];
    await using started = new AsyncDisposableStack();
    const start = async (at) => {
      const command = commandFor(RUNTIMES[at], `${ROOT}/test/addons/socket_io/recovery_server.ts`, [
        `${ports[at]}`,
        ports.join(),
      ]);
      const server = started.use(startChild(...command));
      await server.waitFor(/ready/, 60_000);
      return server;
    };
    const clientAt = (at) => {
      const client = connect(`http://127.0.0.1:${ports[at]}`, {
        transports: ["websocket"],
        forceNew: true,
        reconnectionDelayMax: 100,
      });
      started.defer(() => void client.disconnect());
      return client;
    };
    const servers = await Promise.all([0, 1, 2].map(start)), ann = clientAt(0), heard = [], recovered = [];
    ann.on("said", (number) => heard.push(number)).on(
      "connect",
      () => recovered.push(Boolean(ann.recovered)),
    );
    await ann.emitWithAck("enter", "Ann");
    const { id } = ann;
    let said = 0;
    for (const [at, signal] of [[0, "SIGKILL"], [1, "SIGTERM"], [2, "SIGKILL"]]) {
      const speaker = clientAt((at + 2) % 3);
      const speak = async (count) => {
        for (; count > 0; count--) {
          await speaker.emitWithAck("say", said++), await new Promise((done) => setTimeout(done, 5));
        }
      };
      await speak(100);
      ann.io.uri = `http://127.0.0.1:${ports[(at + 1) % 3]}`;
      servers[at].signal(signal);
      await speak(200);
      await until("the last event", () => heard.at(-1) === said - 1);
      expect(await ann.emitWithAck("who")).toEqual({ name: "Ann", port: `${ports[(at + 1) % 3]}` });
      speaker.disconnect();
      await servers[at].ended();
      if (at < 2) servers[at] = await start(at);
    }
    expect([ann.id, recovered]).toEqual([id, [false, true, true, true]]);
    expect(heard).toEqual(Array.from({ length: said }, (_, number) => number));
  },
  180_000,
);
