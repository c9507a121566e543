import { type Context, lost } from "./context.ts";
import type { Journal } from "./journal.ts";
import type { State } from "./state.ts";
import type { Turn } from "./turn.ts";
import { fileWakeUp, PURGE_MS, wakeUpsFor } from "./wake_ups.ts";

/** A journal may have twice the size of its storage and this many bytes, before the next record is a snapshot. */
export const SLACK_BYTES = 65_536;

/** Is called with the reason if the instance ends first, or drops the turn. */
type Output = (failure?: unknown) => void;

interface Parts {
  readonly key: string;
  readonly state: State;
  readonly journal: Journal;
  readonly turn: Turn;
}

interface CommitEvents {
  /** Called before a record is cut. Returns the output that sends the views, if they may have changed. */
  computeViews(): (() => void) | undefined;
  /** Called when a record cannot be kept. */
  failed(failure: unknown): void;
}

/** Commits the changes of an instance, one record at a time, and holds each output back until all before it is kept. */
export class Commits {
  /** Set once no further change is committed. */
  refusal: unknown;
  readonly #context: Context;
  readonly #parts: Parts;
  readonly #events: CommitEvents;
  #held: Output[] = [];
  #isScheduled = false;
  /** The outputs that wait for the record under way. */
  #behind: Output[] | undefined;
  /** Never rejects. */
  #underWay: Promise<void> | undefined;
  #needsSnapshot = false;
  #isPaused = false;
  /** When the wake-up was filed that will remove the deleted values from the journal, by `Clock.now()`. */
  #purgeFiledAt: number | undefined;
  #failure: unknown;

  constructor(context: Context, parts: Parts, events: CommitEvents) {
    this.#context = context;
    this.#parts = parts;
    this.#events = events;
  }

  get isIdle(): boolean {
    return !this.#isScheduled && this.#behind === undefined && this.#parts.turn.isFree;
  }

  get isOutgrown(): boolean {
    const { journal, state } = this.#parts;
    return journal.bytes > 2 * state.snapshotBytes + SLACK_BYTES;
  }

  /** Whether the wake-up for the deleted values has failed to reach this node. */
  get isPurgeOverdue(): boolean {
    return this.#context.clock.now() > (this.#purgeFiledAt ?? Infinity) + PURGE_MS;
  }

  /** The output also waits for the writes that follow it in the same turn. */
  hold(output: Output): void {
    if (this.refusal !== undefined) return output(this.refusal);
    this.#held.push(output);
    this.#parts.turn.onDrop(this.#dropLatest);
    this.schedule();
  }

  readonly #dropLatest = (): void =>
    this.#held.pop()?.(lost(this.#parts.key, "a handler has failed, so it starts again from its storage"));

  /** Until `resume()`, nothing is committed and no output leaves, so that all changes meanwhile go into one record. */
  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    this.schedule();
  }

  /** While the commits are paused, this only begins a new turn. */
  sync(): Promise<void> {
    if (this.#isPaused && this.refusal === undefined) {
      this.schedule();
      return Promise.resolve();
    }
    return new Promise((resolve, reject) =>
      this.hold((failure) => failure === undefined ? resolve() : reject(failure))
    );
  }

  /** Replaces the journal with a snapshot if it has deleted values. */
  purge(): void {
    if (this.#parts.state.hasDeleted) this.snapshot();
  }

  snapshot(): void {
    this.#needsSnapshot = true;
    this.#parts.state.changed();
  }

  schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    // Libraries report a change in a microtask of their own. What they store there must be in the record of their messages.
    void Promise.resolve().then().then(() => {
      this.#isScheduled = false;
      this.#step();
    });
  }

  #step(): void {
    const { state, turn } = this.#parts;
    if (!turn.isFree) return;
    turn.keep();
    if (this.#behind !== undefined || this.refusal !== undefined || this.#isPaused) return;
    this.#holdViews();
    const outputs = this.#held;
    this.#held = [];
    if (!state.isDirty) return this.#release(outputs);
    this.#behind = outputs;
    const commit = this.#cut();
    this.#underWay = commit().then(() => {
      const kept = this.#behind ?? [];
      this.#behind = undefined;
      this.#release(kept);
      this.#step();
    }, (thrown: unknown) => this.#events.failed(thrown));
  }

  /** The views go first, so that a client has its new one when it gets an event or a reply. */
  #holdViews(): void {
    const send = this.#events.computeViews();
    if (send === undefined) return;
    this.#held.unshift((failure) => {
      if (failure === undefined) send();
    });
  }

  /** Takes the changes so far. Returns the function that commits them. */
  #cut(): () => Promise<void> {
    const { key, state, journal } = this.#parts;
    const { isEmpty } = state;
    const isSnapshot = this.#needsSnapshot || this.isOutgrown;
    const leavesDeleted = state.hasDeleted && !isSnapshot;
    const wakeUps = wakeUpsFor(this.#context, state, leavesDeleted && this.#purgeFiledAt === undefined);
    const mayOverfill = state.addsNothing(isSnapshot);
    const body = state.cut(isSnapshot);
    const { version } = state;
    this.#purgeFiledAt = leavesDeleted ? this.#purgeFiledAt ?? this.#context.clock.now() : undefined;
    this.#needsSnapshot = false;
    return async () => {
      for (const wakeUp of wakeUps) await fileWakeUp(this.#context, key, wakeUp, mayOverfill);
      await journal.commit(body, { isSnapshot, isEmpty, version, mayOverfill });
    };
  }

  #release(outputs: readonly Output[]): void {
    const { key, journal } = this.#parts;
    // Without a write, nothing else would stop a host that another one has replaced.
    if (this.#context.cluster.node.leases.own !== journal.run) {
      this.#events.failed(lost(key, "its host has lost touch with the store"));
    }
    for (const output of outputs) output(this.#failure);
  }

  /** Commits the changes so far, and releases their outputs. Later outputs get `refusal`. Rejects like a commit. */
  async close(refusal: unknown): Promise<void> {
    this.#holdViews();
    this.refusal = refusal;
    const commit = this.#parts.state.isDirty ? this.#cut() : undefined;
    await this.#underWay;
    if (this.#failure === undefined) await commit?.();
    this.#release(this.#held.splice(0));
  }

  end(failure: unknown): void {
    const outputs = [...this.#behind ?? [], ...this.#held];
    [this.#failure, this.#behind, this.#held] = [failure, undefined, []];
    this.refusal = failure;
    for (const output of outputs) output(failure);
  }
}
