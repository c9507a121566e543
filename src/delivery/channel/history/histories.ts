import type { Published } from "../../../protocol/values.ts";
import type { ClientMemory } from "../../connection/client_memory.ts";
import type { Outbox } from "../../connection/outbox.ts";
import { type Bytes, getUint48 } from "../../../lib/bytes.ts";
import type { Clock, Timer } from "../../../lib/clock.ts";
import { OrderedNameMap } from "../../../lib/collections/name_map.ts";
import { FlotillaError, shown } from "../../../lib/errors.ts";
import type { Unsubscribe } from "../../../lib/events.ts";
import type { Logger } from "../../../lib/logger.ts";
import { onAbort } from "../../../lib/on_abort.ts";
import type { Random } from "../../../lib/random.ts";
import { allocate, slabUtf8 } from "../../../lib/slab.ts";
import { within } from "../../../lib/within.ts";
import type { Links } from "../../../peers/link/contract.ts";
import { isMessage } from "../../../store/log/deletions.ts";
import { dataOf, encodeEntry } from "../../../store/log/entry.ts";
import type { Logs } from "../../../store/log/logs.ts";
import { raised, ZERO_OFFSET } from "../../../lib/offset.ts";
import { floorOf } from "../../../store/log/losses.ts";
import { checkPageSize, offsetIn, PAGE_BYTES_MAX } from "../../../store/log/options.ts";
import { SLICE_ENTRIES } from "../../../store/log/reading.ts";
import { checkAppendBytes } from "../../../store/log/refusals.ts";
import type { LogInfo, LogSettings, ProducerMark, StoredEntry, Written } from "../../../store/log/store.ts";
import { deliveryOf } from "../../router/checks.ts";
import type { PublishOptions, RouterOptions } from "../../router/contract.ts";
import type { Address } from "../../router/publisher.ts";
import { isChannel } from "../audiences.ts";
import type { ChannelsOptions } from "../contract.ts";
import type { MessageListener } from "../message_listeners.ts";
import { HistoryAppend } from "./append.ts";
import { type EditableLogs, Eraser, type Redact, type UnsavedValues } from "./eraser.ts";
import { Feed, type Follower, type Group } from "./feed.ts";
import { onceOf } from "./once.ts";
import { type From, open, type Opened } from "./open.ts";
import { type Found, infoOf } from "./page.ts";
import { EMPTY_RENEWAL_MS, Positions } from "./positions.ts";
import { HistoryRules, LATEST_SETTINGS, logNameOf, type PeerStores } from "./rules.ts";
import { Subscriber, type SubscriberContext } from "./subscriber.ts";

export interface HistoriesContext extends Pick<SubscriberContext, "recoveries" | "starts"> {
  readonly links: Pick<Links, "nodeId" | "greeting" | "register">;
  readonly logs: Pick<Logs, "appendBytesMax"> & EditableLogs & { readonly locations: PeerStores };
  /** Resolves when this node knows its peers. */
  readonly joined: () => Promise<unknown>;
  readonly redact?: Redact;
  readonly unsaved: () => UnsavedValues;
  readonly memory: Pick<ClientMemory, "makeRoom">;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly options:
    & Pick<ChannelsOptions, "channels" | "users">
    & Pick<RouterOptions, "deliveryTimeoutMs" | "messageBytesMax">;
}

/** Sends a publication without history to those of its audience's nodes that `isWanted` accepts. */
export type SendCopies = (data: string | Bytes, isWanted: (nodeId: string) => boolean) => Promise<Published>;

/** The histories of channels and the inboxes of users: see ../README.md. */
export class Histories {
  readonly rules: HistoryRules;
  readonly eraser: Eraser;
  readonly #context: HistoriesContext;
  readonly #forSubscribers: SubscriberContext;
  /** By audience. */
  readonly #feeds = new OrderedNameMap<Feed>();
  readonly #lagging = new Map<Group, number>();
  readonly #subscribers = new Map<Outbox, OrderedNameMap<Subscriber>>();

  readonly #started = Promise.withResolvers<void>();
  #isStarted = false;
  /** Runs while there are feeds. */
  #renewals: Timer | undefined;

