import { personOf, type PresenceEvent } from "../../../protocol/values.ts";
import type { ByteBudget } from "../../../lib/byte_budget.ts";
import type { Clock } from "../../../lib/clock.ts";
import { type Deadline, Deadlines } from "../../../lib/load/deadlines.ts";
import type { Unsubscribe } from "../../../lib/events.ts";
import { NONE } from "../../../lib/collections/id_index.ts";
import { NameMap } from "../../../lib/collections/name_map.ts";
import { openAccount } from "../../../lib/load/ledger.ts";
import type { Claims } from "../../../peers/replica/claims.ts";
import type { Owner, WinnerChange } from "../../../peers/replica/table.ts";
import { Attendance } from "./attendance.ts";
import type { Member } from "../contract.ts";
import { GracePeriods } from "./grace_periods.ts";
import { decodeMember, encodeMember } from "../stored_member.ts";
import type { StoredMember } from "../../../protocol/members.ts";
import { type Subscription, subscriptionWeight } from "../subscriptions.ts";

/**
 * A member's key in the `claims` table is `channel + SEPARATOR + connectionId`. No connectionId contains this
 * character.
 */
const SEPARATOR = "\0";
/**
 * Written to a member's entry just before the entry is deleted, if the member left on purpose or was removed.
 * Tells the other nodes not to wait for the member to reconnect.
 */
const LEFT = "left";
/** How long a watch without listeners is kept for each member of its channel, and at most, in ms. */
const UNWATCHED_MS_PER_MEMBER = 10;
const UNWATCHED_MS_MAX = 10_000;

type PresenceListener = (event: PresenceEvent, member: StoredMember) => void;

interface Watch {
  readonly attendance: Attendance;
  /** For each listener, whether it hears of connections instead of people. */
  readonly listeners: Map<PresenceListener, boolean>;
  /** The watch's latest entry in `Presence.#unwatched`. */
  end?: Deadline<string>;
}

/**
 * The members of all channels that have `presence` enabled. Each node writes one entry (a "claim") to the
 * replicated table `claims` for each of its own members.
 */
export class Presence {
  readonly #claims: Claims;
  readonly #clock: Clock;
  readonly #isOld: (member: StoredMember, channel: string) => boolean;
  readonly #leaveDelayMsOf: (channel: string) => number;
  readonly #gracePeriods: GracePeriods;
  /** The time at which each failed node went silent, in `Clock.now()` milliseconds. */
  readonly #lostAt = new WeakMap<Owner, number>();
  /** The members' keys in the `claims` table, by channel. */
  readonly #members = new NameMap<Ids>();
  /** The channels that this process watches for `join` and `leave` events. */
  readonly #watches = new NameMap<Watch>();
  /**
   * Ends a watch that has had no listener for a while. Starting a watch reads all members, so a client could
   * otherwise keep the node busy by subscribing and unsubscribing again and again.
   */
  readonly #unwatched: Deadlines<string>;
  /** The people for whom this node has emitted `leave` while starting. Undefined once the node has joined. */
  #earlyLeaves: Set<string> | undefined = new Set();
  /**
   * A counter that gives each write to `claims` a new handle. The handle acts as a version number: the table
   * reports an update only if the handle differs.
   */
  #lastHandle = 0;

