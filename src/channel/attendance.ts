import { personOf } from "../client_protocol.ts";
import type { Clock, Timer } from "../lib/clock.ts";
import type { Member } from "./contract.ts";

/** A user with all their connections, or a connection that has no user. */
interface Person {
  /**
   * The connection that represents this person in `awaited()` and in the `leave` event. After all of the
   * person's connections have left, this is the one that left last.
   */
  member: Member;
  connections: number;
  /** The time at which this person's grace period ends, in `Clock.now()` milliseconds. */
  awaitedUntil: number;
  /** The timer that emits `leave` when the grace period ends. Set only while the person has no connection. */
  absence: Timer | undefined;
}

interface Place {
  /** The key in `#people` of the person to whom the connection belongs. */
  readonly person: string;
  readonly member: Member;
  /**
   * The time at which the connection's node went silent, in `Clock.now()` milliseconds. Undefined unless that
   * node has failed.
   */
  lostAt?: number;
}

/**
 * Emits the `join` and `leave` events of one channel, once per person. A person is a user, or a connection
 * that has no user. A person leaves when their last connection is explicitly removed, or after `leaveDelayMs`
 * without a connection.
 */
export class Attendance {
  readonly #clock: Clock;
  readonly #leaveDelayMs: number;
  readonly #emit: (event: "join" | "leave", member: Member) => void;
  readonly #people = new Map<string, Person>();
  /** The connections in the channel, by connectionId. */
  readonly #places = new Map<string, Place>();

  /** `present` lists the channel's initial members. `emit` is not called for them. */
  constructor(
    clock: Clock,
    leaveDelayMs: number,
    present: Iterable<Member>,
    emit: (event: "join" | "leave", member: Member) => void,
  ) {
    this.#clock = clock;
    this.#leaveDelayMs = leaveDelayMs;
    this.#emit = emit;
    for (const member of present) this.#came(member);
  }

  /**
   * Must be called when a member is added or updated. Emits `join` if the member's user is new to the
   * channel. Pass `isNews` as false to suppress the event while this node is still learning the existing
   * members.
   */
  present(member: Member, isNews: boolean): void {
    if (this.#came(member) && isNews) this.#emit("join", member);
  }

  /**
   * Must be called when a connection is no longer in the channel. `isFinal` is true if the connection was
   * explicitly removed and is not expected to reconnect.
   */
  absent(connectionId: string, isFinal: boolean): void {
    const place = this.#places.get(connectionId);
    const person = place && this.#people.get(place.person);
    if (place === undefined || person === undefined) return;
    this.#places.delete(connectionId);
    const now = this.#clock.now();
    // If the connection's node failed, the grace period counts from when that node went silent. Another
    // connection of this person may have closed since then, so keep the later deadline.
    const lostAt = place.lostAt ?? now;
    if (!isFinal) person.awaitedUntil = Math.max(person.awaitedUntil, lostAt + this.#leaveDelayMs);
    if (--person.connections > 0) return;
    person.member = place.member;
    const leave = (): void => {
      this.#people.delete(place.person);
      this.#emit("leave", person.member);
    };
    const delayMs = Math.round(person.awaitedUntil - now);
    if (isFinal || delayMs <= 0) leave();
    else person.absence = this.#clock.timer(delayMs, leave);
  }

  /**
   * Records that a node failed at `lostAt`. The grace period of the node's current connections starts at that
   * time. Connections that the node accepts after a restart are not affected. Call this before calling
   * `absent()` for the lost connections.
   */
  nodeLost(nodeId: string, lostAt: number): void {
    for (const place of this.#places.values()) if (place.member.nodeId === nodeId) place.lostAt ??= lostAt;
  }

  /** Returns the disconnected members who are still in their grace period. */
  awaited(): Member[] {
    const people = [...this.#people.values()];
    return people.filter(({ absence }) => absence !== undefined).map(({ member }) => member);
  }

  /** Returns a connection's details, or undefined once `absent()` has been called for it. */
  memberOf(connectionId: string): Member | undefined {
    return this.#places.get(connectionId)?.member;
  }

  stop(): void {
    for (const { absence } of this.#people.values()) absence?.cancel();
    this.#people.clear();
    this.#places.clear();
  }

  /**
   * Adds or updates a connection. Returns true if this adds a new person (see `personOf()`) to the channel.
   */
  #came(member: Member): boolean {
    const { connectionId } = member;
    const key = personOf(member);
    const earlier = this.#places.get(connectionId)?.person;
    // If a different user has taken over this connectionId, removes the previous user's connection.
    if (earlier !== undefined && earlier !== key) this.absent(connectionId, true);
    const person = this.#people.get(key);
    this.#places.set(connectionId, { person: key, member });
    if (person === undefined) {
      this.#people.set(key, { member, connections: 1, awaitedUntil: -Infinity, absence: undefined });
      return true;
    }
    if (earlier !== key) person.connections++;
    person.absence?.cancel();
    person.absence = undefined;
    return false;
  }
}
