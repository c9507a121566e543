import { personOf } from "../client_protocol.ts";
import type { Clock } from "../lib/clock.ts";
import { type Deadline, Deadlines } from "../lib/deadlines.ts";
import { NameMap } from "../lib/name_map.ts";
import type { StoredMember } from "./stored_member.ts";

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
  readonly #deadlines: Deadlines<GracePeriod>;
  /** The running grace periods. The outer key is the channel's name, and the inner key is `personOf(member)`. */
  readonly #running = new NameMap<Map<string, Deadline<GracePeriod>>>();
  #weight = 0;
  #stopped = false;

  constructor(clock: Clock, onExpired: (channel: string, member: StoredMember) => void) {
    this.#clock = clock;
    this.#deadlines = new Deadlines(clock, ({ channel, member, weight }) => {
      this.#weight -= weight;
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
    if (earlier?.item !== undefined) {
      const weight = Math.max(period.weight, earlier.item.weight);
      period = { ...(earlier.at > until ? earlier.item : period), weight };
      until = Math.max(until, earlier.at);
      this.#cancelDeadline(earlier);
    }
    people.set(personOf(member), this.#deadlines.add(period, until));
    this.#weight += period.weight;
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
    this.#weight -= deadline.item?.weight ?? 0;
    this.#deadlines.cancel(deadline);
  }

  has(channel: string, member: StoredMember): boolean {
    return this.#running.get(channel)?.has(personOf(member)) === true;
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
    this.#deadlines.stop();
    this.#running.clear();
  }
}
