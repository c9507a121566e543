import { personOf } from "../client_protocol.ts";
import type { Clock, Timer } from "../lib/clock.ts";
import type { Member } from "./contract.ts";

/** A user with all their connections, or a connection that has no user. */
interface Person {
  /** The latest of the person's connections, also after it has gone. */
  member: Member;
  connections: number;
  /** Until when one of the person's lost connections may come back, in `Clock.now()` milliseconds. */
  awaitedUntil: number;
  /** A timer that runs while the person has no connection. When it ends, the person has left. */
  absence: Timer | undefined;
}

interface Place {
  /** The key of the person to whom the connection belongs. */
  readonly person: string;
  readonly member: Member;
}

/**
 * Turns the connections that come and go in one channel into people who join and leave. A person leaves when the
 * last connection was removed on purpose, or has been gone for `leaveDelayMs`.
 */
export class Attendance {
  readonly #clock: Clock;
  readonly #leaveDelayMs: number;
  readonly #silentMsOf: (nodeId: string) => number;
  readonly #emit: (event: "join" | "leave", member: Member) => void;
  readonly #people = new Map<string, Person>();
  /** For each connectionId: the connection's details, and the person to whom it belongs. */
  readonly #places = new Map<string, Place>();

  /**
   * `present` are the members that the channel already has. `emit` is not called for them. If a node has gone
   * down, `silentMsOf` returns how many milliseconds ago this node last heard from it. That time counts
   * towards `leaveDelayMs` for the members on the lost node. For all other nodes, `silentMsOf` returns 0.
   */
  constructor(
    clock: Clock,
    leaveDelayMs: number,
    present: Iterable<Member>,
    silentMsOf: (nodeId: string) => number,
    emit: (event: "join" | "leave", member: Member) => void,
  ) {
    this.#clock = clock;
    this.#leaveDelayMs = leaveDelayMs;
    this.#silentMsOf = silentMsOf;
    this.#emit = emit;
    for (const member of present) this.#came(member);
  }

  /**
   * Must be called when a connection has joined the channel, and when its details have changed. If the person
   * is new, `isNews` decides whether `join` is emitted. `isNews` is false while this node is still learning
   * who the members are.
   */
  present(member: Member, isNews: boolean): void {
    if (this.#came(member) && isNews) this.#emit("join", member);
  }

  /**
   * Must be called when a connection is no longer in the channel. `isFinal` is true if the connection was
   * removed on purpose, and is not expected to come back.
   */
  absent(connectionId: string, isFinal: boolean): void {
    const place = this.#places.get(connectionId);
    const person = place && this.#people.get(place.person);
    if (place === undefined || person === undefined) return;
    this.#places.delete(connectionId);
    const now = this.#clock.now();
    // The connections of a dead node are reported late, so another connection may have been lost more recently.
    const lostAt = now - this.#silentMsOf(place.member.nodeId);
    if (!isFinal) person.awaitedUntil = Math.max(person.awaitedUntil, lostAt + this.#leaveDelayMs);
    if (--person.connections > 0) return;
    const leave = (): void => {
      this.#people.delete(place.person);
      this.#emit("leave", person.member);
    };
    const delayMs = Math.round(person.awaitedUntil - now);
    if (isFinal || delayMs <= 0) leave();
    else person.absence = this.#clock.timer(delayMs, leave);
  }

  /** Returns the members who have no connection now, and have not left yet. */
  awaited(): Member[] {
    const people = [...this.#people.values()];
    return people.filter(({ absence }) => absence !== undefined).map(({ member }) => member);
  }

  /** Returns the details of a connection, until `absent()` is called for the connection. */
  memberOf(connectionId: string): Member | undefined {
    return this.#places.get(connectionId)?.member;
  }

  stop(): void {
    for (const { absence } of this.#people.values()) absence?.cancel();
    this.#people.clear();
    this.#places.clear();
  }

  /** Returns whether the person is new to the channel. */
  #came(member: Member): boolean {
    const { connectionId } = member;
    const key = personOf(member);
    const earlier = this.#places.get(connectionId)?.person;
    // The connection may belong to another user now, if its id was registered again.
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
    person.member = member;
    return false;
  }
}