  /** Must run before the links start. */
  constructor(context: HistoriesContext) {
    const { links, clock, memory, random, options } = this.#context = context;
    const rules = this.rules = new HistoryRules(links, clock, options, context.logs.locations);
    this.eraser = new Eraser({ ...context, rules, demand: (audience) => this.demand(audience, "erase") });
    const numbering = { origin: rules.hasAny ? getUint48(random.bytes(6), 0) : 0, last: 0 };
    this.#forSubscribers = {
      recoveries: context.recoveries,
      starts: context.starts,
      clock,
      memory,
      numbering,
    };
  }

  /** Must be called in the turn in which the store starts. Listeners wait until then. */
  start(): void {
    this.#isStarted = true;
    this.#started.resolve();
  }

  /** Appends a publication to its audience's history, whose `settings` come from `rules.forPublishing()`. May also throw. */
  publish(
    { audience, except = "", sender }: Address,
    settings: LogSettings,
    data: string | Uint8Array,
    options: PublishOptions,
    sendCopies: SendCopies,
    producer?: ProducerMark,
    messageId?: string,
  ): Promise<Published> {
    const { logs, clock, options: defaults } = this.#context;
    const message = deliveryOf(data, options, clock, defaults), { text } = message;
    const payload = typeof data === "string" && text ? slabUtf8(data) : message.payload;
    const action = (): string => `publish to ${describe(audience)}`;
    if (options.signal?.aborted === true) throw gaveUp("aborted", action(), false);
    if (payload.byteLength > logs.appendBytesMax) {
      checkAppendBytes(payload.byteLength, logs.appendBytesMax, action());
    }
    if (payload.byteLength > defaults.messageBytesMax) {
      const why = `it has ${payload.byteLength} bytes, and messageBytesMax is ${defaults.messageBytesMax}`;
      throw new FlotillaError("too-large", `cannot ${action()}: ${why}`);
    }
    const addressing = except === "" && sender === undefined
      ? undefined
      : { connectionId: sender?.connectionId ?? "", userId: sender?.userId ?? "", except };
    const once = messageId === undefined ? undefined : onceOf(messageId, sender, payload);
    const append = new HistoryAppend(
      encodeEntry(payload, text, addressing, allocate),
      settings,
      producer,
      once,
      (sender?.connectionId ?? "") !== "",
    );
    const writing = this.#within(options, logs.store.write(logNameOf(audience), append), action);
    return this.rules.isMixed
      ? this.#copy(writing, append, audience, message.data, sendCopies)
      : writing.then((written) => append.resultOf(written, action));
  }

  /** Also sends a publication to the nodes that do not follow its history. */
  async #copy(
    writing: Promise<Written>,
    append: HistoryAppend,
    audience: string,
    data: string | Bytes,
    sendCopies: SendCopies,
  ): Promise<Published> {
    const written = await writing,
      result = append.resultOf(written, () => `publish to ${describe(audience)}`);
    if (written.outcome !== "done") return result;
    // A peer that follows the history would get the message twice.
    await this.rules.greetings();
    return {
      ...await sendCopies(data, (nodeId) => !this.rules.follows(nodeId, audience)),
      offset: written.offset,
    };
  }

  /** Resolves with the last `count` publications before an offset. Rejects with `unsupported` if there is no history. */
  async page(
    audience: string,
    count: unknown,
    before: unknown,
    bytesMax: number = PAGE_BYTES_MAX,
  ): Promise<Found> {
    this.demand(audience);
    checkPageSize(count, "the number of entries");
    const { logs, clock } = this.#context, offset = offsetIn(before, "before");
    if (offset === undefined && typeof before === "string") return { entries: [] };
    const positions = new Positions(logs.store, clock, logNameOf(audience));
    const slice = await positions.before(offset, count, bytesMax, true);
    return { entries: slice.entries, eraFloor: floorOf(slice) };
  }

  /** See open.ts. Rejects like `page()`. */
  async open(audience: string, from: From): Promise<Opened> {
    return await this.#open(this.positionsOf(audience), from);
  }

  /**
   * Resolves with up to `count` publications after an offset, or else from the beginning. `isWanted` chooses other
   * entries. Rejects like `page()`.
   */
  async after(
    audience: string,
    offset: unknown,
    count: unknown,
    isWanted: (entry: StoredEntry) => boolean = isMessage,
  ): Promise<Opened> {
    checkPageSize(count, "the number of entries");
    for (let from: From = { after: offsetIn(offset, "after") ?? ZERO_OFFSET, limit: count };;) {
      const opened = await this.open(audience, from), all = opened.entries.filter(isWanted);
      const entries = all.slice(0, count), last = all.length > count ? entries.at(-1)?.offset : undefined;
      // The reader keeps nothing but this position.
      const end = raised(last ?? opened.end, opened.eraFloor ?? 0);
      if (entries.length > 0 || opened.entries.length === 0) return { ...opened, entries, end };
      from = { after: end, limit: Math.max(count, SLICE_ENTRIES), hasMissed: opened.isGap };
    }
  }

  /** Throws like `demand()`. */
  positionsOf(audience: string): Positions {
    const { logs, clock } = this.#context;
    return new Positions(logs.store, clock, logNameOf(audience), this.demand(audience).ttlMs);
  }

  /** Resolves with null if the audience has no history, or if nothing was published yet. */
  async info(audience: string): Promise<LogInfo | null> {
    if (this.rules.forPublishing(audience) === undefined) return null;
    const query = { direction: "backward", limit: 0, bytesMax: 0, isFresh: false } as const;
    return (await this.#context.logs.store.read(logNameOf(audience), query)).info ?? null;
  }

  /** Must be called when a connection of this node has joined an audience. */
  joined(audience: string, connectionId: string, outbox: Outbox, userId: string | null): void {
    const feed = outbox.sink.takes === undefined ? this.#use(audience) : undefined;
    if (feed === undefined) return;
    const subscribers = this.#subscribers.get(outbox) ?? new OrderedNameMap();
    this.#subscribers.set(outbox, subscribers);
    subscribers.set(audience, new Subscriber(this.#forSubscribers, feed, connectionId, userId, outbox));
  }

  /** Must be called when a connection of this node has left an audience. */
  left(audience: string, outbox: Outbox): void {
    const subscribers = this.#subscribers.get(outbox), subscriber = subscribers?.get(audience);
    if (subscribers === undefined || subscriber === undefined) return;
    subscribers.delete(audience);
    if (subscribers.size === 0) this.#subscribers.delete(outbox);
    subscriber.left();
    this.#release(subscriber.feed);
  }

  subscriberOf(audience: string, outbox: Outbox): Subscriber | undefined {
    return this.#subscribers.get(outbox)?.get(audience);
  }

  /**
   * Resolves when a connection has been given what is in its histories, or in that of `audience`, or else after `limitMs`.
   * Never rejects. Returns undefined if there is nothing to wait for.
   */
  catchUp(outbox: Outbox, limitMs: number, audience?: string): Promise<unknown> | undefined {
    const { clock } = this.#context;
    const subscribers = [...this.#subscribers.get(outbox) ?? []].filter(([each]) =>
      each === (audience ?? each)
    );
    if (subscribers.length === 0 || limitMs <= 0 || !outbox.open) return undefined;
    const deadline = clock.now() + limitMs;
    const all = Promise.allSettled(subscribers.map(([, subscriber]) => subscriber.catchUp(deadline)));
    return within(clock, Math.ceil(limitMs), all, () => {});
  }

  /** See `Subscriber.survived`. */
  survived(outbox: Outbox, time: number): void {
    for (const [, subscriber] of this.#subscribers.get(outbox) ?? []) subscriber.survived(time);
  }

  /** Calls `listener` for each later publication of a history. Returns undefined if the audience has none. */
  listen(audience: string, listener: MessageListener): Unsubscribe | undefined {
    const feed = this.#use(audience), since = this.#context.clock.now();
    if (feed === undefined) return undefined;
    let isWanted = true;
    const follower: Follower = {
      group: undefined,
      heard: undefined,
      take({ publications }) {
        for (const each of publications) if (isWanted) listener(dataOf(each), infoOf(each));
        return publications.length;
      },
      fellBehind() {},
      skipped: (_from, { isGap }) => {
        // The store logs its own losses.
        if (!isGap) return;
        this.#context.logger.warn("a listener has missed messages that the history no longer has", {
          of: describe(audience),
        });
      },
    };
    void feed.open({ since }, () => isWanted).then((opened) =>
      opened && isWanted && feed.begin(follower, opened)
    );
    return () => {
      if (!isWanted) return;
      isWanted = false;
      feed.remove(follower);
      this.#release(feed);
    };
  }

  /** Calls `read` now, or as soon as the store has started. */
  whenStarted<Result>(read: () => Promise<Result>): Promise<Result> {
    return this.#isStarted ? read() : this.#started.promise.then(read);
  }

  /** For how long the feed that lags most has been behind its history, in ms. */
  get lagMs(): number {
    const now = this.#context.clock.now();
    return this.#lagging.values().reduce((most, since) => Math.max(most, now - since), 0);
  }

  /** Returns the feed of a history, until `release` is called once. Returns undefined if the audience has none. */
  borrow(audience: string): { readonly feed: Feed; readonly release: Unsubscribe } | undefined {
    const feed = this.#use(audience);
    return feed && { feed, release: () => this.#release(feed) };
  }

  /** The caller must end it. */
  newFeed(audience: string, settings: LogSettings): Feed {
    const { logs: { store }, clock, logger } = this.#context;
    return new Feed({ store, clock, logger, open: this.#open, lagging: this.#lagging }, audience, settings);
  }

  #use(audience: string): Feed | undefined {
    const settings = this.rules.own(audience);
    if (settings === undefined) return undefined;
    const feed = this.#feeds.get(audience) ?? this.newFeed(audience, settings);
    if (feed.users++ === 0) this.#feeds.set(audience, feed);
    if (settings.ttlMs !== undefined) this.#renewals ??= this.#renewRegularly();
    return feed;
  }

  #release(feed: Feed): void {
    if (--feed.users > 0) return;
    this.#feeds.delete(feed.audience);
    feed.end();
    if (this.#feeds.size > 0) return;
    this.#renewals?.cancel();
    this.#renewals = undefined;
  }

  readonly #open = (positions: Positions, from: From): Promise<Opened> =>
    this.whenStarted(() => open(positions, this.rules, from));

  #renewRegularly(): Timer {
    const timer = this.#context.clock.timer(EMPTY_RENEWAL_MS, () => {
      this.#renewals = this.#renewRegularly();
      for (const [, feed] of this.#feeds) feed.renewEmptyPositions();
    });
    timer.unref?.();
    return timer;
  }

  /** Throws `unsupported` unless the audience has a history, or a latest value. */
  demand(audience: string, verb = "read"): LogSettings {
    const settings = this.rules.isLatest(audience) ? LATEST_SETTINGS : this.rules.forPublishing(audience);
    if (settings !== undefined) return settings;
    const option = isChannel(audience)
      ? 'channels: { "…": { history: { entries: 1_000 } } }'
      : "users: { history: { … } }";
    const rule = `set the option ${option} of createCluster() (${
      isChannel(audience) ? "--history" : "--inbox"
    })`;
    throw new FlotillaError("unsupported", `cannot ${verb} the history of ${describe(audience)}: ${rule}`);
  }

  /** Stops waiting for `writing` when the caller's own deadline passes or its signal fires. */
  #within<Result>(
    { timeoutMs, signal }: PublishOptions,
    writing: Promise<Result>,
    action: () => string,
  ): Promise<Result> {
    if (timeoutMs === undefined && signal === undefined) return writing;
    return new Promise((resolve, reject) => {
      const late = (): void => reject(gaveUp("timeout", action(), true));
      const timer = timeoutMs === undefined ? undefined : this.#context.clock.timer(timeoutMs, late);
      const stopListening = onAbort(signal, () => reject(gaveUp("aborted", action(), true)));
      writing.then(resolve, reject).finally(() => {
        timer?.cancel();
        stopListening();
      });
    });
  }
}

function describe(audience: string): string {
  return `${isChannel(audience) ? "channel" : "user"} ${shown(audience.slice(1))}`;
}

function gaveUp(code: "timeout" | "aborted", action: string, isSent: boolean): FlotillaError {
  const why = code === "timeout" ? "the deadline has passed" : "the caller's signal has fired";
  return new FlotillaError(code, `cannot ${action}: ${why}${isSent ? "; it may still be published" : ""}`);
}