  /** A member for which `isOld` returns true counts as having joined before this node could know. */
  constructor(
    claims: Claims,
    clock: Clock,
    isOld: (member: StoredMember, channel: string) => boolean,
    leaveDelayMsOf: (channel: string) => number,
    departed: ByteBudget = openAccount("departed"),
  ) {
    this.#claims = claims;
    this.#clock = clock;
    this.#isOld = isOld;
    this.#leaveDelayMsOf = leaveDelayMsOf;
    this.#gracePeriods = new GracePeriods(clock, departed, (channel, member) => {
      this.#watches.get(channel)?.attendance.leaveIfGone(member);
    });
    this.#unwatched = new Deadlines(clock, (channel) => void this.#watches.delete(channel));
    claims.onChange((change) => this.#changed(change));
  }

  /** The total weight of this node's own members that are in their grace period: see `subscriptionWeight()`. */
  get disconnectedWeight(): number {
    return this.#gracePeriods.weight;
  }

  /** Announces one of this node's connections as a member, or updates the member's `info`. */
  put(channel: string, subscription: Subscription): void {
    this.#claims.put(
      memberId(channel, subscription.connectionId),
      ++this.#lastHandle,
      encodeMember(subscription),
    );
  }

  /**
   * Removes a local connection from the channel's members. If `isFinal` is set, all nodes skip the grace
   * period (`leaveDelayMs`) that normally delays the `leave` event.
   */
  remove(channel: string, { connectionId }: Subscription, isFinal: boolean): void {
    const id = memberId(channel, connectionId);
    if (isFinal) this.#claims.put(id, ++this.#lastHandle, LEFT);
    this.#claims.remove(id);
  }

  /**
   * Returns the members of a channel, including disconnected members whose grace period (`leaveDelayMs`) is
   * still running. No `join` event fires when such a member reconnects, so if the list omitted the member,
   * the caller would never learn of it.
   */
  members(channel: string): StoredMember[] {
    const connected = this.connected(channel);
    return this.#gracePeriods.awaited(channel, connected).concat(connected);
  }

  /** Returns the number of a channel's connections and grace periods, which is the cost of `members()`. */
  countOf(channel: string): number {
    const ids = this.#members.get(channel) ?? [];
    return (ids instanceof Set ? ids.size : ids.length) + this.#gracePeriods.countOf(channel);
  }

  /** Returns the cost of `watch()`, in the unit of `countOf()`. Only a channel's first listener has a cost. */
  watchCostOf(channel: string): number {
    return this.#watches.has(channel) ? 0 : this.countOf(channel);
  }

  memberOf(channel: string, connectionId: string): StoredMember | undefined {
    return this.#members.has(channel) ? this.#member(memberId(channel, connectionId)) : undefined;
  }

  connected(channel: string): StoredMember[] {
    const attendance = this.#watches.get(channel)?.attendance;
    const members: StoredMember[] = [];
    for (const id of this.#members.get(channel) ?? []) {
      // `memberOf()` supplies a member that has moved, while its old node's `LEFT` entry hides the new entry.
      const member = this.#member(id) ?? attendance?.memberOf(connectionIdIn(id));
      if (member !== undefined) members.push(member);
    }
    return members;
  }

  /**
   * Calls `listener` when a member joins or leaves the channel. `listener` runs in the middle of the update,
   * so it must not call application code synchronously. With `isPerConnection`, each connection counts, and has no grace period.
   */
  watch(channel: string, listener: PresenceListener, isPerConnection = false): Unsubscribe {
    let watch = this.#watches.get(channel);
    if (watch === undefined) {
      const listeners = new Map<PresenceListener, boolean>();
      const awaited = (member: StoredMember): StoredMember | undefined =>
        this.#gracePeriods.lostBy(channel, member);
      const attendance = new Attendance(this.connected(channel), awaited, (event, member, isOfConnection) => {
        if (event === "leave" && !isOfConnection) this.#earlyLeaves?.add(personIn(channel, member));
        for (const [each, wantsConnections] of listeners) {
          if (wantsConnections === isOfConnection) this.#claims.guard(event, () => each(event, member));
        }
      });
      this.#watches.set(channel, watch = { attendance, listeners });
    }
    if (watch.end !== undefined) this.#unwatched.cancel(watch.end);
    const { listeners } = watch;
    listeners.set(listener, isPerConnection);
    return () => {
      if (!listeners.delete(listener) || listeners.size > 0 || !this.#watches.has(channel)) return;
      const keepMs = Math.min(this.countOf(channel) * UNWATCHED_MS_PER_MEMBER, UNWATCHED_MS_MAX);
      watch.end = this.#unwatched.add(channel, this.#clock.now() + keepMs);
    };
  }

  /** Yields the grace periods of a channel, for `adopt()` on a node that has just begun to care about it. */
  *gracePeriodsOf(channel: string): Iterable<string> {
    for (const [member, until] of this.#gracePeriods.of(channel)) {
      yield JSON.stringify([
        member.connectionId,
        member.nodeId,
        encodeMember(member),
        until - this.#clock.now(),
      ]);
    }
  }

  adopt(channel: string, gracePeriod: string): void {
    const [connectionId, nodeId, value, leftMs] = JSON.parse(gracePeriod) as [string, string, string, number];
    const member = decodeMember(connectionId, nodeId, value);
    this.#gracePeriods.start({ channel, member, weight: 0 }, this.#clock.now() + leftMs);
  }

  /** Must be called when this node no longer hears of a channel, which has no listeners then. */
  forget(channel: string): void {
    const end = this.#watches.get(channel)?.end;
    if (end !== undefined) this.#unwatched.cancel(end);
    this.#watches.delete(channel);
    for (const [member] of this.#gracePeriods.of(channel)) this.#gracePeriods.cancel(channel, member);
  }

  /** Must be called once this node has joined the cluster. */
  joined(): void {
    this.#earlyLeaves = undefined;
  }

  /** Must be called when a node has timed out or crashed, after `silentMs` of silence. */
  nodeLost(owner: Owner, silentMs: number): void {
    this.#lostAt.set(owner, this.#clock.now() - silentMs);
  }

  /** Stops calling the current listeners. Idempotent. */
  stop(): void {
    this.#gracePeriods.stop();
    this.#unwatched.stop();
    this.#watches.clear();
  }

  #changed(change: WinnerChange): void {
    const { id } = change;
    const { table } = this.#claims;
    const slot = table.winner(id);
    const isMember = slot !== NONE && table.valueAt(slot) !== LEFT;
    // A `LEFT` entry does not count while another node also lists the member: the member has only moved to
    // that node. The `LEFT` entry will be deleted shortly.
    if (slot !== NONE && !isMember && table.ownersOf(id).length > 1) return;
    const channel = channelIn(id);
    const members = this.#members.get(channel);
    const changed = isMember ? withId(members, id) : withoutId(members, id);
    if (changed === undefined) this.#members.delete(channel);
    else if (changed !== members) this.#members.set(channel, changed);
    this.#startGracePeriod(channel, change);
    this.#updateAttendance(channel, id);
    // A new connection cancels the grace period of its person. This must follow `#updateAttendance()`, which
    // would otherwise report the reconnect as a `join`.
    if (change.previous !== undefined || this.#gracePeriods.countOf(channel) === 0) return;
    const member = this.#member(id);
    if (member !== undefined) this.#gracePeriods.cancel(channel, member);
  }

  #updateAttendance(channel: string, id: string): void {
    const attendance = this.#watches.get(channel)?.attendance;
    if (attendance === undefined) return;
    const member = this.#member(id);
    if (member === undefined) return attendance.absent(connectionIdIn(id));
    // A starting node may emit `leave` before it knows all connections of a user. A `join` must correct that.
    const hasLeft = this.#earlyLeaves?.has(personIn(channel, member)) === true;
    attendance.present(member, hasLeft || !this.#isOld(member, channel));
  }

  /**
   * Starts a grace period if the previous claim on `id` is gone. Another claim may remain, but that claim may
   * belong to a crashed node.
   */
  #startGracePeriod(channel: string, { id, previous }: WinnerChange): void {
    if (previous === undefined || previous.value === LEFT) return;
    if (this.#claims.table.claim(previous.owner, id) !== NONE) return;
    const member = decodeMember(connectionIdIn(id), previous.owner.nodeId, previous.value);
    const current = this.#member(id);
    // After a pause or a partition, a peer's new session may repeat a claim before the old claim is swept. The
    // member is still connected, so it needs no grace period.
    if (current?.nodeId === member.nodeId && personOf(current) === personOf(member)) return;
    const lostAt = this.#lostAt.get(previous.owner) ?? this.#clock.now();
    const weight = previous.owner === this.#claims.self ? subscriptionWeight(member) : 0;
    this.#gracePeriods.start({ channel, member, weight }, lostAt + this.#leaveDelayMsOf(channel));
  }

  /** Also returns a lost node's member until `#changed()` has started the member's grace period. */
  #member(id: string): StoredMember | undefined {
    const { table } = this.#claims;
    const slot = table.reportedWinner(id);
    if (slot === NONE || table.valueAt(slot) === LEFT) return undefined;
    return decodeMember(connectionIdIn(id), table.ownerAt(slot).nodeId, table.valueAt(slot));
  }
}

