/**
 * Removes the bytes of erased and dropped entries from this node: from the blocks that are only partly dropped, the
 * cache, Raft's log and the files. No result of a command depends on it, so each node scrubs at its own pace.
 */
import type { Clock } from "../../lib/clock.ts";
import { hasCode } from "../../lib/errors.ts";
import type { AppliedLog } from "../../raft/state_machine.ts";
import { LINGER_MS } from "../log/store.ts";
import type { Head } from "./head.ts";
import type { LogTable } from "./table.ts";

/** How many blocks one step rewrites. There is one step in each beat of Raft. */
const STEP_BLOCKS = 300;
/** How long followers have to get the entries that a scrub drops from Raft's log, in ms. */
const FOLLOW_MS = 5_000;
const SHRINK_MS = 1_000;
const MINUTE_MS = 60_000;

/** How long erased bytes stay at most, in ms: for the rest of one scrub, and the whole next one. */
export function scrubMs({ bytes, headBytes }: LogTable): number {
  return MINUTE_MS * (1 + Math.round(bytes / 2 ** 30 + headBytes / 2 ** 26));
}

export class Scrub {
  readonly #table: LogTable;
  readonly #clock: Pick<Clock, "now">;
  readonly #transferredAt: () => number;
  #steps: Generator<void, void, AppliedLog> | undefined;
  #isWanted = false;
  #hasBegun = false;
  #shrunkAt = 0;
  #waitsUntil = 0;

  /** `transferredAt` is as in `StateMachine`. */
  constructor(table: LogTable, clock: Pick<Clock, "now">, transferredAt: () => number) {
    this.#table = table;
    this.#clock = clock;
    this.#transferredAt = transferredAt;
  }

  /** Whether a scrub is under way, and not just waiting. */
  get isBusy(): boolean {
    return this.#steps !== undefined && this.#clock.now() >= this.#waitsUntil;
  }

  request(): void {
    this.#isWanted = true;
  }

  /**
   * Throws `storage-failed`. If the cluster `mayHaveErased`, a copy that was just loaded or fetched is scrubbed once,
   * because it may have skipped the command.
   */
  step(log: AppliedLog, mayHaveErased: boolean): void {
    if (this.#steps === undefined && (this.#isWanted || (mayHaveErased && !this.#hasBegun))) {
      this.#isWanted = false;
      this.#hasBegun = true;
      this.#steps = this.#run();
    }
    if (this.#steps?.next(log).done === true) this.#steps = undefined;
    if (this.#steps !== undefined || this.#clock.now() < this.#shrunkAt + SHRINK_MS) return;
    this.#shrunkAt = this.#clock.now();
    if (this.#table.hasDeletedLogs) this.#table.flush();
    this.#table.tableFile?.shrink();
  }

  *#run(): Generator<void, void, AppliedLog> {
    const table = this.#table;
    table.tableFile?.raiseFormat();
    table.tableFile?.commit();
    // By then, what was dropped has stopped lingering, and repeated proposals of the messages are in the log.
    yield* this.#wait(LINGER_MS);
    const { applied } = yield;
    yield* this.#wait(FOLLOW_MS);
    let blocks = 0;
    for (const head of table.all()) {
      while (table.receivers.size > 0) yield;
      if (head.wiped >= head.freed || table.get(head.name) !== head) continue;
      this.#cutFirstBlock(head);
      if (++blocks % STEP_BLOCKS === 0) yield void table.flush();
    }
    // A block and the head that says where it begins must be committed together.
    table.flush();
    while (table.receivers.size > 0 || this.#transferredAt() < applied || !table.flush()) yield;
    table.blocks.clearCache();
    (yield).dropThrough(applied);
    for (const _ of table.tableFile?.wipe() ?? []) yield;
  }

  #cutFirstBlock(head: Head): void {
    const { blocks } = this.#table, first = head.freed + 1;
    head.wiped = head.freed;
    if (first > head.count) return;
    try {
      const block = blocks.blockAt(head, first);
      if (block.first < first) blocks.rewrite(head, block, first, (_, bytes) => bytes);
    } catch (thrown) {
      // A damaged block must not stop the node. If the disk has failed, the next commit says so.
      if (!hasCode(thrown, "storage-failed")) throw thrown;
    }
  }

  *#wait(ms: number): Generator<void, void, unknown> {
    this.#waitsUntil = this.#clock.now() + ms;
    while (this.#clock.now() < this.#waitsUntil) yield;
  }
}
