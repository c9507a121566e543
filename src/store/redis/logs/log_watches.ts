/**
 * Tells the watchers of logs about their changes. The script announces writes. Nobody announces that a deadline has
 * passed, so each announcement says when the next one is due, and the log's watch then looks at it.
 */
import type { Clock, Timer } from "../../../lib/clock.ts";
import type { Unsubscribe } from "../../../lib/events.ts";
import type { Query, Slice } from "../../log/store.ts";
import { bucketOf, bucketPrefix, channelOf } from "../calls/keys.ts";
import { decodeNotice } from "./notice.ts";
import type { DueSlice } from "./steps.ts";
import type { Subscriptions } from "../calls/subscriptions.ts";
import { sizeOf, Tail } from "./tail.ts";

/** How long to wait after a look at the log has failed, in milliseconds. */
const LOOK_AGAIN_MS = 500;
/**
 * A log may change before its channel is subscribed, so the watch then looks at it. A new watcher often reads the log
 * anyway. That read serves as the look if it begins within this many milliseconds, and need not wait behind one.
 */
const FIRST_LOOK_MS = 50;
/** The tails that their feeds have not read at once are dropped when they have got this many bytes, and this often, in ms. */
const TAILS_BYTES_MAX = 8 * 1_048_576;
const TAILS_MS = 1_000;

export interface LogWatchesOptions {
  readonly clusterName: string;
  readonly database: number;
  readonly clock: Clock;
  readonly subscriptions: Subscriptions;
  /** Reads no entries. */
  look(name: string): Promise<DueSlice>;
}

class Watch extends Tail {
  readonly name: string;
  readonly bucket: number;
  readonly listeners = new Set<() => void>();
  timer: Timer | undefined;
  dueAt = Infinity;
  /** Undefined until the channel is subscribed, and null after the first look has begun. */
  firstLook: Timer | null | undefined;
  /** Counts the announcements from Redis. */
  heard = 0;
  /** The size of the notices since the listeners were told. Undefined if there is nothing to tell. */
  untoldBytes: number | undefined;

  constructor(name: string) {
    super();
    this.name = name;
    this.bucket = bucketOf(name);
  }

  end(): void {
    this.timer?.cancel();
    this.firstLook?.cancel();
    this.listeners.clear();
  }
}

export class LogWatches {
  readonly #options: LogWatchesOptions;
  /** By the name of the log. */
  readonly #watches = new Map<string, Watch>();
  #untold: Watch[] = [];
  readonly #unread = new Set<Tail>();
  #unreadBytes = 0;
  #dropping: Timer | undefined;

  constructor(options: LogWatchesOptions) {
    this.#options = options;
  }

  /** See `LogStore.watch`. */
  add(name: string, changed: () => void): Unsubscribe {
    const { clusterName, subscriptions } = this.#options;
    const known = this.#watches.get(name), watch = known ?? new Watch(name);
    const prefix = bucketPrefix(clusterName, watch.bucket), channel = channelOf(prefix, name);
    const listener = (): void => changed();
    watch.listeners.add(listener);
    if (known === undefined) {
      this.#watches.set(name, watch);
      const received = (message: Uint8Array): void => this.#received(watch, message);
      subscriptions.add({ channel, prefix, received, subscribed: () => this.#subscribed(watch) });
    }
    return () => {
      if (!watch.listeners.delete(listener) || watch.listeners.size > 0) return;
      watch.end();
      this.#watches.delete(name);
      subscriptions.remove(channel);
    };
  }

  /** See `LogStore.peek`. */
  peek(name: string, query: Query): Slice | undefined {
    return this.#watches.get(name)?.take(query);
  }

  /** Must be called with each read that has just begun. Settles like it. */
  async observe(name: string, reading: Promise<DueSlice>): Promise<DueSlice> {
    const watch = this.#watches.get(name), heard = watch?.heard, firstLook = watch?.firstLook;
    const slice = await reading;
    if (watch === undefined) return slice;
    watch.compare(slice, watch.heard === heard);
    if (firstLook && watch.firstLook) {
      firstLook.cancel();
      watch.firstLook = null;
      this.#looked(watch, slice);
    }
    return slice;
  }

  /** Must be called when this node has deleted entries. */
  edited(name: string): void {
    this.#watches.get(name)?.drop();
  }

  /** Must be called when a bucket has ended its loss check. */
  settled(bucket: number, isLossy: boolean): void {
    for (const watch of this.#watches.values()) {
      if (watch.bucket !== bucket) continue;
      watch.standing = undefined;
      if (isLossy) this.#announce(watch);
    }
  }

  end(): void {
    for (const watch of this.#watches.values()) watch.end();
  }

  #received(watch: Watch, message: Uint8Array): void {
    const notice = decodeNotice(message);
    watch.heard++;
    if (typeof notice === "number") {
      watch.drop();
      this.#lookIn(watch, notice);
    } else if (notice.database === this.#options.database) watch.add(notice);
    this.#announce(watch, typeof notice === "number" ? 0 : sizeOf(notice));
  }

  /** Announcements that arrive together are told once. */
  #announce(watch: Watch, bytes = 0): void {
    if (watch.untoldBytes === undefined && this.#untold.push(watch) === 1) {
      void Promise.resolve().then(this.#tell);
    }
    watch.untoldBytes = (watch.untoldBytes ?? 0) + bytes;
  }

  readonly #tell = (): void => {
    const watches = this.#untold;
    this.#untold = [];
    for (const watch of watches) {
      const bytes = watch.untoldBytes as number;
      watch.untoldBytes = undefined;
      for (const listener of watch.listeners) listener();
      if (!watch.isEmpty) this.#keep(watch, bytes);
    }
  };

  #keep(tail: Tail, bytes: number): void {
    this.#unread.add(tail);
    if ((this.#unreadBytes += bytes) > TAILS_BYTES_MAX) return this.#dropTails();
    this.#dropping ??= this.#options.clock.timer(TAILS_MS, () => this.#dropTails());
    this.#dropping.unref?.();
  }

  #dropTails(): void {
    for (const tail of this.#unread) tail.drop();
    this.#unread.clear();
    this.#unreadBytes = 0;
    this.#dropping?.cancel();
    this.#dropping = undefined;
  }

  #subscribed(watch: Watch): void {
    if (watch.firstLook !== undefined || watch.listeners.size === 0) return this.#look(watch);
    watch.firstLook = this.#options.clock.timer(FIRST_LOOK_MS, () => {
      watch.firstLook = null;
      this.#look(watch);
    });
  }

  #look(watch: Watch): void {
    if (watch.listeners.size === 0) return;
    this.#options.look(watch.name)
      .then((slice) => this.#looked(watch, slice), () => this.#lookIn(watch, LOOK_AGAIN_MS));
  }

  #looked(watch: Watch, { dueInMs }: DueSlice): void {
    this.#lookIn(watch, dueInMs);
    this.#announce(watch);
  }

  /** Keeps an earlier timer, because an announcement and the answer to a look may overtake each other. */
  #lookIn(watch: Watch, delayMs: number): void {
    const { clock } = this.#options, dueAt = clock.now() + delayMs;
    if (watch.listeners.size === 0 || !(delayMs >= 0 && dueAt < watch.dueAt)) return;
    watch.dueAt = dueAt;
    watch.timer?.cancel();
    watch.timer = clock.timer(delayMs + 1, () => {
      watch.dueAt = Infinity;
      this.#look(watch);
    });
  }
}
