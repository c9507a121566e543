/**
 * Tells the store who is on this node: which users, which users in which channels, and which channels. The store decides
 * from the presence records of all nodes who has come and gone, so no node needs to know the connections of another.
 */
import { OrderedNameMap } from "../../lib/collections/name_map.ts";
import { type Deadline, Deadlines } from "../../lib/load/deadlines.ts";
import { encodeEvent, type EventFields, type Filter, homeOf, KINDS } from "../log/events.ts";
import { type Context, randomId } from "../leases/context.ts";
import type { Roster } from "../leases/roster.ts";

/** How many writes may be on their way. Further changes wait, and those that undo each other are never sent. */
const SENDING_MAX = 2_000;
/** How many subjects may wait for a return at once. Further ones depart without a delay. */
const WAITING_MAX = 400_000;

/**
 * No application can have a channel of this name. A place in it is Flotilla's own record of the name in `userId`, which
 * is `occupied` and `vacated` like a channel.
 */
export const INTERNAL_CHANNEL = ".";

/** A connection of this node, in a channel or, without `channel`, as its user's. */
export interface Place {
  readonly channel: string | undefined;
  readonly userId: string | null;
}

export interface Places {
  all(): Iterable<Place>;
  /** That of a channel, or of users. */
  leaveDelayMs(channel: string | undefined): number;
}

/** What a presence record is about. Its fields are those of its arrival. */
interface Subject extends EventFields {
  readonly key: string;
  readonly delayMs: number;
  connections: number;
  /** Until when a lost connection may return, by `Clock.now()`. */
  awaitedUntil: number;
  deadline: Deadline<Subject> | undefined;
  /** Whether the store may have a presence record of this node. */
  isRecorded: boolean;
  sending: number;
}

/**
 * The name of a holder has the delay, so that the coordinator can wait as long before it withdraws the presence
 * records.
 */
export function parseHolder(holder: string): { readonly id: string; readonly delayMs: number } {
  const [id = "", delayMs] = holder.split(":");
  return { id, delayMs: Number(delayMs) };
}

export class PresenceRecords {
  /** The last id makes the presence records. The others stay in this node's heartbeat until it has made theirs again. */
  holders: readonly string[] = [];
  readonly #context: Context;
  readonly #roster: Pick<Roster, "bell" | "heartbeat" | "isCalm" | "beatMs">;
  readonly #places: Places;
  readonly #subjects = new OrderedNameMap<Subject>();
  readonly #unsent = new Set<Subject>();
  /** The subjects that only earlier ids have recorded, and those of them that are not on their way yet. */
  #stale = new Set<Subject>();
  #renewing: Iterator<Subject> | undefined;
  readonly #deadlines: Deadlines<Subject>;
  #filters: readonly Filter[] = [];
  #sending = 0;
  #isPaused = true;

  constructor(
    context: Context,
    roster: Pick<Roster, "bell" | "heartbeat" | "isCalm" | "beatMs">,
    places: Places,
  ) {
    this.#context = context;
    this.#roster = roster;
    this.#places = places;
    this.#deadlines = new Deadlines(context.clock, (subject) => this.#expired(subject));
  }

