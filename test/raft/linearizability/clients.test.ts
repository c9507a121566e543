import { describe, expect, test } from "bun:test";
import { type Clock, systemClock } from "../../../src/lib/clock.ts";
import { FlotillaError } from "../../../src/lib/errors.ts";
import { seededRandom } from "../../../src/lib/random.ts";
import { errorOf } from "../../support/code_of.ts";
import { SimClock } from "../../support/sim_clock.ts";
import { until } from "../../support/until.ts";
import { checkLinearizable, type Operation } from "./checker.ts";
import { Clients, type KeyValue } from "./clients.ts";
import { fateByCode, History } from "./history.ts";
import { type Faults, NO_FAULTS, RemoteMap } from "./remote_map.ts";

const fateOf = fateByCode((code) => code === "backpressure");

function start(clock: Clock, seed: number, faults: Faults): { clients: Clients; history: History } {
  const history = new History(clock, fateOf);
  const map = new RemoteMap(clock, seededRandom(seed), faults);
  const stores = Array.from({ length: 8 }, () => map);
  return {
    history,
    clients: new Clients({ clock, seed, history, stores, keys: ["x", "y", "z"], thinkMs: 5 }),
  };
}

async function simulated(seed: number, faults: Faults, runMs: number): Promise<Operation[]> {
  const clock = new SimClock();
  const { clients, history } = start(clock, seed, faults);
  await clock.advance(runMs);
  let stopped = false;
  const stopping = clients.stop().then(() => stopped = true);
  await clock.runUntil(() => stopped);
  await stopping;
  return history.operations();
}

const LOSSY: Faults = { ...NO_FAULTS, lost: 0.05, refused: 0.05 };

describe("clients in simulated time", () => {
  test("clients make every kind of call, get every kind of answer and record a linearizable history", async () => {
    const history = await simulated(1, LOSSY, 5_000);
    const kinds = new Set(history.map(({ call, answer }) => `${call.kind}: ${answer?.kind ?? "unknown"}`));
    expect([...kinds].sort()).toEqual([
      "compare-and-set: conflict",
      "compare-and-set: done",
      "compare-and-set: refused",
      "compare-and-set: unknown",
      "delete: done",
      "delete: not-found",
      "delete: refused",
      "delete: unknown",
      "get: found",
      "get: not-found",
      "get: refused",
      "get: unknown",
      "set: done",
      "set: refused",
      "set: unknown",
    ]);
    expect(history.length).toBeGreaterThan(1_000);
    expect(checkLinearizable(history)).toMatchObject({ ok: true });
  });

  test("clients with the same seed always record the same history", async () => {
    expect(await simulated(2, LOSSY, 500)).toEqual(await simulated(2, LOSSY, 500));
    expect(await simulated(2, LOSSY, 500)).not.toEqual(await simulated(3, LOSSY, 500));
  });

  test("each client makes one call at a time", async () => {
    const history = await simulated(4, LOSSY, 1_000);
    for (let client = 0; client < 8; client++) {
      const own = history.filter((each) => each.client === client).sort((a, b) => a.calledAt - b.calledAt);
      const overlaps = own.filter(({ calledAt }, index) => calledAt < (own[index - 1]?.returnedAt ?? -1));
      expect(overlaps).toEqual([]);
      expect(own.length).toBeGreaterThan(20);
    }
  });

  test("stopped clients make no more calls and leave no timers", async () => {
    const clock = new SimClock();
    const { clients, history } = start(clock, 5, NO_FAULTS);
    await clock.advance(200);
    let stopped = false;
    void clients.stop().then(() => stopped = true);
    await clock.runUntil(() => stopped);
    const before = history.operations().length;
    expect(clock.timers).toBe(0);
    await clock.advance(1_000);
    expect(history.operations()).toHaveLength(before);
  });

  test.each(
    [
      ["stale reads", { ...NO_FAULTS, staleMs: 30 }],
      ["writes that are applied twice", { ...NO_FAULTS, repeatsEvery: 20 }],
    ] satisfies [string, Faults][],
  )("the history that clients record shows that a map has %s", async (_, faults) => {
    expect(checkLinearizable(await simulated(6, faults, 2_000))).toMatchObject({ ok: false });
  });

  test("a client's unexpected error is reported by `failure` and by stop()", async () => {
    const clock = new SimClock();
    const broken = (): Promise<never> => Promise.reject(new TypeError("a bug"));
    const store: KeyValue = { get: broken, set: broken, delete: broken, compareAndSet: broken };
    const history = new History(clock, fateOf);
    const clients = new Clients({ clock, seed: 1, history, stores: [store], keys: ["x"], thinkMs: 1 });
    await clock.runUntil(() => history.operations().length === 1);
    await clock.runUntil(() => clients.failure !== undefined);
    expect(clients.failure?.message).toBe("a bug");
    expect((await errorOf(clients.stop())).message).toMatch("a bug");
    expect(history.operations()).toMatchObject([{ returnedAt: undefined, answer: undefined }]);
  });
});

describe("clients in real time", () => {
  test("clients that run on the system clock record a linearizable history", async () => {
    const { clients, history } = start(systemClock, 7, { ...LOSSY, delayMs: 2 });
    await until("300 writes", () => history.writes >= 300);
    await clients.stop();
    expect(checkLinearizable(history.operations())).toMatchObject({ ok: true });
  }, 20_000);
});

describe("History", () => {
  const clock = { now: () => 1_000 };

  test("the timestamps in a history strictly increase, even if the clock stands still", async () => {
    const history = new History(clock, fateOf);
    for (let number = 0; number < 3; number++) {
      await history.record(0, "k", { kind: "get" }, async () => ({ kind: "not-found" }));
    }
    const moments = history.operations().flatMap(({ calledAt, returnedAt }) => [calledAt, returnedAt ?? 0]);
    expect(new Set(moments).size).toBe(6);
    expect(moments.toSorted((a, b) => a - b)).toEqual(moments);
  });

  test("a history records the outcome of an unfinished operation as unknown", () => {
    const history = new History(clock, fateOf);
    void history.record(3, "k", { kind: "set", value: "a" }, () => new Promise(() => {}));
    expect(history.operations()).toMatchObject([{ client: 3, returnedAt: undefined, answer: undefined }]);
  });

  test.each(
    [
      ["timeout", undefined],
      ["node-lost", undefined],
      ["aborted", undefined],
      ["backpressure", { kind: "refused" }],
    ] as const,
  )("a history records whether a write that failed with %s may have been applied", async (code, answer) => {
    const history = new History(clock, fateOf);
    const told = await history.record(0, "k", { kind: "set", value: "a" }, () => {
      throw new FlotillaError(code, "failed");
    });
    expect(told).toEqual(answer);
    expect(history.operations()[0]?.answer).toEqual(answer);
    expect(history.writes).toBe(0);
  });

  test("if an operation fails with an unexpected error, History.record() rejects with this error", async () => {
    const history = new History(clock, fateOf);
    const recorded = history.record(0, "k", { kind: "get" }, () => {
      throw new FlotillaError("too-large", "failed");
    });
    expect((await errorOf(recorded)).message).toMatch("failed");
  });
});
