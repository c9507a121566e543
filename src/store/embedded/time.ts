/**
 * The time of the embedded store. The leader keeps it, and the other nodes ask for it. A new leader goes on from what it
 * has heard, so the nodes' own clocks only say where the time begins. One wrong clock among three says nothing. Nothing
 * runs until somebody needs the time.
 */
import type { Clock, Timer } from "../../lib/clock.ts";
import { nullable, record } from "../../lib/codec/codec.ts";
import { OWN_TIME, STORE_TIME } from "../../peers/link/capabilities.ts";
import type { Session } from "../../peers/link/contract.ts";
import { RemoteClock } from "../log/remote_clock.ts";
import { isHistory, type TimeBounds, timeOfVersion } from "../log/store.ts";
import { AGREEING_MS } from "../log/store_time.ts";
import { type Calls, NOTHING, type Topic } from "../../peers/rpc/log_calls.ts";
import { NUMBER } from "./codecs.ts";
import type { LogCopy } from "./copy.ts";
import type { LogTable } from "./table.ts";

/** How often a node looks who keeps the time, in ms: until it has heard it, and afterwards. */
const LOOK_MS = { first: 20, later: 200 };
/** How often it asks, in ms, once it knows the time to within `PRECISE_MS`. */
const ASK_MS = 2_000;
const PRECISE_MS = 5;
/** A leader takes a time for wrong if it is so many ms behind its own clock, or a stored one if it is so far ahead. */
const WRONG_MS = 60_000;

/** The bounds are in microseconds. Null if the node does not know the time yet. */
export const TIME: Topic<void, TimeBounds | null> = {
  number: 27,
  action: "ask for the time of the store",
  argument: NOTHING,
  result: nullable(record<TimeBounds>({ earliest: NUMBER, latest: NUMBER })),
};

/** What a node's own clock says, in ms. */
const CLOCK: Topic<void, number> = {
  number: 29,
  action: "ask for the clock of a node",
  argument: NOTHING,
  result: NUMBER,
};
/** How long a leader waits for the clocks of the others, in ms. */
const CLOCKS_MS = 300;

export function answerOf(time: TimeBounds | undefined): TimeBounds | null {
  if (time === undefined) return null;
  return { earliest: Math.floor(time.earliest * 1_000), latest: Math.ceil(time.latest * 1_000) };
}

interface Context {
  readonly clock: Clock;
  readonly calls: Calls;
  /** Returns this node's copy if it leads, and otherwise the peer to ask. */
  keeper(): LogCopy | Session | undefined;
  /** Returns the peers that have a copy. */
  hosts(): readonly Session[];
  /** Whether this node is connected to all members. */
  isWhole(): boolean;
}

export class EmbeddedTime {
  readonly #context: Context;
  #estimate = new RemoteClock();
  /** The keeper from which the estimate is. */
  #source: LogCopy | Session | undefined;
  #heardAt = -Infinity;
  #timer: Timer | undefined;
  #isBusy = false;
  #hasStopped = false;

  constructor(context: Context) {
    this.#context = context;
    context.calls.handle(CLOCK, () => Math.floor(context.clock.wallTime()));
  }

  now(): TimeBounds | undefined {
    if (this.#timer === undefined && !this.#hasStopped) this.#lookLater(0);
    return this.#estimate.at(this.#context.clock.now());
  }

  stop(): void {
    this.#hasStopped = true;
    this.#timer?.cancel();
  }

  #lookLater(ms: number): void {
    this.#timer = this.#context.clock.timer(ms, () => {
      this.#lookLater(this.#source === undefined ? LOOK_MS.first : LOOK_MS.later);
      if (!this.#isBusy) void this.#look();
    });
  }

  async #look(): Promise<void> {
    const { clock, keeper } = this.#context;
    const source = keeper();
    if (source === undefined || (source === this.#source && clock.now() < this.#heardAt + ASK_MS)) return;
    this.#isBusy = true;
    try {
      await ("table" in source ? this.#keep(source) : this.#ask(source));
    } catch {
      // The last known time counts on until the next look.
    }
    this.#isBusy = false;
  }

  async #keep(copy: LogCopy): Promise<void> {
    const { clock, isWhole } = this.#context;
    const stored = this.now() === undefined ? await copy.current((table) => this.#newestIn(table)) : 0;
    // A machine that has slept has a monotonic clock that is behind.
    const isBehind = (wallTime: number): boolean => (this.now()?.latest ?? -Infinity) <= wallTime - WRONG_MS;
    const shiftMs = isBehind(clock.wallTime()) ? await this.#shiftToMajority() : 0;
    const now = clock.now(), wallTime = clock.wallTime() + (shiftMs ?? 0);
    const heard = this.#estimate.at(now);
    const isUsable = heard !== undefined && (shiftMs === undefined || !isBehind(wallTime));
    this.#source = copy;
    this.#heardAt = now;
    // A former leader that is cut off counts on from its own time, which lies anywhere within the bounds.
    if (isUsable && heard.latest - heard.earliest <= PRECISE_MS && !isWhole()) return;
    const time = isUsable ? heard.latest : Math.max(wallTime, stored + 1);
    this.#estimate = new RemoteClock();
    this.#estimate.sample(time, time, now, now);
  }

  /**
   * Resolves with the ms that make this node's clock agree with most clocks, which is 0 if it does already. Undefined if
   * there is no such majority.
   */
  async #shiftToMajority(): Promise<number | undefined> {
    const { clock, calls, hosts } = this.#context;
    const asked = hosts().filter(({ capabilities }) => capabilities.has(OWN_TIME));
    const answers = await Promise.allSettled(
      asked.map(async (peer) => await calls.call(peer, CLOCK, undefined, CLOCKS_MS) - clock.wallTime()),
    );
    const shifts = [0, ...answers.flatMap((answer) => answer.status === "fulfilled" ? [answer.value] : [])];
    return shifts.find((shift) =>
      shifts.filter((other) => Math.abs(other - shift) <= AGREEING_MS).length > (asked.length + 1) / 2
    );
  }

  /** After a restart of all nodes, the leader's clock may be behind the time that the cluster has had. */
  #newestIn(table: LogTable): number {
    const limit = this.#context.clock.wallTime() + WRONG_MS;
    return table.all()
      .map(({ name, order }) => isHistory(name) && order !== undefined ? timeOfVersion(order) : 0)
      .reduce((newest, time) => time < limit ? Math.max(newest, time) : newest, 0);
  }

  async #ask(peer: Session): Promise<void> {
    const { clock, calls } = this.#context;
    if (!peer.capabilities.has(STORE_TIME)) return;
    const sentAt = clock.now();
    const answer = await calls.call(peer, TIME, undefined, ASK_MS);
    if (answer === null) return;
    if (peer !== this.#source) this.#estimate = new RemoteClock();
    this.#estimate.sample(answer.earliest / 1_000, answer.latest / 1_000, sentAt, clock.now());
    this.#source = peer;
    // Each publication waits out the uncertainty, so a slow answer is soon followed by another.
    const { earliest, latest } = this.now() as TimeBounds;
    this.#heardAt = latest - earliest > PRECISE_MS ? -Infinity : sentAt;
  }
}
