import { type Context, lost } from "./context.ts";
import type { Journal } from "./journal.ts";
import type { State } from "./state.ts";
import { fileWakeUp } from "./wake_ups.ts";

/** A journal may have twice the size of its storage and this many bytes, before the next record is a snapshot. */
export const SLACK_BYTES = 65_536;

/** Is called with the reason if the instance ends first. */
type Output = (failure?: unknown) => void;

/** The instance, as its commits see it. */
interface Owner {
  readonly key: string;
  readonly state: State;
  readonly journal: Journal;
  end(failure: unknown): void;
}

/** Commits the changes of an instance, one record at a time, and holds each output back until all before it is kept. */
export class Commits {
  readonly #context: Context;
  readonly #owner: Owner;
  #held: Output[] = [];
  #isScheduled = false;
  /** The outputs that wait for the record under way. */
  #behind: Output[] | undefined;
  #failure: unknown;

  constructor(context: Context, owner: Owner) {
    this.#context = context;
    this.#owner = owner;
  }

  get isIdle(): boolean {
    return !this.#isScheduled && this.#behind === undefined;
  }

  get isOutgrown(): boolean {
    const { journal, state } = this.#owner;
    return journal.bytes > 2 * state.snapshotBytes + SLACK_BYTES;
  }

  /** The output also waits for the writes that follow it in the same turn. */
  hold(output: Output): void {
    if (this.#failure !== undefined) return output(this.#failure);
    this.#held.push(output);
    this.schedule();
  }

  sync(): Promise<void> {
    return new Promise((resolve, reject) =>
      this.hold((failure) => failure === undefined ? resolve() : reject(failure))
    );
  }

  schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    queueMicrotask(() => {
      this.#isScheduled = false;
      this.#owner.state.turnBytes = 0;
      this.#step();
    });
  }

  #step(): void {
    if (this.#behind !== undefined || this.#failure !== undefined) return;
    const outputs = this.#held;
    this.#held = [];
    if (!this.#owner.state.isDirty) return this.#release(outputs);
    this.#behind = outputs;
    this.#commit().then(() => {
      const kept = this.#behind ?? [];
      this.#behind = undefined;
      this.#release(kept);
      this.#step();
    }, (thrown: unknown) => this.#owner.end(thrown));
  }

  async #commit(): Promise<void> {
    const { key, state, journal } = this.#owner, isSnapshot = this.isOutgrown, { isEmpty } = state;
    const filed = fileWakeUp(this.#context, key, state), body = state.cut(isSnapshot);
    if (filed !== undefined) await filed;
    await journal.commit(body, isSnapshot, isEmpty);
  }

  #release(outputs: readonly Output[]): void {
    const { key, journal } = this.#owner;
    // Without a write, nothing else would stop a host that another one has replaced.
    if (this.#context.cluster.serving.consumers.runs.own !== journal.run) {
      this.#owner.end(lost(key, "its host has lost touch with the store"));
    }
    for (const output of outputs) output(this.#failure);
  }

  end(failure: unknown): void {
    const outputs = [...this.#behind ?? [], ...this.#held];
    [this.#failure, this.#behind, this.#held] = [failure, undefined, []];
    for (const output of outputs) output(failure);
  }
}
