/**
 * A _wake-up_ is an empty log, named by a time, a random id and an actor's key. It makes one node start the actor in time
 * for its alarm, which may by then be later or cancelled.
 */
import { Bell } from "../consumer/bell.ts";
import { hex } from "../lib/bytes.ts";
import { reasonOf } from "../lib/errors.ts";
import { ACTORS_RESTORED } from "../log/archive.ts";
import { patiently } from "../log/reading.ts";
import { offsetOfAppend } from "../log/refusals.ts";
import type { Written } from "../log/store.ts";
import type { Context } from "./context.ts";
import { latestRecord, PREFIX as JOURNALS } from "./journal.ts";
import { type State, wakeUpIn } from "./state.ts";

export const PREFIX = "./wake-ups/";
export const LEASE = "(alarms)";
/** How often the wake-ups are listed, in ms. */
export const ROUND_MS = 10_000;
/** An actor is awake for an alarm within this many ms. */
export const HORIZON_MS = 20_000;
const TIME_DIGITS = 16;
const ID_BYTES = 6;
const PAGE = 1_000;
const WORKERS = 64;

const timeOf = (wakeUp: string): number => Number(wakeUp.slice(0, TIME_DIGITS));

/** Files a wake-up if the alarm is earlier than the filed one. The next record must wait for the result. */
export function fileWakeUp(context: Context, key: string, state: State): Promise<void> | undefined {
  const { alarm } = state, { random } = context.cluster.serving;
  if (alarm === null || (state.wakeUp !== null && timeOf(state.wakeUp) <= alarm)) return undefined;
  // The id keeps a late deletion from hitting a new wake-up with the same time.
  state.wakeUp = `${String(alarm).padStart(TIME_DIGITS, "0")}-${hex(random.bytes(ID_BYTES))}`;
  return create(context, key, state.wakeUp);
}

async function create({ cluster, clock }: Context, key: string, wakeUp: string): Promise<void> {
  const settings = { contentType: "application/x-flotilla-wake-up.1" };
  const write = (): Promise<Written> =>
    cluster.serving.logs.store.write(`${PREFIX}${wakeUp}/${key}`, { kind: "create", settings, entries: [] });
  offsetOfAppend(await patiently(clock, write), "set an alarm");
}

/** Files the wake-up that each journal names. A backup lacks those that were deleted after it had read their journals. */
async function fileAll(context: Context): Promise<void> {
  const { store } = context.cluster.serving.logs;
  for (let after: string | undefined = ""; after !== undefined;) {
    const page: string[] = await store.list({ prefix: JOURNALS, after, limit: PAGE });
    await eachOf(page, async (name) => {
      const key = name.slice(JOURNALS.length), body = await latestRecord(context, key);
      const wakeUp = body === undefined ? null : wakeUpIn(body);
      if (wakeUp !== null) await create(context, key, wakeUp);
    });
    after = page[PAGE - 1];
  }
}

async function eachOf(names: readonly string[], work: (name: string) => Promise<void>): Promise<void> {
  const rest = names.values();
  await Promise.all(Array.from({ length: Math.min(names.length, WORKERS) }, async () => {
    for (const name of rest) await work(name);
  }));
}

/** Wakes the actors whose alarms are near, while this node has the lease. */
export class WakeUps {
  readonly bell: Bell;
  readonly #context: Context;
  /** Resolves with whether the wake-up can be deleted. */
  readonly #wake: (key: string, wakeUp: string) => Promise<boolean>;
  #isRunning = false;

  constructor(context: Context, wake: (key: string, wakeUp: string) => Promise<boolean>) {
    this.#context = context;
    this.#wake = wake;
    this.bell = new Bell(context.clock);
  }

  /** Must be called after each look at the board. */
  review(): void {
    if (!this.#hasLease) return this.bell.ring();
    if (!this.#isRunning) void this.#run();
  }

  get #hasLease(): boolean {
    return this.#context.cluster.serving.consumers.runs.holds(LEASE);
  }

  async #run(): Promise<void> {
    const { clock, cluster: { serving: { logger } } } = this.#context;
    for (this.#isRunning = true; this.#hasLease;) {
      const startedAt = clock.now(),
        isDone = await this.#round().then(() => true, (thrown: unknown) => {
          logger.debug("cannot list the alarms of actors", { reason: reasonOf(thrown) });
        });
      await this.bell.wait(isDone ? Math.max(startedAt + ROUND_MS - clock.now(), 0) : ROUND_MS / 10);
    }
    this.#isRunning = false;
  }

  async #round(): Promise<void> {
    const { clock, cluster: { serving: { logs: { store }, logger } } } = this.#context;
    const work = async (name: string): Promise<void> => {
      try {
        if (this.#hasLease && await this.#serve(name)) await store.write(name, { kind: "delete" });
      } catch (thrown) {
        logger.debug("cannot wake an actor", { reason: reasonOf(thrown) });
      }
    };
    for (let after: string | undefined = ""; after !== undefined && this.#hasLease;) {
      const page: string[] = await store.list({ prefix: PREFIX, after, limit: PAGE });
      const due = page.filter((name) => timeOf(name.slice(PREFIX.length)) <= clock.wallTime() + HORIZON_MS);
      await eachOf(due, work);
      after = due.length === PAGE ? due.at(-1) : undefined;
    }
  }

  /** Resolves with whether the wake-up can be deleted. */
  async #serve(name: string): Promise<boolean> {
    const end = name.indexOf("/", PREFIX.length);
    if (name !== ACTORS_RESTORED) {
      return await this.#wake(name.slice(end + 1), name.slice(PREFIX.length, end));
    }
    await fileAll(this.#context);
    this.bell.ring();
    return true;
  }
}
