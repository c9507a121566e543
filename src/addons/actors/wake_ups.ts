/**
 * A _wake-up_ is an empty log, named by a time, a random id and an actor's key. It makes one node start the actor in time
 * for its alarm, which may by then be later or cancelled. One that the actor's state does not name makes the actor purge
 * its deleted values.
 */
import { Bell } from "../../lib/bell.ts";
import { hex } from "../../lib/bytes.ts";
import { reasonOf, shown } from "../../lib/errors.ts";
import { ACTORS_RESTORED } from "../../store/log/archive.ts";
import { writeToErase } from "../../store/log/erasing.ts";
import { patiently } from "../../store/log/patience.ts";
import { offsetOfAppend } from "../../store/log/refusals.ts";
import type { Create, Written } from "../../store/log/store.ts";
import { type Context, settlesWithin } from "./context.ts";
import { PREFIX as JOURNALS, readContents } from "./journal.ts";
import type { State } from "./state.ts";

export const PREFIX = "./wake-ups/";
export const LEASE = "(alarms)";
/** How often the wake-ups are listed, in ms. */
export const ROUND_MS = 10_000;
/** An actor is awake for an alarm within this many ms. */
export const HORIZON_MS = 20_000;
/** The wake-up for a deletion is for this many ms later, and so comes 20 to 30 seconds after it. */
export const PURGE_MS = 40_000;
/** How long a round waits for one actor, in ms. Its call goes on. */
const PATIENCE_MS = 1_000;
const TIME_DIGITS = 16;
const ID_BYTES = 6;
const PAGE = 1_000;
const WORKERS = 64;

export const timeOf = (wakeUp: string): number => Number(wakeUp.slice(0, TIME_DIGITS));

function newWakeUp({ cluster }: Context, time: number): string {
  // The id keeps a late deletion from hitting a new wake-up with the same time.
  return `${String(time).padStart(TIME_DIGITS, "0")}-${hex(cluster.node.random.bytes(ID_BYTES))}`;
}

/**
 * Returns the wake-ups that must be filed before the next record. One for an alarm that is earlier than the filed
 * wake-up is noted in `state`.
 */
export function wakeUpsFor(context: Context, state: State, needsPurge: boolean): string[] {
  const { nextAlarm: alarm, wakeUp } = state;
  const wakeUps = needsPurge ? [newWakeUp(context, Math.ceil(context.time.wallTime()) + PURGE_MS)] : [];
  if (alarm === null || (wakeUp !== null && timeOf(wakeUp) <= alarm)) return wakeUps;
  state.wakeUp = newWakeUp(context, alarm);
  return [...wakeUps, state.wakeUp];
}

function logOf(key: string, wakeUp: string): string {
  return `${PREFIX}${wakeUp}/${key}`;
}

/** Never rejects, because a wake-up that is left is deleted when it is due. */
export async function deleteWakeUp({ cluster }: Context, key: string, wakeUp: string): Promise<void> {
  await cluster.node.logs.store.write(logOf(key, wakeUp), { kind: "delete" }).catch(() => {});
}

/** For `mayOverfill`, see `Terms`. */
export async function fileWakeUp(
  { cluster, clock }: Context,
  key: string,
  wakeUp: string,
  mayOverfill = false,
): Promise<void> {
  const settings = { contentType: "application/x-flotilla-wake-up.1" };
  const { store } = cluster.node.logs;
  const name = logOf(key, wakeUp);
  const create: Create = { kind: "create", settings, entries: [] };
  const write = (): Promise<Written> =>
    mayOverfill ? writeToErase(store, name, create) : store.write(name, create);
  offsetOfAppend(await patiently(clock, write), `store the actor ${shown(key)}`);
}

/** Files the wake-up that each journal names. A backup lacks those that were deleted after it had read their journals. */
async function fileAll(context: Context): Promise<void> {
  const { store } = context.cluster.node.logs;
  for (let after: string | undefined = ""; after !== undefined;) {
    const page: string[] = await store.list({ prefix: JOURNALS, after, limit: PAGE });
    await eachOf(page, async (name) => {
      const key = name.slice(JOURNALS.length);
      const { wakeUp } = await readContents(context, key);
      if (wakeUp !== null) await fileWakeUp(context, key, wakeUp);
    });
    after = page[PAGE - 1];
  }
}

async function eachOf(names: readonly string[], work: (name: string) => Promise<unknown>): Promise<void> {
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

  /** Must be called after each look at the lease table. */
  review(): void {
    if (!this.#hasLease) return this.bell.ring();
    if (!this.#isRunning) void this.#run();
  }

  get #hasLease(): boolean {
    return this.#context.cluster.node.leases.holds(LEASE);
  }

  async #run(): Promise<void> {
    const { clock, cluster: { node: { logger } } } = this.#context;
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
    const { clock, time, cluster: { node: { logs: { store }, logger } } } = this.#context;
    const work = async (name: string): Promise<void> => {
      try {
        if (this.#hasLease && await this.#serve(name)) await store.write(name, { kind: "delete" });
      } catch (thrown) {
        logger.debug("cannot wake an actor", { reason: reasonOf(thrown) });
      }
    };
    for (let after: string | undefined = ""; after !== undefined && this.#hasLease;) {
      const page: string[] = await store.list({ prefix: PREFIX, after, limit: PAGE });
      const due = page.filter((name) => timeOf(name.slice(PREFIX.length)) <= time.wallTime() + HORIZON_MS);
      await eachOf(
        due,
        (name) => name === ACTORS_RESTORED ? work(name) : settlesWithin(clock, PATIENCE_MS, work(name)),
      );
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
