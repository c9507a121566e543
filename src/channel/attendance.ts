import { personOf } from "../client_protocol.ts";
import type { Member } from "./contract.ts";

/** A user with all their connections, or a connection that has no user. */
interface Person {
  /**
   * The connection that represents this person in `awaited()` and in the `leave` event. After all of the
   * person's connections have left, this is the one that left last.
   */
  member: Member;
  connections: number;
}

interface Place {
  /** The key in `#people` of the person to whom the connection belongs. */
  readonly person: string;
  readonly member: Member;
}

/**
 * Emits the `join` and `leave` events of one channel, once per person. A person is a user, or a connection
 * that has no user. A person leaves when their last connection is explicitly removed, or after `leaveDelayMs`
 * without a connection.
 */
export class Attendance {
  readonly #hasGracePeriod: (member: Member) => boolean;
  readonly #emit: (event: "join" | "leave", member: Member) => void;
  readonly #people = new Map<string, Person>();
  /** The connections in the channel, by connectionId. */
  readonly #places = new Map<string, Place>();

  /** `present` and `awaited` list the connected and disconnected initial members. They cause no `join`. */
  constructor(
    present: Iterable<Member>,
    awaited: Iterable<Member>,
    hasGracePeriod: (member: Member) => boolean,
    emit: (event: "join" | "leave", member: Member) => void,
  ) {
    this.#hasGracePeriod = hasGracePeriod;
    this.#emit = emit;
    for (const member of awaited) this.#people.set(personOf(member), { member, connections: 0 });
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

  /** Must be called when a connection is no longer in the channel, after any grace period has started. */
  absent(connectionId: string): void {
    const place = this.#places.get(connectionId);
    const person = place && this.#people.get(place.person);
    if (place === undefined || person === undefined) return;
    this.#places.delete(connectionId);
    person.connections--;
    person.member = place.member;
    if (!this.#hasGracePeriod(place.member)) this.leaveIfDisconnected(place.member);
  }

  /** Emits `leave` unless the person still has a connection. Must be called when a grace period expires. */
  leaveIfDisconnected(member: Member): void {
    const person = this.#people.get(personOf(member));
    if (person?.connections !== 0) return;
    this.#people.delete(personOf(member));
    this.#emit("leave", person.member);
  }

  /** Returns the disconnected members who are still in their grace period. */
  awaited(): Member[] {
    const people = [...this.#people.values()];
    return people.filter(({ connections }) => connections === 0).map(({ member }) => member);
  }

  /** Returns a connection's details, or undefined once `absent()` has been called for it. */
  memberOf(connectionId: string): Member | undefined {
    return this.#places.get(connectionId)?.member;
  }

  /**
   * Adds or updates a connection. Returns true if this adds a new person (see `personOf()`) to the channel.
   */
  #came(member: Member): boolean {
    const { connectionId } = member;
    const key = personOf(member);
    const earlier = this.#places.get(connectionId)?.person;
    // If a different user has taken over this connectionId, removes the previous user's connection.
    if (earlier !== undefined && earlier !== key) this.absent(connectionId);
    const person = this.#people.get(key);
    this.#places.set(connectionId, { person: key, member });
    if (person === undefined) {
      this.#people.set(key, { member, connections: 1 });
      return true;
    }
    if (earlier !== key) person.connections++;
    return false;
  }
}
