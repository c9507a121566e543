import type { Clock } from "../../lib/clock.ts";
import { decode, encode } from "../../lib/codec/codec.ts";
import { FlotillaError, restoring } from "../../lib/errors.ts";
import { ERAS_PER_MS } from "../../lib/offset.ts";
import { type Random, randomBelow } from "../../lib/random.ts";
import { TRIM, UPKEEP } from "../../peers/link/capabilities.ts";
import type { Session } from "../../peers/link/contract.ts";
import type {
  AppliedLog,
  StateMachine,
  StateMachineCommand,
  StateMachineDraft,
  StateMachineHost,
  TableFile,
} from "../../raft/state_machine.ts";
import { eventsName, isBacklogWrite, LEASE_TABLE } from "../log/backlogs.ts";
import type { ListQuery, Query, Slice, Written } from "../log/store.ts";
import { type Calls, LOGS_CAPABILITY } from "../../peers/rpc/log_calls.ts";
import { BATCH, type Capacity, makesRoom, type NamedChange } from "./codecs.ts";
import { Execution } from "./execute.ts";
import { Fetch } from "./fetch.ts";
import { SnapshotTransfers } from "./snapshot_transfers.ts";
import { demandLogs, isFrozen, movedAway } from "./move.ts";
import { Scrub } from "./scrub.ts";
import { sliceOf } from "./slices.ts";
import { Sweep } from "./sweep.ts";
import { LogTable } from "./table.ts";
import { WriteQueue } from "./write_queue.ts";

const BATCH_IDS = 2 ** 32;
/** So many digits at the end of the cluster's id are the generation. The id changes whenever writes may be lost. */
const GENERATION_DIGITS = 12;
/** What the cluster must have enabled before this node proposes a batch, in that order. */
const CAPABILITIES = [LOGS_CAPABILITY, UPKEEP, TRIM];

const UNLIMITED: Capacity = { bytesMax: Number.MAX_SAFE_INTEGER, headBytesMax: Number.MAX_SAFE_INTEGER };

/** Undefined for a change that a restore or a move has held back. */
type Results = readonly (Written | undefined)[];

export interface CopyContext {
  readonly attach: (stateMachine: StateMachine) => StateMachineHost;
  readonly calls: Calls;
  readonly clock: Clock;
  readonly random: Random;
  readonly capacity: Capacity;
  readonly timeoutMs: number;
  /** Called in the middle of Raft's work, when a log may have changed. Undefined stands for all logs. */
  readonly changed: (name: string | undefined) => void;
}

/** The logs on a member of Raft, as its state machine. */
export class LogCopy implements StateMachine {
  readonly capability: string = LOGS_CAPABILITY;
  readonly host: StateMachineHost;
  readonly writes: WriteQueue;
  readonly #context: CopyContext;
  readonly #transfers: SnapshotTransfers;
  readonly #sweep: Sweep;
  #table: LogTable;
  #fetch: Fetch | undefined;
  #scrub: Scrub;
  #isTidyDue = false;
  /** Whether the table file's format was raised, and is not committed yet. */
  #hasNewFormat = false;
  /** The batch that this node has proposed, and its results once it is applied. */
  #proposed: { readonly id: number; results?: Results } | undefined;
  /** Whether the copy has been up to date at some time since it was loaded or replaced. */
  #hasCaughtUp = false;
  #isCatchingUp = false;
  #isSweeping = false;

