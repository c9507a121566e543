/**
 * The recent events and sessions of one namespace, on all servers.
 *
 * Events travel over the links as always. Each server also appends its own to a log, which all servers follow and keep in
 * memory. Servers deliver events in different orders, so a client's `Cursor` has two parts: a position in the log, up to
 * which it has everything, and for each server the last event that it has beyond that.
 */
import { hex } from "../../lib/bytes.ts";
import { sleep } from "../../lib/clock.ts";
import { decodeCbor } from "../../lib/codec/cbor.ts";
import { Deque } from "../../lib/collections/deque.ts";
import type { CompactedError } from "../../lib/compacted.ts";
import { hasCode, reasonOf } from "../../lib/errors.ts";
import { countOf, ZERO_OFFSET } from "../../lib/offset.ts";
import type { Log, LogEntry, LogOptions } from "../../store/log/contract.ts";
import type { Cursor, Stamp } from "./cursor.ts";
import { bytesOf, type Entry, type Item, JournalWriter } from "./journal_writer.ts";
import type { AdapterCluster } from "./local_servers.ts";
import { Opening } from "./opening.ts";
import { decodeValue, encodeValue } from "./values.ts";

/** The size of the log, and of its copy in memory. Events that are not in the log yet may take as much again. */
export const JOURNAL_BYTES_MAX = 33_554_432;
/** An event that is in the log and has not come over the link by then is delivered from the log, in ms. */
const LINK_MS = 1_000;
const POLL_MS = 5;
const RETRY_MS = 1_000;
const WARNING_PAUSE_MS = 60_000;

export interface KeptEvent<Target> extends Stamp {
  readonly to: Target;
  /** The name and the arguments. */
  data(): unknown[];
}

interface Ahead<Target> extends KeptEvent<Target> {
  readonly bytes: number;
  readonly at: number;
}

interface Logged<Target> {
  readonly offset: string;
  readonly at: number;
  readonly bytes: number;
  readonly events: readonly KeptEvent<Target>[];
  readonly sessions: readonly Item[];
}

export class Journal<Target extends { readonly flags: { readonly local?: boolean } }> {
  readonly server: string;
  readonly writer: JournalWriter;
  /** All events up to here were delivered. Undefined until this server has read the log once. */
  position: string | undefined;
  readonly #node: AdapterCluster["node"];
  readonly #log: Log;
  readonly #options: LogOptions & { readonly ttlMs: number };
  readonly #keepMs: number;
  readonly #deliver: (event: KeptEvent<Target>) => void;
  readonly #opened: (start: Cursor | undefined) => void;
  readonly #logged = new Deque<Logged<Target>>();
  readonly #sessions = new Map<string, Item>();
  /** For each server: the events that were delivered here and have not been read from the log. */
  readonly #ahead = new Map<string, Deque<Ahead<Target>>>();
  /** For each server: the highest sequence that was delivered here, the highest in the log, and when either has changed. */
  readonly #known = new Map<string, { delivered: number; logged: number; at: number }>();
  #loggedBytes = 0;
  #aheadBytes = 0;
  /** A client at an earlier position may have missed something that is not kept here. */
  #floor = "";
  #sequence = 0;
  #warnedAt = -Infinity;
  #following: AbortController | undefined;
  #opening: Opening | undefined;

  /**
   * `deliver` is called for events that only the log has brought. `opened` is called when the `Opening` ends, with its
   * start if that was found.
   */
  constructor(
    { log, node }: Required<Pick<AdapterCluster, "log" | "node">>,
    namespace: string,
    keepMs: number,
    deliver: (event: KeptEvent<Target>) => void,
    opened: (start: Cursor | undefined) => void,
  ) {
    this.server = hex(node.random.bytes(6));
    this.#node = node;
    this.#log = log(`socket.io/${encodeURIComponent(namespace.toWellFormed()).slice(0, 500)}`);
    this.#options = { ttlMs: 2 * keepMs, retain: { ageMs: keepMs, bytes: JOURNAL_BYTES_MAX } };
    this.#keepMs = keepMs;
    this.#deliver = deliver;
    this.#opened = opened;
    this.writer = new JournalWriter(
      this.#log,
      this.#options,
      this.server,
      node.clock,
      (thrown) => this.warn(thrown),
    );
  }

  get isOpening(): boolean {
    return this.#opening !== undefined;
  }

