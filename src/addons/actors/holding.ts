import type { Budget, Held } from "./budget.ts";

/** What an instance counts in the ledger besides its storage. */
const INSTANCE_BYTES = 4_096;

/** What an acquisition is expected to take, and for whom. */
export interface Need {
  readonly holder: string | undefined;
  /** An estimate of the storage, which counts until that is loaded. */
  readonly bytes: number;
  /** The nodeId of the peer that has asked for the acquisition, and may have waiting clients. */
  readonly askedBy?: string | undefined;
  /** Set if no client and no server asks for the actor: the cluster starts it ahead of its alarm, or hands it over. */
  readonly isForAlarm?: boolean | undefined;
}

/** What an instance takes of its node's memory. The holders of its connections hold it, or else the last of them. */
export class Holding implements Held {
  readonly key: string;
  readonly #budget: Budget;
  /** The number of connections, by holder. */
  readonly #connections = new Map<string, number>();
  /** Holds the instance while it has no connections. */
  #idleHolder: string | undefined;
  #storageBytes = 0;
  #expectedBytes: number;
  #countedBytes = 0;
  #hasEnded = false;

  constructor(budget: Budget, key: string, { holder, bytes }: Need) {
    this.#budget = budget;
    this.key = key;
    this.#expectedBytes = bytes;
    this.#idleHolder = holder;
    if (holder !== undefined) budget.hold(holder, this);
    this.#count();
  }

  get bytes(): number {
    return this.#countedBytes;
  }

  get holders(): Iterable<string> {
    return this.#idleHolder === undefined ? this.#connections.keys() : [this.#idleHolder];
  }

  resize(storageBytes: number): void {
    this.#storageBytes = storageBytes;
    this.#count();
  }

  loaded(): void {
    this.#expectedBytes = 0;
    this.#count();
  }

  join(holder: string | undefined): void {
    if (holder === undefined || this.#hasEnded) return;
    if (this.#idleHolder !== undefined) this.#budget.release(this.#idleHolder, this);
    this.#idleHolder = undefined;
    this.#connections.set(holder, (this.#connections.get(holder) ?? 0) + 1);
    this.#budget.hold(holder, this);
  }

  leave(holder: string | undefined): void {
    if (holder === undefined || !this.#connections.has(holder)) return;
    const count = this.#connections.get(holder) as number;
    if (count > 1) return void this.#connections.set(holder, count - 1);
    this.#connections.delete(holder);
    if (this.#connections.size === 0) this.#idleHolder = holder;
    else this.#budget.release(holder, this);
  }

  end(): void {
    for (const holder of this.holders) this.#budget.release(holder, this);
    this.#hasEnded = true;
    this.#count();
  }

  #count(): void {
    const bytes = this.#hasEnded ? 0 : INSTANCE_BYTES + Math.max(this.#storageBytes, this.#expectedBytes);
    this.#budget.memory.add(bytes - this.#countedBytes);
    this.#countedBytes = bytes;
  }
}
