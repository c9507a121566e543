/**
 * A _wake-up_ is an empty log, named by a time, a random id and an actor's key. It makes one node start the actor in time
 * for its alarm, which may by then be later or cancelled.
 */
import { Bell } from "../consumer/bell.ts";
import { hex } from "../lib/bytes.ts";
import { reasonOf } from "../lib/errors.ts";
import { patiently } from "../log/reading.ts";
import { offsetOfAppend } from "../log/refusals.ts";
import type { Context } from "./context.ts";
import type { State } from "./state.ts";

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
export function fileWakeUp(
  { cluster, clock }: Context,
  key: string,
  state: State,
): Promise<void> | undefined {
  const { alarm } = state, { logs: { store }, random } = cluster.serving;
  if (alarm === null || (state.wakeUp !== null && timeOf(state.wakeUp) <= alarm)) return undefined;
  // The id keeps a late deletion from hitting a new wake-up with the same time.
  state.wakeUp = `${String(alarm).padStart(TIME_DIGITS, "0")}-${hex(random.bytes(ID_BYTES))}`;
  const name = `${PREFIX}${state.wakeUp}/${key}`;
  const create = {
    kind: "create",
    settings: { contentType: "application/x-flotilla-wake-up.1" },
    entries: [],
  } as const;
  return patiently(clock, () => store.write(name, create)).then((written) =>
    void offsetOfAppend(written, "set an alarm")
  );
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
    const work = async (names: Iterator<string> & Iterable<string>): Promise<void> => {
      for (const name of names) {
        const end = name.indexOf("/", PREFIX.length);
        try {
          const isOver = this.#hasLease &&
            await this.#wake(name.slice(end + 1), name.slice(PREFIX.length, end));
          if (isOver) await store.write(name, { kind: "delete" });
        } catch (thrown) {
          logger.debug("cannot wake an actor", { reason: reasonOf(thrown) });
        }
      }
    };
    for (let after: string | undefined = ""; after !== undefined && this.#hasLease;) {
      const page: string[] = await store.list({ prefix: PREFIX, after, limit: PAGE });
      const due = page.filter((name) => timeOf(name.slice(PREFIX.length)) <= clock.wallTime() + HORIZON_MS);
      const names = due.values();
      await Promise.all(Array.from({ length: Math.min(due.length, WORKERS) }, () => work(names)));
      after = due.length === PAGE ? due.at(-1) : undefined;
    }
  }
}
