/**
 * Keeps this node's heartbeat in the lease table, removes the heartbeats of silent nodes, and takes and gives back
 * leases. Silence is measured by this node's own clock, and only while the store answers it. So an outage of the store
 * removes nobody.
 */
import type { Timer } from "../../lib/clock.ts";
import { reasonOf } from "../../lib/errors.ts";
import type { Unsubscribe } from "../../lib/events.ts";
import { LEASE_TABLE, type NoteChange, QUIETLY } from "../log/backlogs.ts";
import { Bell } from "../../lib/bell.ts";
import { type Context, randomId } from "./context.ts";
import { type Heartbeat, LEASE, NODE, Notes, VANISHED } from "./notes.ts";

const BEAT_MS_MAX = 1_000;
const BEATS_PER_TIMEOUT = 5;
/** After so many beats without an answer, the store was out of service for this node. */
const OUTAGE_BEATS = 2.5;
const PAUSE_MS_MIN = 10;
/** How long this node remembers when it has last heard of a holder, in ms. */
const REMEMBER_MS = 60_000;

/** The node, as the roster sees it. */
export interface Member {
  /** Undefined while the node needs no heartbeat. */
  heartbeat(): Omit<Heartbeat, "beat"> | undefined;
  /** The names of the leases that the node wants to have or keep. */
  leases(): readonly string[];
  /** The changes of further notes, such as those that belong to its leases. */
  changes(): readonly NoteChange[];
  hasJoined(): boolean;
  /** Called after each look at the lease table, and when `isConfirmed` has ended. */
  changed(): void;
  /** The other nodes have given this one up, and have begun to withdraw its presence records. */
  removed(): void;
}

export class Roster {
  notes: Notes = new Notes();
  /** Whether `notes` are from a time at which this node knew its peers. */
  isKnown = false;
  /** Since when the store has answered this node without a break, by `Clock.now()`. */
  steadySince = 0;
  readonly beatMs: number;
  readonly timeoutMs: number;
  readonly bell: Bell;
  readonly #context: Context;
  readonly #member: Member;
  readonly #stopping: Bell;
  /** Names one session of this node. An id that was removed from the lease table never returns. */
  #id = "";
  #beat = 0;
  #isPosting = false;
  #hasStopped = false;
  #lookedAt = -Infinity;
  #resumedAt = -Infinity;
  #confirmedAt = -Infinity;
  #lapse: Timer | undefined;
  #unwatch: Unsubscribe | undefined;
  /** When each heartbeat was last seen to change: by the id of its session, and by its holders. */
  readonly #heardAt = new Map<string, number>();

  /** A node that is silent for `timeoutMs` loses its heartbeat. */
  constructor(context: Context, member: Member, timeoutMs: number) {
    this.#context = context;
    this.#member = member;
    this.timeoutMs = timeoutMs;
    this.beatMs = Math.min(timeoutMs / BEATS_PER_TIMEOUT, BEAT_MS_MAX);
    this.bell = new Bell(context.clock);
    this.#stopping = new Bell(context.clock);
  }

  start(): void {
    this.#unwatch = this.#context.store.watch(LEASE_TABLE, this.bell.ring);
    void this.#run();
  }

  stop(): void {
    this.#hasStopped = true;
    this.#lapse?.cancel();
    this.#unwatch?.();
    this.#stopping.ring();
    this.bell.ring();
  }

  get id(): string {
    return this.#id;
  }

  get isPosting(): boolean {
    return this.#isPosting;
  }

  /** Whether no other node can have removed this node's heartbeat yet. */
  get isConfirmed(): boolean {
    return this.#context.clock.now() < this.#confirmedAt + this.timeoutMs;
  }

  /** Whether the other nodes have had the time to catch up on the writes that an outage has held back. */
  get isCalm(): boolean {
    const now = this.#context.clock.now(), outageMs = OUTAGE_BEATS * this.beatMs;
    return now < this.#lookedAt + outageMs && now >= this.#resumedAt + outageMs;
  }

