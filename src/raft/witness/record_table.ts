/** The records that a witness process keeps, in memory and optionally on disk. */

/**
 * Maximum number of records. When the table is full, the oldest record is removed. That record almost
 * certainly belongs to a cluster that no longer exists. If the cluster does exist, it loses the witness's
 * vote until its two nodes together add the witness again, with a new record.
 */
const RECORDS_MAX = 1_024;

/**
 * The persistence backend of a `RecordTable`. Changes are durable when a call returns. After an error, the
 * content of the disk is unknown.
 */
export interface RecordKeeper {
  put(name: string, content: string): void;
  drop(name: string): void;
  close(): void;
}

/** Like `Records`, but synchronous. Errors from the `RecordKeeper` propagate and leave the table unusable. */
export class RecordTable {
  /** The records by name, oldest first. */
  readonly #records: Map<string, string>;
  readonly #keeper: RecordKeeper | undefined;

  /**
   * `keeper` persists the table, and `records` is the content that `keeper` has stored so far. Without
   * `keeper`, the table exists only in memory.
   */
  constructor(records: ReadonlyMap<string, string> = new Map(), keeper?: RecordKeeper) {
    this.#records = new Map(records);
    this.#keeper = keeper;
  }

  create(name: string, content: string): boolean {
    if (this.#records.has(name)) return false;
    const [oldest] = this.#records.keys();
    if (oldest !== undefined && this.#records.size >= RECORDS_MAX) this.remove(oldest);
    this.#put(name, content);
    return true;
  }

  swap(name: string, expected: string, next: string): string | undefined {
    const found = this.#records.get(name);
    if (found !== expected) return found;
    if (next !== found) this.#put(name, next);
    return next;
  }

  remove(name: string): void {
    if (!this.#records.has(name)) return;
    this.#keeper?.drop(name);
    this.#records.delete(name);
  }

  close(): void {
    this.#keeper?.close();
  }

  #put(name: string, content: string): void {
    this.#keeper?.put(name, content);
    this.#records.set(name, content);
  }
}
