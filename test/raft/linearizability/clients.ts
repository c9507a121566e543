/** Concurrent clients that make random calls until they are stopped, in simulated or real time. */
import type { Clock, Timer } from "../../../src/lib/clock.ts";
import { type Random, randomBelow, seededRandom } from "../../../src/lib/random.ts";
import type { History } from "./history.ts";
import { type Answer, type Call, mentioned } from "./operation.ts";

/**
 * A client's interface to the map. If a call fails, its promise rejects. `History` then decides from the
 * error whether the call may have changed the map.
 */
export interface KeyValue {
  get(key: string): Promise<{ readonly value: string; readonly revision: number } | undefined>;
  /** Writes a key. Resolves with the map's revision after the write. */
  set(key: string, value: string): Promise<number>;
  /** Deletes a key. Resolves with the map's revision after the delete; undefined if the key did not exist. */
  delete(key: string): Promise<number | undefined>;
  /**
   * If `expectedRevision` is 0, writes only if the key does not exist. Otherwise, writes only if the key has
   * the revision `expectedRevision`. If `done` is false, `revision` is the current revision of the key, or 0
   * if the key does not exist.
   */
  compareAndSet(
    key: string,
    expectedRevision: number,
    value: string,
  ): Promise<{ readonly done: boolean; readonly revision: number }>;
}

export interface ClientsOptions {
  readonly clock: Clock;
  readonly seed: number;
  readonly history: History;
  /** One `KeyValue` per client. Several clients may share the same instance. */
  readonly stores: readonly KeyValue[];
  readonly keys: readonly string[];
  /**
   * A client's mean think time between calls, in ms, uniformly distributed from 0 to twice this value. Must
   * not be 0, or simulated time might not advance.
   */
  readonly thinkMs: number;
  /**
   * The prefix of all values. Runs that share a history need different prefixes, so that no value is written
   * twice.
   */
  readonly label?: string;
}

/** The fractions of calls that are `get`, `set` and `compareAndSet`. The remaining calls are deletes. */
const GETS = 0.4, SETS = 0.3, COMPARES = 0.22;
/**
 * The probability that a compare-and-set expects revision 0, which means that the key does not exist.
 * Otherwise it expects the revision that the client last saw, or 0 if the client knows none.
 */
const EXPECTS_NOTHING = 0.15;

export class Clients implements AsyncDisposable {
  readonly #options: ClientsOptions;
  readonly #thinking = new Set<() => void>();
  readonly #running: Promise<void>[];
  #stopped = false;
  #failure: Error | undefined;

  constructor(options: ClientsOptions) {
    this.#options = options;
    this.#running = options.stores.map((store, client) => {
      const running = this.#run(client, store, seededRandom(options.seed + client * 7_919));
      running.catch((thrown) => void (this.#failure ??= thrown));
      return running;
    });
  }

  /**
   * The first unexpected error that a client got, or undefined if there was none. Tests that wait for clients
   * should check this.
   */
  get failure(): Error | undefined {
    return this.#failure;
  }

  /**
   * Stops all clients. Resolves when their current calls have ended. Rejects with the first unexpected error.
   */
  async stop(): Promise<void> {
    this.#stopped = true;
    for (const wake of [...this.#thinking]) wake();
    await Promise.all(this.#running);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop().catch(() => {});
  }

  async #run(client: number, store: KeyValue, random: Random): Promise<void> {
    const { history, keys, thinkMs, label = "v" } = this.#options;
    const seen = new Map<string, number>();
    for (let number = 0;; number++) {
      await this.#think(random.float() * 2 * thinkMs);
      if (this.#stopped) return;
      const key = keys[randomBelow(random, keys.length)] as string;
      const call = randomCall(random, seen.get(key) ?? 0, `${label}${client}-${number}`);
      const answer = await history.record(client, key, call, () => perform(store, key, call));
      if (answer !== undefined) seen.set(key, revisionAfter(call, answer) ?? seen.get(key) ?? 0);
    }
  }

  #think(delayMs: number): Promise<void> {
    return new Promise((resolve) => {
      if (this.#stopped) return resolve();
      const wake = (): void => {
        this.#thinking.delete(wake);
        timer.cancel();
        resolve();
      };
      const timer: Timer = this.#options.clock.timer(delayMs, wake);
      this.#thinking.add(wake);
    });
  }
}

function randomCall(random: Random, seen: number, value: string): Call {
  const lot = random.float();
  if (lot < GETS) return { kind: "get" };
  if (lot < GETS + SETS) return { kind: "set", value };
  if (lot >= GETS + SETS + COMPARES) return { kind: "delete" };
  return { kind: "compare-and-set", expected: random.float() < EXPECTS_NOTHING ? 0 : seen, value };
}

/** Returns the key's revision after the call, or undefined if the answer does not reveal it. */
function revisionAfter(call: Call, answer: Answer): number | undefined {
  const absent = answer.kind === "not-found" || call.kind === "delete" ||
    (answer.kind === "conflict" && answer.revision === 0);
  if (answer.kind === "refused") return undefined;
  return absent ? 0 : mentioned(answer);
}

/** Makes `call` and converts its result to an `Answer`. */
export async function perform(store: KeyValue, key: string, call: Call): Promise<Answer> {
  switch (call.kind) {
    case "get": {
      const found = await store.get(key);
      return found === undefined
        ? { kind: "not-found" }
        : { kind: "found", value: found.value, revision: found.revision };
    }
    case "set":
      return { kind: "done", revision: await store.set(key, call.value) };
    case "delete": {
      const revision = await store.delete(key);
      return revision === undefined ? { kind: "not-found" } : { kind: "done", revision };
    }
    case "compare-and-set": {
      const { done, revision } = await store.compareAndSet(key, call.expected, call.value);
      return { kind: done ? "done" : "conflict", revision };
    }
  }
}
