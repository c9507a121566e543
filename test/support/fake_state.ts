import type {
  CompareResult,
  Lease,
  ReplicatedMap,
  StateChange,
  StateValue,
} from "../../src/raft/contract.ts";
import { utf8 } from "../../src/lib/bytes.ts";

/** A fake `ReplicatedMap` that keeps its values in a local Map. Does not implement leases or `watch()`. */
export class FakeState implements ReplicatedMap {
  /** If set, every call throws this error. */
  failure: Error | undefined;
  /** The options of the last read. */
  lastRead: unknown;
  clusterId = "00000000000000aa";
  #revision = 0;
  readonly #values = new Map<string, StateValue>();

  get revision(): number {
    return this.#revision;
  }

  async get(key: string, options?: unknown): Promise<StateValue | undefined> {
    this.#throwFailure();
    this.lastRead = options;
    return this.#values.get(key);
  }

  async keys(): Promise<string[]> {
    this.#throwFailure();
    return [...this.#values.keys()].sort();
  }

  async set(key: string, value: string | Uint8Array): Promise<number> {
    this.#throwFailure();
    const bytes = typeof value === "string" ? utf8(value) : new Uint8Array(value);
    this.#values.set(key, { value: bytes, revision: ++this.#revision });
    return this.#revision;
  }

  async delete(key: string): Promise<number | undefined> {
    this.#throwFailure();
    return this.#values.delete(key) ? ++this.#revision : undefined;
  }

  async compareAndSet(
    key: string,
    expected: number,
    value: string | Uint8Array | null,
  ): Promise<CompareResult> {
    this.#throwFailure();
    const revision = this.#values.get(key)?.revision ?? 0;
    if (revision !== expected) return { done: false, revision };
    if (value === null) await this.delete(key);
    else await this.set(key, value);
    return { done: true, revision: this.#revision };
  }

  async *watch(): AsyncGenerator<StateChange, void, undefined> {}

  async acquireLease(): Promise<Lease | undefined> {
    return undefined;
  }

  #throwFailure(): void {
    if (this.failure !== undefined) throw this.failure;
  }
}
