/**
 * The time of the embedded store. The leader keeps it, and the other nodes ask for it. A new leader goes on from what it
 * has heard, so the nodes' own clocks only say where the time begins. It never goes back, because it orders values. So each node also finds out how far it is from what most clocks say. Nothing
 * runs until somebody needs the time.
 */
import type { Clock, Timer } from "../../lib/clock.ts";
import { nullable, record } from "../../lib/codec/codec.ts";
import { OWN_TIME } from "../../peers/link/capabilities.ts";
import type { Session } from "../../peers/link/contract.ts";
import { RemoteClock } from "../log/remote_clock.ts";
import { isHistory, type TimeBounds, timeOfVersion } from "../log/store.ts";
import { AGREEING_MS, SAME_MS } from "../log/store_time.ts";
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
  result: nullable(record<Omit<TimeBounds, "aheadMs">>({ earliest: NUMBER, latest: NUMBER })),
};

/** What a node's own clock says, in ms. */
const CLOCK: Topic<void, number> = {
  number: 29,
  action: "ask for the clock of a node",
  argument: NOTHING,
  result: NUMBER,
};
/** How long a node waits for the clocks of the others, in ms. */
const CLOCKS_MS = 300;
/** How many clocks have a say. All nodes ask those with the lowest ids. */
const CLOCKS_MAX = 5;
/** How often a node compares the time with the clocks while its own runs steadily, in ms. */
const COMPARE_MS = 30_000;

export function answerOf(time: TimeBounds | undefined): TimeBounds | null {
  if (time === undefined) return null;
  return { earliest: Math.floor(time.earliest * 1_000), latest: Math.ceil(time.latest * 1_000) };
}

interface Context {
  readonly nodeId: string;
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
  /** See `TimeBounds.aheadMs`. */
  #aheadMs = 0;
  /** When this node has last compared the clocks, and how far the time was then ahead of its own. */
  #compared = { at: -Infinity, aheadMs: 0 };
  #timer: Timer | undefined;
  #isBusy = false;
  #hasStopped = false;

  constructor(context: Context) {
    this.#context = context;
    context.calls.handle(CLOCK, () => Math.floor(context.clock.wallTime()));
  }

  now(): TimeBounds | undefined {
    if (this.#timer === undefined && !this.#hasStopped) this.#lookLater(0);
    const bounds = this.#estimate.at(this.#context.clock.now());
    return bounds && this.#aheadMs !== 0 ? { ...bounds, aheadMs: this.#aheadMs } : bounds;
  }

  stop(): void {
    this.#hasStopped = true;
    this.#timer?.cancel();
  }

  #lookLater(ms: number): void {
    this.#timer = this.#context.clock.timer(ms, () => {
      this.#lookLater(this.#source === undefined ? LOOK_MS.first : LOOK_MS.later);
      if (!this.#isBusy) void this.#look();
      void this.#compare();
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

  async #compare(): Promise<void> {
    const { clock } = this.#context, time = this.#estimate.at(clock.now());
    if (time === undefined) return;
    const aheadMs = time.latest - clock.wallTime(), { at, aheadMs: before } = this.#compared;
    if (Math.abs(aheadMs - before) <= SAME_MS && clock.now() < at + COMPARE_MS) return;
    const compared = this.#compared = { at: clock.now(), aheadMs };
    const shiftMs = await this.#shiftToMajority();
    if (shiftMs === undefined || compared !== this.#compared) return;
    this.#aheadMs = Math.abs(aheadMs - shiftMs) > SAME_MS ? aheadMs - shiftMs : 0;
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

  /** Resolves with the ms from this node's clock to the middle one of a majority that agrees. Undefined if there is none. */
  async #shiftToMajority(): Promise<number | undefined> {
    const { clock, calls, hosts, nodeId } = this.#context;
    const peers = hosts().filter(({ capabilities }) => capabilities.has(OWN_TIME));
    const voters = [nodeId, ...peers.map((peer) => peer.nodeId)].sort().slice(0, CLOCKS_MAX);
    const answers = await Promise.allSettled(voters.map(async (voter) => {
      const peer = peers.find((each) => each.nodeId === voter), sentAt = clock.wallTime();
      if (peer === undefined) return 0;
      const time = await calls.call(peer, CLOCK, undefined, CLOCKS_MS);
      return time - Math.min(Math.max(time, sentAt), clock.wallTime());
    }));
    const shifts = answers.flatMap((answer) => answer.status === "fulfilled" ? [answer.value] : []);
    const majority = shifts.sort((a, b) => a - b)
      .map((shift) => shifts.filter((other) => Math.abs(other - shift) <= AGREEING_MS))
      .find(({ length }) => length > voters.length / 2);
    return majority?.[(majority.length - 1) >> 1];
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
