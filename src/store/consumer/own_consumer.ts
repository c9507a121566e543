/** One call of `consume()` on this node: keeps the consumer registered, and runs its handler while it has the lease. */
import { FlotillaError, reasonOf, shown } from "../../lib/errors.ts";
import { asWarning, type Warning } from "../../lib/warning.ts";
import { LEASE_TABLE, type NoteChange, QUIETLY } from "../log/backlogs.ts";
import { Bell } from "../../lib/bell.ts";
import { type Context, randomId } from "../leases/context.ts";
import { tellGap } from "./context.ts";
import { CONSUMER, FAILURE, type Heartbeat, Notes } from "../leases/notes.ts";
import type { Roster } from "../leases/roster.ts";
import { Runner, type Task } from "./runner.ts";

/** A registration that has failed for so many ms is reported. */
const PATIENCE_MS = 2_000;

export interface OwnContext extends Context {
  /** Resolves when this node knows its peers. */
  joined(): Promise<unknown>;
}

export class OwnConsumer {
  readonly name: string;
  readonly terms: string;
  readonly runner: Runner;
  /** Why the consumer is not registered yet. Anybody may see it. */
  warning: Warning | undefined;
  readonly #context: OwnContext;
  readonly #roster: Roster;
  readonly #ready = Promise.withResolvers<void>();
  readonly #pause: Bell;
  /** The id of the latest registration that this node has seen. */
  #seenId: string | undefined;
  /** Since when the lease table has had other terms, and no node that runs them. */
  #orphanedAt = Infinity;
  #isRegistering = false;
  #isStopping = false;

  constructor(context: OwnContext, roster: Roster, task: Task) {
    this.name = task.name;
    this.terms = task.terms;
    this.#context = context;
    this.#roster = roster;
    this.#pause = new Bell(context.clock);
    this.runner = new Runner(context, task, {
      mayRun: () => this.isCurrent && roster.holds(task.name),
      notes: () => roster.notes,
      failureChanged: roster.bell.ring,
    });
    this.ready.catch(() => {});
  }

  get ready(): Promise<void> {
    return this.#ready.promise;
  }

  /** Whether the store has this node's terms. During a deploy, it may have those of another release. */
  get isCurrent(): boolean {
    return this.#roster.notes.consumers.get(this.name)?.terms === this.terms;
  }

  /** The cause of a failure may be on this node alone. So it steps back for a node that has none. */
  get wantsLease(): boolean {
    const isFit = ({ runs }: Heartbeat): boolean =>
      runs.some(([name, failure]) => name === this.name && failure === null);
    const { notes, heartbeat } = this.#roster;
    return !this.runner.isStuck ||
      ![...notes.heartbeats.values()].some((each) => each !== heartbeat && isFit(each));
  }

  /** What it takes for the lease table to have the consumer's latest failure. */
  get changes(): NoteChange[] {
    const { notes } = this.#roster, { isRunning, failure } = this.runner;
    const change = notes.change(FAILURE + this.name, failure === null ? "" : JSON.stringify(failure));
    return isRunning && change.value !== change.expected ? [change] : [];
  }

  /** Must be called after each look at the lease table. */
  review(): void {
    const { notes, timeoutMs, steadySince } = this.#roster, now = this.#context.clock.now();
    const registration = notes.consumers.get(this.name);
    const isRun = [...notes.heartbeats.values()].some(({ runs }) =>
      runs.some(([name]) => name === this.name)
    );
    this.#seenId = registration?.id ?? this.#seenId;
    this.#orphanedAt = this.isCurrent || isRun ? Infinity : Math.min(this.#orphanedAt, now);
    this.runner.review();
    if (registration === undefined || now > Math.max(this.#orphanedAt, steadySince) + timeoutMs) {
      void this.register();
    }
  }

  /** The first write is made at once, so that the store has it before this node's next publication. */
  async register(): Promise<void> {
    if (this.#isRegistering || this.#isStopping) return;
    const { clock, logger } = this.#context;
    const since = clock.now();
    this.#isRegistering = true;
    while (!this.#isStopping) {
      try {
        await this.#register();
        this.#ready.resolve();
        break;
      } catch (thrown) {
        if (this.warning === undefined && !this.#isStopping && clock.now() - since >= PATIENCE_MS) {
          logger.warn("cannot register a consumer yet", { consumer: this.name, reason: reasonOf(thrown) });
          this.warning = asWarning(
            `the consumer ${shown(this.name)} is not registered yet: its store does not answer`,
          );
        }
        await this.#pause.wait(this.#roster.beatMs / 4);
      }
    }
    this.warning = undefined;
    this.#orphanedAt = Infinity;
    this.#isRegistering = false;
    this.#roster.bell.ring();
  }

  /** Resolves when the handler has ended. */
  stop(): Promise<void> {
    this.#isStopping = true;
    this.#pause.ring();
    this.#ready.reject(
      new FlotillaError("not-running", `cannot register the consumer ${shown(this.name)}: it has stopped`),
    );
    this.runner.finish();
    return this.runner.finished;
  }

  async #register(): Promise<void> {
    const context = this.#context, { store, views } = context, { name: consumer, terms } = this;
    await store.write(QUIETLY, { kind: "enrol", consumer, terms });
    await context.joined();
    const notes = new Notes(await views.leaseTable(true)), found = notes.consumers.get(consumer);
    if (found?.terms === terms) return;
    if (found === undefined && this.#seenId !== undefined) await tellGap(context, this.#seenId, consumer);
    const value = JSON.stringify({ terms, id: randomId(context) });
    await store.write(LEASE_TABLE, { kind: "post", notes: [notes.change(CONSUMER + consumer, value)] });
  }
}
