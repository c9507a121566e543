import type { StoredMember } from "../../../protocol/members.ts";
import { outranks, personOf, type PresenceEvent } from "../../../protocol/values.ts";

/** Is called for each person, and with `isOfConnection` for each connection. */
type Emit = (event: PresenceEvent, member: StoredMember, isOfConnection: boolean) => void;

/** An event has the states of at most so many of a person's connections: those that have joined or changed last. */
const STATES_MAX = 16;

/** A connected person. */
interface Person {
  readonly connections: StoredMember[];
  /** The connection that `outranks()` the others. */
  shown: StoredMember;
}

/**
 * Turns one channel's connection changes into `join`, `leave` and `update` events for people (see `personOf()`). A
 * person is in the channel while they have a connection or a grace period.
 */
export class Attendance {
  readonly #awaited: (member: StoredMember) => StoredMember | undefined;
  readonly #emit: Emit;
  /** The connections in the channel, by connectionId. */
  readonly #members = new Map<string, StoredMember>();
  readonly #people = new Map<string, Person>();

  /**
   * `connected` lists the initial members. They cause no `join`. `awaited` returns the lost connection of a person who
   * has a grace period.
   */
  constructor(
    connected: Iterable<StoredMember>,
    awaited: (member: StoredMember) => StoredMember | undefined,
    emit: Emit,
  ) {
    this.#awaited = awaited;
    this.#emit = emit;
    for (const member of connected) this.present(member, false);
  }

  /** Adds or updates a connection. Emits `join` or `update` only if `isNews` is true. */
  present(member: StoredMember, isNews: boolean): void {
    const before = this.#shownFor(member), earlier = this.#members.get(member.connectionId);
    // An earlier member with this connectionId may be a different user, who then leaves.
    if (earlier !== undefined && personOf(earlier) !== personOf(member)) this.absent(member.connectionId);
    else if (earlier !== undefined) this.#remove(earlier);
    const isNew = earlier === undefined || personOf(earlier) !== personOf(member);
    this.#add(member);
    if (!isNews) return;
    if (isNew) this.#emit("join", member, true);
    if (before === undefined) this.#emit("join", member, false);
    else this.#tellChange(before);
  }

  /** Must be called when a connection is no longer in the channel, after any grace period has started. */
  absent(connectionId: string): void {
    const member = this.#members.get(connectionId);
    if (member === undefined) return;
    const before = this.#shownFor(member) as StoredMember;
    this.#remove(member);
    this.#emit("leave", member, true);
    this.#tellChange(before);
    this.leaveIfGone(member);
  }

  /** Emits `leave` unless the person is still in the channel. Must be called when a grace period expires. */
  leaveIfGone(member: StoredMember): void {
    if (this.#shownFor(member) === undefined) this.#emit("leave", member, false);
  }

  /** Returns a connection's details, or undefined once `absent()` has been called for it. */
  memberOf(connectionId: string): StoredMember | undefined {
    return this.#members.get(connectionId);
  }

  /** Returns the connection that stands for the person of `member`, or undefined if the person is not in the channel. */
  #shownFor(member: StoredMember): StoredMember | undefined {
    const person = this.#people.get(personOf(member));
    return person === undefined ? this.#awaited(member) : withStates(person);
  }

  #tellChange(before: StoredMember): void {
    const shown = this.#shownFor(before);
    if (shown !== undefined && !looksSame(shown, before)) this.#emit("update", shown, false);
  }

  #add(member: StoredMember): void {
    const person = this.#people.get(personOf(member));
    this.#members.set(member.connectionId, member);
    if (person === undefined) {
      return void this.#people.set(personOf(member), { connections: [member], shown: member });
    }
    person.connections.push(member);
    if (outranks(member, person.shown)) person.shown = member;
  }

  #remove(member: StoredMember): void {
    const person = this.#people.get(personOf(member)) as Person, { connections } = person;
    this.#members.delete(member.connectionId);
    connections.splice(connections.indexOf(member), 1);
    if (connections.length === 0) this.#people.delete(personOf(member));
    else if (person.shown === member) {
      person.shown = connections.reduce((one, other) => outranks(one, other) ? one : other);
    }
  }
}

/** Equal states count once, because a page that reconnects or moves has two connections for a moment. */
function withStates({ shown, connections }: Person): StoredMember {
  if (connections.length === 1) return shown;
  const states = new Set(connections.slice(-STATES_MAX).map(({ state = "null" }) => state));
  return states.size === 1 ? shown : { ...shown, states: [...states].sort() };
}

function looksSame(one: StoredMember, other: StoredMember): boolean {
  return one.info === other.info && one.state === other.state && one.states?.join() === other.states?.join();
}
