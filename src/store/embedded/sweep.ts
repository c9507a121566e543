import type { Clock } from "../../lib/clock.ts";
import type { NamedChange } from "./codecs.ts";
import { dueAt, type Head } from "./head.ts";

/** How many logs the leader examines in one beat, and in how many it applies what is due. */
const EXAMINED_MAX = 5_000;
const DUE_MAX = 1_000;
/** After a longer time between two beats, this node was paused or did not lead, and producers could not reach it. */
const PAUSE_MS = 1_000;
/** The sweep needs its usual beats from this many ms before something is due. */
const SOON_MS = 2_000;

/** The replicated logs have no clock. So the leader goes round, and finds those in which something is due. */
export class Sweep {
  readonly #clock: Pick<Clock, "now" | "wallTime">;
  #rest: Iterator<Head> | undefined;
  #beatAt = -Infinity;
  #servingSince = 0;
  /** When the first log is due, of those seen in this round and in the one before. A held log counts as due. */
  #firstDueAt = { thisRound: Infinity, lastRound: Infinity };

  constructor(clock: Pick<Clock, "now" | "wallTime">) {
    this.#clock = clock;
  }

  /** Whether this node sweeps, and must not do so more slowly. */
  get isBusy(): boolean {
    const { thisRound, lastRound } = this.#firstDueAt;
    const isSweeping = this.#clock.now() - this.#beatAt <= PAUSE_MS;
    return isSweeping && Math.min(thisRound, lastRound) <= this.#clock.wallTime() + SOON_MS;
  }

  /** Must be called in each beat in which this node leads. Returns the changes to propose. */
  next(timed: ReadonlySet<Head>): NamedChange[] {
    const now = this.#clock.now(), time = this.#clock.wallTime(), due: NamedChange[] = [];
    if (now - this.#beatAt > PAUSE_MS) this.#servingSince = now;
    this.#beatAt = now;
    const rest = this.#rest ??= timed.values();
    for (let examined = 0; examined < EXAMINED_MAX && due.length < DUE_MAX; examined++) {
      const head: Head | undefined = rest.next().value;
      if (head === undefined) {
        this.#rest = undefined;
        this.#firstDueAt = { thisRound: Infinity, lastRound: this.#firstDueAt.thisRound };
        break;
      }
      const headDueAt = dueAt(head);
      this.#firstDueAt.thisRound = Math.min(this.#firstDueAt.thisRound, head.heldAt > 0 ? 0 : headDueAt);
      const isLost = head.heldAt > 0 && Math.max(head.heardAt, this.#servingSince) + head.holdMs <= now;
      if (!isLost && headDueAt > time) continue;
      due.push({ name: head.name, change: { kind: "expire", heldAt: isLost ? head.heldAt : 0 } });
    }
    return due;
  }
}