  /** This node's heartbeat, as it is in the lease table. */
  get heartbeat(): Heartbeat | undefined {
    return this.notes.heartbeats.get(this.#id);
  }

  holds(lease: string): boolean {
    return this.isConfirmed && this.notes.get(LEASE + lease) === this.#id;
  }

  /** When this node has last seen a sign of life of a holder, by `Clock.now()`. */
  heardOf(holder: string): number | undefined {
    return this.#heardAt.get(holder);
  }

  async #run(): Promise<void> {
    const { logger } = this.#context;
    while (!this.#hasStopped) {
      let pauseMs = this.beatMs, leastMs = PAUSE_MS_MIN;
      try {
        if (!this.#isPosting) await this.#glance();
        if (this.#isPosting && await this.#post()) pauseMs = PAUSE_MS_MIN;
        if (!this.#isPosting) pauseMs = Infinity;
      } catch (thrown) {
        logger.debug("cannot reach the lease table", { reason: reasonOf(thrown) });
        leastMs = this.beatMs / 4;
      }
      await this.#stopping.wait(leastMs);
      await this.bell.wait(Math.max(pauseMs - leastMs, 0));
    }
  }

  async #glance(): Promise<void> {
    const hadJoined = this.#member.hasJoined();
    this.notes = new Notes(await this.#context.views.leaseTable(false));
    if (this.#hasStopped) return;
    this.isKnown ||= hadJoined;
    this.#member.changed();
    if (this.#member.heartbeat() === undefined) return;
    this.#isPosting = true;
    this.#id = randomId(this.#context);
  }

  /** Resolves with whether there is more to do at once. */
  async #post(): Promise<boolean> {
    const { store, views, clock } = this.#context, sentAt = clock.now(), key = NODE + this.#id;
    const own = this.#member.heartbeat(),
      heartbeat = own === undefined ? "" : JSON.stringify({ ...own, beat: ++this.#beat });
    const notes = [this.notes.change(key, heartbeat), ...this.#plan()],
      hadHeartbeat = this.heartbeat !== undefined;
    const hadJoined = this.#member.hasJoined();
    await store.write(notes.some(({ value }) => value === "") ? LEASE_TABLE : QUIETLY, {
      kind: "post",
      notes,
    });
    const found = new Notes(await views.leaseTable(true));
    if (this.#hasStopped) return false;
    this.isKnown ||= hadJoined;
    this.#take(found);
    const isDone = found.get(key) === heartbeat;
    if (isDone) this.#confirm(heartbeat === "" ? -Infinity : sentAt);
    else if (hadHeartbeat && this.heartbeat === undefined) {
      this.#id = randomId(this.#context);
      this.#confirm(-Infinity);
      this.#member.removed();
    }
    this.#isPosting = !isDone || heartbeat !== "";
    this.#member.changed();
    if (!this.#isPosting && this.#member.heartbeat() !== undefined) this.bell.ring();
    return !isDone || this.#plan().length > 0;
  }

  #take(found: Notes): void {
    const now = this.#context.clock.now();
    if (now - this.#lookedAt > OUTAGE_BEATS * this.beatMs) {
      if (this.heartbeat !== undefined) this.#resumedAt = now;
      this.steadySince = now;
    }
    for (const [id, at] of this.#heardAt) {
      if (now - at > REMEMBER_MS && !found.heartbeats.has(id)) this.#heardAt.delete(id);
    }
    for (const [id, { beat, holders }] of found.heartbeats) {
      if (this.#heardAt.has(id) && this.notes.heartbeats.get(id)?.beat === beat) continue;
      for (const each of [id, ...holders]) this.#heardAt.set(each, now);
    }
    this.notes = found;
    this.#lookedAt = now;
  }

  #confirm(time: number): void {
    const { clock } = this.#context, leftMs = time + this.timeoutMs - clock.now();
    this.#confirmedAt = time;
    this.#lapse?.cancel();
    if (leftMs > 0) this.#lapse = clock.timer(Math.ceil(leftMs) + 1, () => this.#member.changed());
  }

  /** Returns the changes that the latest look calls for, besides this node's heartbeat. */
  #plan(): NoteChange[] {
    const { notes } = this, id = this.#id;
    if (this.heartbeat === undefined) return [];
    const isNeeded = notes.consumers.size > 0 ||
      notes.heartbeats.entries().some(([other, { stays }]) => stays && other !== id);
    if (!isNeeded && this.#member.heartbeat() === undefined) {
      return notes.keys.filter((key) => key !== NODE + id).map((key) => notes.change(key, ""));
    }
    const isSilent = (other: string): boolean =>
      this.#lookedAt - Math.max(this.#heardAt.get(other) ?? Infinity, this.steadySince) > this.timeoutMs;
    const silent = [...notes.heartbeats.keys()].filter((other) => other !== id && isSilent(other));
    const wanted = this.#member.leases();
    return [
      ...this.#member.changes(),
      ...silent.map((other) => notes.change(NODE + other, "")),
      ...(notes.exposed.length === 0 ? [] : silent).map((other) => notes.change(VANISHED + other, "1")),
      ...notes.keys.filter((key) => key.startsWith(LEASE) && notes.get(key) === id)
        .filter((key) => !wanted.includes(key.slice(LEASE.length))).map((key) => notes.change(key, "")),
      ...wanted.filter((name) => notes.tenantOf(name) === undefined).map((name) =>
        notes.change(LEASE + name, id)
      ),
    ];
  }
}