  /**
   * Makes all presence records that `filters` want under a new id. The earlier ids then leave this node's heartbeat, so
   * the coordinator withdraws whatever they still have.
   */
  renew(filters: readonly Filter[], wasRemoved = false): void {
    this.#filters = filters;
    this.#isPaused = true;
    this.holders = filters.length === 0 ? [] : [...wasRemoved ? [] : this.holders, randomId(this.#context)];
    for (const [key, subject] of this.#subjects) {
      subject.connections = 0;
      if (this.#isWanted(subject)) continue;
      this.#cancelDeadline(subject);
      this.#subjects.delete(key);
      this.#unsent.delete(subject);
    }
    for (const place of filters.length === 0 ? [] : this.#places.all()) {
      for (const subject of this.#subjectsOf(place)) subject.connections++;
    }
    // The coordinator may have reported the departure of those that this node still awaits.
    for (const [, subject] of wasRemoved ? this.#subjects : []) this.#cancelDeadline(subject);
    this.#stale = new Set(Array.from(this.#subjects, ([, subject]) => subject));
    this.#renewing = this.#stale.values();
    this.#roster.bell.ring();
  }

  /** Must be called after each look at the lease table. */
  resume(): void {
    this.#isPaused = this.#roster.heartbeat?.holders.includes(this.holders.at(-1) as string) !== true;
    this.#send();
  }

  stop(): void {
    this.#isPaused = true;
    this.#filters = [];
    this.#deadlines.stop();
  }

  entered(place: Place): void {
    for (const subject of this.#subjectsOf(place)) {
      if (!isPresent(subject)) this.#unsent.add(subject);
      subject.connections++;
      this.#cancelDeadline(subject);
    }
    this.#send();
  }

  /** Unless the step `isFinal`, the connection may return. */
  left(place: Place, isFinal: boolean): void {
    const now = this.#context.clock.now();
    for (const subject of this.#subjectsOf(place).reverse()) {
      if (!isFinal && subject.delayMs > 0) subject.awaitedUntil = now + subject.delayMs;
      if (--subject.connections > 0) continue;
      if (subject.awaitedUntil > now && this.#deadlines.size < WAITING_MAX) {
        this.#await(subject, subject.awaitedUntil);
      } else if (!this.#forgetIfUnknown(subject)) this.#unsent.add(subject);
    }
    this.#send();
  }

  /** A channel comes before its member. */
  #subjectsOf({ channel, userId }: Place): Subject[] {
    const isInternal = channel === INTERNAL_CHANNEL, text = isInternal ? userId as string : "";
    const all: EventFields[] = channel === undefined ? [] : [{ kind: KINDS.occupied, channel, text }];
    if (userId !== null && !isInternal) {
      all.push({
        kind: channel === undefined ? KINDS.online : KINDS.join,
        channel: channel ?? "",
        text: userId,
      });
    }
    return all.filter((arrival) => this.#isWanted(arrival)).map(({ kind, channel: name, text }) => {
      const key = `${kind}${text}\0${name}`;
      let subject = this.#subjects.get(key);
      if (subject !== undefined) return subject;
      const delayMs = isInternal ? 0 : this.#places.leaveDelayMs(channel);
      subject = {
        kind,
        channel: name,
        text,
        key,
        delayMs,
        connections: 0,
        awaitedUntil: 0,
        deadline: undefined,
        isRecorded: false,
        sending: 0,
      };
      this.#subjects.set(key, subject);
      return subject;
    });
  }

  #isWanted({ kind, channel }: EventFields): boolean {
    return this.#filters.some((wants) => wants(kind, channel) || wants(kind.toUpperCase(), channel));
  }

  /** A channel waits a moment longer than its members. */
  #await(subject: Subject, until: number): void {
    subject.deadline = this.#deadlines.add(subject, subject.kind === KINDS.occupied ? until + 1 : until);
  }

  #cancelDeadline(subject: Subject): void {
    if (subject.deadline !== undefined) this.#deadlines.cancel(subject.deadline);
    subject.deadline = undefined;
  }

  #expired(subject: Subject): void {
    subject.deadline = undefined;
    // The client may have returned to a node whose presence record an outage of the store is holding back.
    if (subject.isRecorded && !this.#roster.isCalm) {
      return this.#await(subject, this.#context.clock.now() + this.#roster.beatMs);
    }
    if (!this.#forgetIfUnknown(subject)) this.#unsent.add(subject);
    this.#send();
  }

  #send(): void {
    while (!this.#isPaused && this.#sending < SENDING_MAX) {
      const subject: Subject | undefined = this.#unsent.values().next().value ?? this.#renewing?.next().value;
      if (subject === undefined) break;
      this.#unsent.delete(subject);
      if (!this.#forgetIfUnknown(subject)) this.#write(subject, this.holders.at(-1) as string);
    }
    if (this.#isPaused || this.#stale.size > 0 || this.holders.length === 1) return;
    this.holders = this.holders.slice(-1);
  }

  /** Forgets a subject that has gone, unless the store may still have its presence record. Returns whether it did. */
  #forgetIfUnknown(subject: Subject): boolean {
    if (isPresent(subject) || subject.isRecorded || subject.sending > 0) return false;
    if (this.#subjects.get(subject.key) === subject) this.#subjects.delete(subject.key);
    this.#unsent.delete(subject);
    this.#stale.delete(subject);
    return true;
  }

  #write(subject: Subject, id: string): void {
    const arrives = isPresent(subject), holder = `${id}:${subject.delayMs}`;
    const event = encodeEvent(arrives ? subject : { ...subject, kind: subject.kind.toUpperCase() });
    const ended = (isDone: boolean): void => {
      this.#sending--;
      subject.sending--;
      if (!isDone) {
        this.#isPaused = true;
        if (this.#subjects.get(subject.key) === subject) this.#unsent.add(subject);
      } else if (id === this.holders.at(-1)) this.#stale.delete(subject);
      if (isDone && !arrives && subject.sending === 0) subject.isRecorded = false;
      this.#forgetIfUnknown(subject);
      this.#send();
    };
    this.#sending++;
    subject.sending++;
    subject.isRecorded ||= arrives;
    this.#context.store.write(homeOf(subject), { kind: "tell", holder, entries: [event] })
      .then(() => ended(true), () => ended(false));
  }
}

function isPresent({ connections, deadline }: Subject): boolean {
  return connections > 0 || deadline !== undefined;
}