function personIn(channel: string, member: Member): string {
  return JSON.stringify([channel, personOf(member)]);
}

/**
 * The ids of a channel's members. Small channels use an array, because a Set takes several times as much
 * memory.
 */
type Ids = readonly string[] | Set<string>;

const ARRAY_LENGTH_MAX = 8;

function withId(ids: Ids = [], id: string): Ids {
  if (ids instanceof Set) return ids.add(id);
  if (ids.includes(id)) return ids;
  // Uses `concat()`, because `push()` would allocate spare capacity.
  return ids.length < ARRAY_LENGTH_MAX ? ids.concat(id) : new Set(ids).add(id);
}

/** Returns `ids` without `id`, or undefined if no id remains. A Set is modified in place. */
function withoutId(ids: Ids = [], id: string): Ids | undefined {
  if (!(ids instanceof Set)) {
    const others = ids.filter((each) => each !== id);
    return others.length === 0 ? undefined : others;
  }
  ids.delete(id);
  return ids.size === 0 ? undefined : ids;
}

/** Returns a member's key in the `claims` table. */
export function memberId(channel: string, connectionId: string): string {
  return channel + SEPARATOR + connectionId;
}

export function channelIn(id: string): string {
  return id.slice(0, id.lastIndexOf(SEPARATOR));
}

function connectionIdIn(id: string): string {
  return id.slice(id.lastIndexOf(SEPARATOR) + 1);
}
