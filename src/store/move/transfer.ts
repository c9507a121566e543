/** Makes the copies in Redis equal to the embedded logs, while those change. Continues what an earlier leader has left. */
import type { Clock } from "../../lib/clock.ts";
import { Checksum } from "../../lib/codec/checksum.ts";
import { encode } from "../../lib/codec/codec.ts";
import { FlotillaError } from "../../lib/errors.ts";
import { countOf, eraOf } from "../../lib/offset.ts";
import { Scheduler } from "../../lib/load/scheduler.ts";
import type { Exported } from "../log/archive.ts";
import { deletedAt, exists, HEAD, type Head, offsetAt } from "../embedded/head.ts";
import { exportOf } from "../embedded/slices.ts";
import type { LogTable } from "../embedded/table.ts";
import type { Copy, Extension, MoveTarget } from "../redis/logs/move_target.ts";

/** How many logs are copied at once, and how much of each at a time. */
const ROUND_LOGS = 128;
const PIECE_ENTRIES = 500;
const PIECE_BYTES = 65_536;
/** What the scheduler counts for looking at a log, besides one step for each entry. */
const LOG_STEPS = 50;

export interface TransferContext {
  readonly table: LogTable;
  readonly target: MoveTarget;
  readonly move: number;
  readonly clock: Clock;
  /** Rejects unless this node leads, and `table` has all writes that were acknowledged before the call. */
  confirm(): Promise<void>;
}

export class Transfer {
  /** The names of the logs that have changed since they were last copied. */
  readonly changed: Set<string> = new Set();
  readonly #context: TransferContext;

  constructor(context: TransferContext) {
    this.#context = context;
    context.table.changedNames = this.changed;
  }

  end(): void {
    this.#context.table.changedNames = undefined;
  }

  /** Rejects with `conflict` if Redis has other logs of these names. */
  check(names: readonly string[]): Promise<void> {
    return this.#visit(names, () => {});
  }

  /** Also deletes the copies of logs that no longer exist. */
  copy(names: readonly string[]): Promise<void> {
    return this.#visit(names, (name, copy) => this.#update(name, copy));
  }

  /** Resolves with whether Redis still has all copies. */
  async verify(names: readonly string[]): Promise<boolean> {
    let isWhole = true;
    await this.#visit(names, (name, copy) => {
      isWhole &&= this.changed.has(name) || isEqual(this.#headOf(name, copy.now), copy);
    });
    return isWhole;
  }

  withdraw(names: readonly string[]): Promise<void> {
    const { target, move } = this.#context;
    return this.#visit(
      names,
      (name, copy) => copy.version === "" || target.extend(move, name, copy, null),
      false,
    );
  }

  async #visit(
    names: readonly string[],
    visit: (name: string, copy: Copy) => unknown,
    mindsConflicts = true,
  ): Promise<void> {
    const { target, move, clock, confirm } = this.#context, scheduler = Scheduler.of(clock);
    for (let at = 0; at < names.length; at += ROUND_LOGS) {
      const round = names.slice(at, at + ROUND_LOGS);
      const copies = await Promise.all(round.map((name) => target.inspect(move, name)));
      // The table is now newer than the copies, and Redis changes only a copy that is as inspected. So a leader that was
      // replaced cannot set a log back.
      await confirm();
      const results = await Promise.allSettled(round.map(async (name, index) => {
        const copy = copies[index];
        if (copy !== undefined) return await visit(name, copy);
        if (mindsConflicts && this.#headOf(name, 0) !== undefined) throw target.conflictOf(name);
        this.changed.delete(name);
      }));
      for (const result of results) if (result.status === "rejected") throw result.reason;
      scheduler.spend(round.length * LOG_STEPS);
      await scheduler.pause();
    }
  }

  /** Copies a log at least as far as it goes now. A log that changes faster than that stays in `changed`. */
  async #update(name: string, copy: Copy): Promise<void> {
    const { table, target, move, clock } = this.#context, scheduler = Scheduler.of(clock);
    const goal = table.get(name)?.count ?? 0;
    this.changed.delete(name);
    for (let isFirst = true, hasReplaced = false;; isFirst = false) {
      const head = this.#headOf(name, copy.now), hasChanged = !isFirst && this.changed.has(name);
      if (isEqual(head, copy)) return;
      const replaces = head !== undefined && !continues(head, copy);
      if (hasChanged && (head === undefined || replaces || countOf(copy.lastOffset) >= goal)) return;
      if (replaces && hasReplaced) throw evicted();
      hasReplaced ||= replaces;
      const extension = head === undefined ? null : this.#next(head, replaces ? undefined : copy.lastOffset);
      scheduler.spend(extension?.entries.length ?? 0);
      copy = await target.extend(move, name, copy, extension);
      await scheduler.pause();
    }
  }

  #next(head: Head, after: string | undefined): Extension {
    const found = exportOf(this.#context.table, head.name, PIECE_ENTRIES, PIECE_BYTES, after) as Exported;
    const { image } = found, era = eraOf(found.entries[0]?.offset ?? image.lastOffset);
    const entries = found.entries.filter(({ offset }) => eraOf(offset) === era);
    const isLast = (entries.at(-1)?.offset ?? image.lastOffset) === image.lastOffset;
    return {
      image: isLast ? image : { ...image, producers: [] },
      holdMs: head.holdMs || undefined,
      replaces: after === undefined,
      stamp: isLast ? stampOf(head) : "",
      editedAt: head.editedAt,
      era,
      entries,
    };
  }

  /** Returns undefined if Redis should have no such log at its time `now`. */
  #headOf(name: string, now: number): Head | undefined {
    const { table } = this.#context, head = table.get(name);
    return head !== undefined && head !== table.move && exists(head) && deletedAt(head) > now
      ? head
      : undefined;
  }
}

export function evicted(): FlotillaError {
  return new FlotillaError("store-full", "Redis has dropped some of the copies; raise its maxmemory");
}

function isEqual(head: Head | undefined, copy: Copy): boolean {
  if (head === undefined) return copy.version === "";
  return copy.stamp === stampOf(head) && countOf(copy.lastOffset) === head.count && continues(head, copy);
}

/** Whether the copy lacks only later entries. An offset names one entry only. */
function continues(head: Head, { stamp, firstOffset, lastOffset, editedAt }: Copy): boolean {
  const count = countOf(lastOffset);
  // Redis applies the retention by itself, but does not know what a full embedded store has dropped.
  const hasSurplus = count === head.count && countOf(firstOffset) < head.dropped && stamp === stampOf(head);
  return count >= head.dropped && count <= head.count && offsetAt(head, count) === lastOffset &&
    editedAt === head.editedAt && !hasSurplus;
}

/** Stands for all of a log besides its entries, and is equal on all nodes. */
function stampOf(head: Head): string {
  const checksum = new Checksum();
  checksum.update(encode(HEAD, head));
  return String(checksum.value);
}
