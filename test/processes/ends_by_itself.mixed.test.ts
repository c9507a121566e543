/** Tests that a stopped node's process exits, whatever state its client connections are in. */
import net from "node:net";
import { describe, expect, test } from "bun:test";
import { runChild } from "../support/child.ts";
import { commandFor, ROOT, RUNTIMES } from "../support/runtimes.ts";
import { Fleet } from "./fleet.ts";

const PATIENCE_MS = 40_000;
/** How long the test waits for a node to stop. A stopping node waits only 5 s for unresponsive clients. */
const ENDS_MS = 10_000;
const UNDECIDED = `${ROOT}/test/processes/undecided_child.ts`;
const upgradeAs = (id: string): string =>
  `GET /ws?id=${id} HTTP/1.1\r\nhost: x\r\nupgrade: websocket\r\nconnection: upgrade\r\n` +
  "sec-websocket-version: 13\r\nsec-websocket-key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n";

describe.each(RUNTIMES)("the process of a node on %s", (runtime) => {
  test(
    "a stopped node's process exits on its own despite reset connections, incomplete requests and silent clients",
    async () => {
      await using fleet = await Fleet.start([runtime]);
      const [worker] = fleet.workers;
      if (worker === undefined) throw new Error("no node has started");
      const connections = [upgradeAs("reset"), upgradeAs("silent"), "GET /ws HTTP/1.1\r\nho", ""].map(
        (beginning) => {
          const connection = net.connect({ port: worker.port, host: "127.0.0.1", allowHalfOpen: true });
          connection.on("error", () => undefined);
          connection.resume();
          connection.write(beginning);
          return connection;
        },
      );
      const total = async (): Promise<number> => (await worker.view()).connections.total;
      // The three clients are "reset", "silent", and the client that `Fleet.start()` connected.
      await fleet.until("two more clients are connected", async () => await total() === 3);
      connections[0]?.resetAndDestroy();
      await fleet.until("the client that reset its connection is removed", async () => await total() === 2);
      const stoppedAt = performance.now();
      await worker.leave();
      expect(performance.now() - stoppedAt).toBeLessThan(ENDS_MS);
      expect(worker.log.lines("kept ")).toEqual([]);
      expect(worker.log.held("stopped")).toMatchObject({ timers: 0, listeners: 0 });
      for (const connection of connections) connection.destroy();
    },
    PATIENCE_MS,
  );

  test("a stopped node's process does not wait for a hanging authorize", async () => {
    const ended = await runChild(...commandFor(runtime, UNDECIDED, ["authorize"]));
    // A process that waited for the deadline would also log that `authorize` has failed.
    expect(ended).toMatchObject({ code: 0, output: "closed\n" });
  }, PATIENCE_MS);
});

test("a process with a hanging authenticate keeps running until its HTTP server has closed", async () => {
  await Promise.all(RUNTIMES.map(async (runtime) => {
    const { output } = await runChild(...commandFor(runtime, UNDECIDED, ["authenticate"]));
    expect(output).toMatch(/^closed$/m);
  }));
}, PATIENCE_MS);
