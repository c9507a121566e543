import { once } from "node:events";
import net from "node:net";
import { describe, expect, test } from "bun:test";
import { createCluster, silentLogger } from "../../../mod.ts";
import { type Clock, systemClock } from "../../../src/lib/clock.ts";
import { Scheduler } from "../../../src/lib/load/scheduler.ts";
import { FakeSink } from "../../support/fake_sink.ts";

/** The total time for which `readsDuring()` has blocked on purpose, in ms. */
let workedMs = 0;

/**
 * Returns how often a socket is read while `run` works. Each `step()` writes to that socket and blocks for 10 ms. Then
 * other code fills the next three turns, as a database client or a TLS socket may.
 */
async function readsDuring(run: (step: () => void) => Promise<unknown>): Promise<number> {
  const server = net.createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const sender = net.connect((server.address() as net.AddressInfo).port, "127.0.0.1").setNoDelay();
  const [[receiver]] = await Promise.all([once(server, "connection"), once(sender, "connect")]);
  let reads = 0;
  receiver.on("data", () => reads++);
  function work(ms: number, turnsLeft: number): void {
    for (const until = systemClock.now() + ms; systemClock.now() < until;);
    workedMs += ms;
    if (turnsLeft > 0) setImmediate(work, 2, turnsLeft - 1);
  }
  await run(() => {
    sender.write("x");
    work(10, 3);
  });
  sender.destroy();
  receiver.destroy();
  server.close();
  return reads;
}

describe("a node reads its sockets", () => {
  // On a busy machine, real time would make the rests look long, and the node would then skip some of them.
  const newClock = (): Clock => ({ ...systemClock, now: () => workedMs });

  test("between the turns of a long job", async () => {
    const scheduler = Scheduler.of(newClock());
    const work = (step: () => void) => () => ({ result: step(), steps: 1 });
    const reads = await readsDuring((step) =>
      Promise.all(Array.from({ length: 20 }, () => scheduler.call("delivery", "job", work(step))))
    );
    expect(reads).toBeGreaterThan(2);
  });

  test("during a loop of awaited sends", async () => {
    const scheduler = Scheduler.of(newClock());
    const reads = await readsDuring(async (step) => {
      for (let count = 0; count < 20; count++) {
        step();
        await scheduler.pause();
      }
    });
    expect(reads).toBeGreaterThan(2);
  });

  test("during a burst of publications", async () => {
    const cluster = createCluster({
      nodeId: "a",
      dev: true,
      raft: false,
      logger: silentLogger,
      clock: newClock(),
    });
    await cluster.start();
    let onSend = (): void => {};
    for (let id = 0; id < 400; id++) {
      const sink = Object.assign(new FakeSink(systemClock), { send: () => (onSend(), true) });
      cluster.registerConnection(`${id}`, {}, sink);
      await cluster.channel("room").add(`${id}`);
    }
    const reads = await readsDuring((step) => {
      let copies = 0;
      onSend = () => void (copies++ % 40_000 === 0 && step());
      return Promise.all(Array.from({ length: 800 }, () => cluster.channel("room").publish("x")));
    });
    await cluster.shutdown({ force: true });
    expect(reads).toBeGreaterThan(2);
  });
});
