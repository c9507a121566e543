import { personOf } from "../../protocol/values.ts";
import type { StoredMember } from "../../protocol/members.ts";

/**
 * Turns one channel's connection changes into `join` and `leave` events for people (see `personOf()`). A
 * person is in the channel while they have a connection or a grace period.
 */
export class Attendance {
  readonly #hasGracePeriod: (member: StoredMember) => boolean;
  readonly #emit: (event: "join" | "leave", member: StoredMember) => void;
  /** The connections in the channel, by connectionId. */
  readonly #members = new Map<string, StoredMember>();
  /** The number of connections of each connected person. */
  readonly #counts = new Map<string, number>();

  /** `connected` lists the initial members. They cause no `join`. */
  constructor(
    connected: Iterable<StoredMember>,
    hasGracePeriod: (member: StoredMember) => boolean,
    emit: (event: "join" | "leave", member: StoredMember) => void,
  ) {
    this.#hasGracePeriod = hasGracePeriod;
    this.#emit = emit;
    for (const member of connected) this.present(member, false);
  }

  /** Adds or updates a connection. Emits `join` if the person is new to the channel and `isNews` is true. */
  present(member: StoredMember, isNews: boolean): void {
    const wasInChannel = this.#isInChannel(member);
    this.#count(member, 1);
    // Replaces any earlier member with this connectionId. That member may be a different user, who then leaves.
    this.absent(member.connectionId);
    this.#members.set(member.connectionId, member);
    if (!wasInChannel && isNews) this.#emit("join", member);
  }

  /** Must be called when a connection is no longer in the channel, after any grace period has started. */
  absent(connectionId: string): void {
    const member = this.#members.get(connectionId);
    if (member === undefined) return;
    this.#members.delete(connectionId);
    this.#count(member, -1);
    this.leaveIfGone(member);
  }

  /** Emits `leave` unless the person is still in the channel. Must be called when a grace period expires. */
  leaveIfGone(member: StoredMember): void {
    if (!this.#isInChannel(member)) this.#emit("leave", member);
  }

  /** Returns a connection's details, or undefined once `absent()` has been called for it. */
  memberOf(connectionId: string): StoredMember | undefined {
    return this.#members.get(connectionId);
  }

  #isInChannel(member: StoredMember): boolean {
    return this.#counts.has(personOf(member)) || this.#hasGracePeriod(member);
  }

  #count(member: StoredMember, difference: 1 | -1): void {
    const person = personOf(member);
    const count = (this.#counts.get(person) ?? 0) + difference;
    if (count === 0) this.#counts.delete(person);
    else this.#counts.set(person, count);
  }
}
