import { personOf } from "../../../protocol/values.ts";
import type { ByteBudget } from "../../../lib/byte_budget.ts";
import type { Clock } from "../../../lib/clock.ts";
import { type Deadline, Deadlines } from "../../../lib/load/deadlines.ts";
import { NameMap } from "../../../lib/collections/name_map.ts";
import type { StoredMember } from "../../../protocol/members.ts";

/** The memory that a grace period takes in addition to its texts, in bytes. */
const PERIOD_BYTES = 500;

interface GracePeriod {
  readonly channel: string;
  /** The connection that the person has lost. */
  readonly member: StoredMember;
  /** How much the member counts towards this node's `nodeSubscriptionsMax`. */
  readonly weight: number;
}

/**
 * Remembers the people (see `personOf()`) who lost a connection less than `leaveDelayMs` ago. Covers channels
 * without listeners too: when a node shuts down, its listening clients move to other nodes, and those nodes
 * must already know who else is about to reconnect.
 */
export class GracePeriods {
  readonly #clock: Clock;
  readonly #account: ByteBudget;
  readonly #deadlines: Deadlines<GracePeriod>;
  /** The running grace periods. The outer key is the channel's name, and the inner key is `personOf(member)`. */
  readonly #running = new NameMap<Map<string, Deadline<GracePeriod>>>();
  #weight = 0;
  #stopped = false;

  /** `account` limits the memory of all grace periods. A member that does not fit gets none. */
  constructor(clock: Clock, account: ByteBudget, onExpired: (channel: string, member: StoredMember) => void) {
    this.#clock = clock;
    this.#account = account;
    this.#deadlines = new Deadlines(clock, (period) => {
      const { channel, member } = period;
      this.#count(period, -1);
      this.cancel(channel, member);
      onExpired(channel, member);
    });
  }

  /** The total weight of the running grace periods. */
  get weight(): number {
    return this.#weight;
  }

  /**
   * Starts a grace period that ends at `until`, in `Clock.now()` milliseconds. If the person already has one,
   * keeps the period that ends later, and the greater of the two weights. A connection on another node has the
   * weight 0, which must not replace the weight of a connection on this node.
   */
  start(period: GracePeriod, until: number): void {
    const { channel, member } = period;
    if (this.#stopped || until <= this.#clock.now()) return;
    const people = this.#running.get(channel) ?? new Map<string, Deadline<GracePeriod>>();
    const earlier = people.get(personOf(member));
    if (earlier === undefined && !this.#account.fits(bytesOf(period))) return;
    if (earlier?.item !== undefined) {
      const weight = Math.max(period.weight, earlier.item.weight);
      period = { ...(earlier.at > until ? earlier.item : period), weight };
      until = Math.max(until, earlier.at);
      this.#cancelDeadline(earlier);
    }
    people.set(personOf(member), this.#deadlines.add(period, until));
    this.#count(period, 1);
    this.#running.set(channel, people);
  }

  cancel(channel: string, member: StoredMember): void {
    const people = this.#running.get(channel);
    const deadline = people?.get(personOf(member));
    if (people === undefined || deadline === undefined) return;
    this.#cancelDeadline(deadline);
    people.delete(personOf(member));
    if (people.size === 0) this.#running.delete(channel);
  }

  #cancelDeadline(deadline: Deadline<GracePeriod>): void {
    if (deadline.item !== undefined) this.#count(deadline.item, -1);
    this.#deadlines.cancel(deadline);
  }

  #count(period: GracePeriod, sign: 1 | -1): void {
    this.#weight += sign * period.weight;
    this.#account.add(sign * bytesOf(period));
  }

  /** Returns the lost connection of the person of `member`, if that person has a grace period. */
  lostBy(channel: string, member: StoredMember): StoredMember | undefined {
    return this.#running.get(channel)?.get(personOf(member))?.item?.member;
  }

  /** Yields the lost connections of a channel, each with the end of its grace period. */
  *of(channel: string): Iterable<readonly [StoredMember, until: number]> {
    for (const { item, at } of this.#running.get(channel)?.values() ?? []) {
      if (item !== undefined) yield [item.member, at];
    }
  }

  countOf(channel: string): number {
    return this.#running.get(channel)?.size ?? 0;
  }

  /** Returns the lost connection of each person who has a grace period and no connection in `connected`. */
  awaited(channel: string, connected: readonly StoredMember[]): StoredMember[] {
    if (!this.#running.has(channel)) return [];
    const people = new Map(this.#running.get(channel));
    for (const member of connected) people.delete(personOf(member));
    return [...people.values()].flatMap(({ item }) => item?.member ?? []);
  }

  stop(): void {
    this.#stopped = true;
    for (const period of this.#deadlines.stop()) this.#count(period, -1);
    this.#running.clear();
  }
}

function bytesOf({ channel, member: { connectionId, userId, info, state = "" } }: GracePeriod): number {
  return PERIOD_BYTES +
    2 * (channel.length + connectionId.length + (userId?.length ?? 0) + info.length + state.length);
}