  open(): void {
    if (this.#following !== undefined) return;
    this.#opening = new Opening(this.#node.clock.now());
    void this.#follow((this.#following = new AbortController()).signal);
  }

  close(): void {
    this.#following?.abort();
    this.#following = this.position = undefined;
    this.#endOpening();
  }

  /** Keeps an event of this server. Throws if it cannot be encoded. */
  emitted(to: Target, data: readonly unknown[]): Stamp & { readonly bytes: number } {
    const value = encodeValue(data), item: Item = [++this.#sequence, JSON.stringify(to), value];
    const stamp = { server: this.server, sequence: this.#sequence, bytes: bytesOf(item) };
    this.writer.add(item);
    this.arrived(stamp, to, () => decodeValue(value) as unknown[]);
    return stamp;
  }

  /** Must be called for each event before it is delivered. Returns false if it has been delivered already. */
  arrived(stamp: Stamp & { readonly bytes: number }, to: Target, data: () => unknown[]): boolean {
    const { server, sequence, bytes } = stamp, known = this.#knownOf(server);
    if (sequence <= known.delivered) return false;
    known.delivered = sequence;
    this.#opening?.delivered(stamp);
    if (sequence <= known.logged) return true;
    const queue = this.#ahead.get(server) ?? new Deque();
    this.#ahead.set(server, queue);
    queue.pushBack({ server, sequence, bytes, to, data, at: known.at });
    this.#aheadBytes += bytes;
    if (this.#aheadBytes > JOURNAL_BYTES_MAX) {
      this.lost();
      // The last event of each server stays, because cursors name it.
      for (const [server, queue] of this.#ahead) this.#dropAhead(server, () => queue.size > 1);
    }
    return true;
  }

  /** Must be called when an event was delivered that is not kept. */
  lost(): void {
    this.#endOpening();
    this.#raiseFloor(`${this.position ?? ""}~`);
  }

  /** Where a client stands that has got all that was delivered here. */
  cursor(): Cursor | undefined {
    if (this.position === undefined) return this.#opening?.cursor();
    const beyond = new Map<string, number>();
    for (const server of this.#ahead.keys()) beyond.set(server, this.deliveredOf(server));
    return { position: this.position, beyond };
  }

  deliveredOf(server: string): number {
    return this.#known.get(server)?.delivered ?? 0;
  }

  session(pid: string): unknown {
    const item = this.#sessions.get(pid);
    return item && decodeValue(item[2]);
  }

  /** Returns what was delivered here and not before `cursor`, or undefined if some of that is not kept. */
  after({ position, beyond }: Cursor): KeptEvent<Target>[] | undefined {
    if (this.position === undefined || position < this.#floor || position > this.position) return undefined;
    const events: KeptEvent<Target>[] = [];
    const add = (event: KeptEvent<Target>): unknown =>
      event.sequence > (beyond.get(event.server) ?? 0) && events.push(event);
    for (const entry of this.#logged) if (entry.offset > position) entry.events.forEach(add);
    for (const queue of this.#ahead.values()) for (const event of queue) add(event);
    return events;
  }

  /** Resolves with whether this server has read, within `timeoutMs`, all that the log has now. */
  async catchUp(timeoutMs: number): Promise<boolean> {
    const { clock } = this.#node, deadline = clock.now() + timeoutMs;
    let tail: string | undefined, isAsking = false;
    for (
      let pauseMs = 1;
      clock.now() < deadline && this.#following !== undefined;
      pauseMs = Math.min(2 * pauseMs, 100)
    ) {
      if (tail !== undefined && this.position !== undefined && this.position >= tail) return true;
      if (tail === undefined && !isAsking) {
        isAsking = true;
        void this.#log.info().then((info) => tail = info?.lastOffset, () => {}).then(() => isAsking = false);
      }
      await sleep(clock, pauseMs);
    }
    return false;
  }

  warn(thrown: unknown): void {
    const { clock, logger } = this.#node;
    if (hasCode(thrown, "not-running") || clock.now() - this.#warnedAt < WARNING_PAUSE_MS) return;
    this.#warnedAt = clock.now();
    logger.warn("some Socket.IO clients cannot recover their state", {
      log: this.#log.name,
      reason: reasonOf(thrown),
    });
  }

  /** Forgets what is too old. Must be called regularly. */
  trim(): void {
    const oldest = this.#node.clock.now() - this.#keepMs;
    this.#trimLogged(oldest);
    if ((this.#opening?.at ?? Infinity) < oldest) this.#endOpening();
    // These are left when a server has died between sending an event and storing it.
    for (const server of this.#ahead.keys()) this.#dropAhead(server, ({ at }) => at < oldest);
    for (const [server, { at }] of this.#known) {
      if (at < oldest && !this.#ahead.has(server)) this.#known.delete(server);
    }
  }

  async #follow(signal: AbortSignal): Promise<void> {
    const { clock } = this.#node;
    /** Where the log goes on after a gap. Clients from before it cannot recover. */
    let afterGap: string | undefined;
    for (let pauseMs = POLL_MS; !signal.aborted; pauseMs = Math.min(2 * pauseMs, RETRY_MS)) {
      try {
        await this.#log.create(this.#options);
        const { firstOffset = "", lastOffset = "" } = await this.#log.info() ?? {};
        const from = this.position ?? "", isKept = firstOffset <= from && from <= lastOffset;
        if (signal.aborted) return;
        const after = isKept ? from : afterGap ?? firstOffset;
        afterGap = undefined;
        if (!isKept) this.#restart(after, lastOffset);
        for await (const entry of this.#log.read({ after, signal })) {
          await this.#read(entry, !isKept && entry.offset <= lastOffset);
          if (!signal.aborted && (isKept || entry.offset >= lastOffset)) this.#reach(entry.offset);
        }
      } catch (thrown) {
        if (hasCode(thrown, "unavailable") || hasCode(thrown, "unsupported")) this.#endOpening();
        if (hasCode(thrown, "compacted")) {
          const { firstOffset } = thrown as CompactedError;
          this.position = undefined;
          afterGap = firstOffset === ZERO_OFFSET ? undefined : firstOffset;
        } else if (!signal.aborted && !hasCode(thrown, "not-found")) this.warn(thrown);
      }
      await new Promise<void>((resolve) => clock.timer(pauseMs, resolve).unref?.());
    }
  }

  #restart(firstOffset: string, lastOffset: string): void {
    this.#trimLogged(Infinity);
    for (const known of this.#known.values()) known.logged = 0;
    this.#floor = firstOffset;
    this.position = undefined;
    this.#opening?.readsFrom(firstOffset);
    if (countOf(firstOffset) === countOf(lastOffset)) this.#reach(firstOffset);
  }

  #reach(position: string): void {
    this.position = position;
    this.#endOpening(this.#opening?.start);
  }

  #endOpening(start?: Cursor): void {
    if (this.#opening === undefined) return;
    this.#opening = undefined;
    this.#opened(start);
  }

  /** `isOld` is true for an entry from before this server followed the log. Its events are only kept. */
  async #read({ offset, data, time }: LogEntry, isOld: boolean): Promise<void> {
    const { clock } = this.#node, [server, isAfterLoss, items] = decodeCbor(data as Uint8Array) as Entry;
    const known = this.#knownOf(server);
    const events = items.filter(([sequence]) => sequence > known.logged).map(([sequence, to, value]) => (
      { server, sequence, to: JSON.parse(to) as Target, data: () => decodeValue(value) as unknown[] }
    ));
    this.#opening?.read(offset, events);
    const due = isOld ? [] : events.filter(({ to }) => to.flags.local !== true);
    const deadline = clock.now() + Math.min(time + LINK_MS - clock.wallTime(), LINK_MS);
    while ((due.at(-1)?.sequence ?? 0) > known.delivered && clock.now() < deadline) {
      await sleep(clock, POLL_MS);
    }
    for (const event of due) {
      if (this.arrived({ ...event, bytes: 0 }, event.to, event.data)) this.#deliver(event);
    }
    known.logged = events.at(-1)?.sequence ?? known.logged;
    this.#dropAhead(server, ({ sequence }) => sequence <= known.logged);
    const sessions = items.filter(([sequence]) => sequence === 0),
      bytes = items.reduce((sum, item) => sum + bytesOf(item), 0);
    for (const item of sessions) this.#sessions.set(item[1], item);
    this.#logged.pushBack({ offset, at: clock.now(), bytes, events, sessions });
    this.#loggedBytes += bytes;
    this.#trimLogged(-Infinity);
    if (isAfterLoss) this.#raiseFloor(offset);
    // The events have left `#ahead`, so no cursor may be made with the old position.
    if (!isOld && this.position !== undefined) this.position = offset;
  }

  #knownOf(server: string): { delivered: number; logged: number; at: number } {
    const known = this.#known.get(server) ?? { delivered: 0, logged: 0, at: 0 };
    known.at = this.#node.clock.now();
    this.#known.set(server, known);
    return known;
  }

  #dropAhead(server: string, isDone: (event: Ahead<Target>) => boolean): void {
    const queue = this.#ahead.get(server);
    for (let first = queue?.front(); first !== undefined && isDone(first); first = queue?.front()) {
      this.#aheadBytes -= first.bytes;
      queue?.popFront();
    }
    if (queue?.size === 0) this.#ahead.delete(server);
  }

  #trimLogged(oldest: number): void {
    for (let first = this.#logged.front(); first !== undefined; first = this.#logged.front()) {
      if (first.at >= oldest && this.#loggedBytes <= JOURNAL_BYTES_MAX) return;
      this.#logged.popFront();
      this.#loggedBytes -= first.bytes;
      if (first.events.length > 0) this.#raiseFloor(first.offset);
      for (const item of first.sessions) {
        if (this.#sessions.get(item[1]) === item) this.#sessions.delete(item[1]);
      }
    }
  }

  #raiseFloor(floor: string): void {
    if (floor > this.#floor) this.#floor = floor;
  }
}