  constructor(context: CopyContext) {
    const { calls, clock } = this.#context = context;
    this.#table = new LogTable(undefined, clock);
    this.#scrub = this.#newScrub();
    this.host = context.attach(this);
    this.writes = new WriteQueue(clock, context.timeoutMs, (changes) => this.#propose(changes));
    this.#transfers = new SnapshotTransfers(calls, this.host, () => this.#table, clock);
    this.#sweep = new Sweep(clock);
  }

  /** Whether the copy takes part in Raft. It may still lack a leader. */
  get isInService(): boolean {
    return this.host.clusterId !== undefined;
  }

  /** Also rejects with `unavailable` if the copy is not in service. */
  async read(name: string, query: Query): Promise<Slice> {
    const slice = this.peek(name, query);
    if (slice !== undefined) return slice;
    await this.#catchUp();
    return sliceOf(this.#table, name, query, this.generation);
  }

  /** Returns undefined if the copy must catch up first. Throws what `read()` rejects with. */
  peek(name: string, query: Query): Slice | undefined {
    if (query.isFresh || !this.#hasCaughtUp) return undefined;
    const slice = sliceOf(this.#table, name, query, this.generation);
    const mayBeBehind = slice.isCompacted && (query.offset as string) > (slice.info?.lastOffset ?? "");
    return mayBeBehind ? undefined : slice;
  }

  async list(query: ListQuery): Promise<string[]> {
    await this.#catchUp();
    demandLogs(this.#table, "list the logs");
    return this.#table.list(query);
  }

  /** The logs as this node has them now. */
  get table(): LogTable {
    return this.#table;
  }

  /** Resolves with what `look` finds once the table has all acknowledged writes. Rejects like `read()`. */
  async current<Result>(look: (table: LogTable) => Result): Promise<Result> {
    await this.#catchUp();
    if (this.isInService) return look(this.#table);
    throw new FlotillaError("unavailable", `cannot read a log: ${this.host.obstacle()}`);
  }

  get bytes(): number {
    return this.#table.bytes;
  }

  /** See `#hasCaughtUp`. */
  get hasCaughtUp(): boolean {
    return this.#hasCaughtUp;
  }

  /** Throws `unavailable` if the copy is not in service. */
  get generation(): number {
    const { clusterId } = this.host;
    if (clusterId !== undefined) return parseInt(clusterId.slice(-GENERATION_DIGITS), 16);
    throw new FlotillaError("unavailable", `cannot read a log: ${this.host.obstacle()}`);
  }

  async #catchUp(): Promise<void> {
    await this.host.barrier().catch(explained("read a log"));
    this.#hasCaughtUp = true;
  }

  async #propose(changes: readonly NamedChange[]): Promise<readonly (Written | FlotillaError)[]> {
    for (const capability of CAPABILITIES) {
      if (this.host.isEnabled(capability)) continue;
      await this.host.enable(capability, "write to a log").catch(explained("write to a log"));
    }
    const { clock, random } = this.#context, id = randomBelow(random, BATCH_IDS);
    const capacity = changes.some(makesRoom) ? UNLIMITED : this.#context.capacity;
    const proposed: { id: number; results?: Results } = this.#proposed = { id };
    const time = Math.floor(clock.wallTime());
    await this.host.propose(encode(BATCH, { id, time, ...capacity, changes, hasUpkeep: true }))
      .catch(explained("write to a log"));
    if (proposed.results !== undefined) {
      const heldBack = isFrozen(this.#table) ? movedAway : restoring;
      return proposed.results.map((each) => each ?? heldBack("write to a log"));
    }
    const why = "this node has fallen behind and missed the result; the write may have taken effect";
    throw new FlotillaError("timeout", `cannot write to a log: ${why}`);
  }

  #newScrub(): Scrub {
    return new Scrub(this.#table, this.#context.clock, () => this.transferredAt);
  }

  // --- The interface `StateMachine` ---

  get applied(): number {
    return this.#table.counters.applied;
  }

  get transferredAt(): number {
    return this.#transfers.transferredAt;
  }

  open(tableFile: TableFile | undefined): void {
    this.#fetch?.abandon();
    this.#replace(() => this.#table = new LogTable(tableFile, this.#context.clock));
  }

  apply({ index, data }: StateMachineCommand): void {
    if (index <= this.applied) return;
    this.#fetch?.discard();
    if (data.byteLength === 0) return this.#beginTerm(index);
    const batch = decode(BATCH, data, "a command for the logs");
    const own = this.#proposed?.id === batch.id ? this.#proposed : undefined;
    const execution = new Execution(this.#table, batch, index, this.#context.clock.now(), own !== undefined);
    const wasHeld = this.#table.hold !== undefined;
    const results = batch.changes.map((change) => execution.run(change));
    this.#table.counters.applied = index;
    const isRaised = this.#table.tableFile?.raiseFormat() === true;
    this.#hasNewFormat ||= isRaised;
    if (execution.hasErased) {
      // Rewritten blocks are in the table file's transaction, and must not be committed without their heads.
      this.#table.stage();
      this.#scrub.request();
    }
    if (wasHeld && this.#table.hold === undefined) this.#context.changed(undefined);
    if (own !== undefined) own.results = results;
    for (const { name, change } of batch.changes) {
      if (!isBacklogWrite(change) || name === LEASE_TABLE) this.#context.changed(name);
    }
    if (execution.recorder.hasRecorded) this.#context.changed(eventsName(0));
  }

  save(isForced: boolean): void {
    this.#table.save(isForced || this.#hasNewFormat);
    this.#hasNewFormat = false;
  }

  tidy(log: AppliedLog): void {
    if (!this.#isTidyDue || this.#fetch !== undefined) return;
    this.#isTidyDue = false;
    this.#scrub.step(log, this.host.isEnabled(UPKEEP));
  }

  clear(): void {
    this.#fetch?.discard();
    this.#replace(() => this.#table.replace({ applied: 0, lastEra: 0, eraFloor: 0 }, []));
  }

  reform(rest: readonly StateMachineCommand[]): void {
    this.#fetch?.discard();
    this.#replace(() => {
      // The new era begins before `rest`. Other nodes may have committed other entries in its place.
      const { counters } = this.#table, { clock, random } = this.#context;
      const now = Math.floor(clock.wallTime()) * ERAS_PER_MS + randomBelow(random, ERAS_PER_MS);
      counters.lastEra = Math.max(counters.lastEra, now);
      counters.eraFloor = counters.lastEra + 1;
      for (const command of rest) this.apply(command);
      if (counters.applied > 0) this.#table.stage();
    });
  }

  async fetch(from: Session): Promise<StateMachineDraft> {
    const fetch = this.#fetch = new Fetch(this.#table, this.#context.calls, from);
    const end = (how: () => void): void => {
      this.#fetch = undefined;
      how();
    };
    try {
      return {
        snapshot: await fetch.run(),
        get isValid() {
          return !fetch.isOver;
        },
        install: () => end(() => this.#replace(() => fetch.install())),
        discard: () => end(() => fetch.discard()),
      };
    } catch (thrown) {
      end(() =>
        thrown instanceof FlotillaError && thrown.code === "storage-failed"
          ? fetch.abandon()
          : fetch.discard()
      );
      throw thrown;
    }
  }

  get isBusy(): boolean {
    return this.#scrub.isBusy || this.#sweep.isBusy || this.#table.hasGarbageToDelete;
  }

  beat(leads: boolean): void {
    this.#transfers.beat();
    this.#isTidyDue = true;
    this.#table.freeLingering(this.#context.clock.now());
    // Afterwards, reads need no leader. Clients return just when a node has died, which may have been the leader.
    if (!this.#hasCaughtUp && !this.#isCatchingUp && this.host.obstacle() === undefined) {
      this.#isCatchingUp = true;
      void this.#catchUp().catch(() => {}).then(() => this.#isCatchingUp = false);
    }
    if (!leads || this.#isSweeping || this.#table.hold !== undefined || isFrozen(this.#table)) return;
    const due = this.#sweep.next(this.#table.timed);
    if (due.length === 0) return;
    this.#isSweeping = true;
    void Promise.allSettled(due.map((change) => this.writes.add(change))).then(() =>
      this.#isSweeping = false
    );
  }

  #beginTerm(index: number): void {
    const { counters } = this.#table;
    this.#table.tableFile?.raiseFormat();
    counters.termFloor = counters.lastEra + 1;
    counters.applied = index;
  }

  #replace(change: () => unknown): void {
    this.#transfers.endAll();
    this.#hasCaughtUp = false;
    change();
    this.#scrub = this.#newScrub();
    this.#context.changed(undefined);
  }
}

/** Returns a function that throws an error of Raft again, as one of the logs. */
function explained(action: string): (cause: FlotillaError) => never {
  return (cause) => {
    if (cause.code === "unsupported") throw cause;
    throw new FlotillaError(cause.code, `cannot ${action}, because this node ${cause.message}`, { cause });
  };
}
