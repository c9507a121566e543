import { endedBy } from "./after_close.ts";
import { encodePublish, encodeSubscribe, TOPIC } from "../protocol/sdk/frames.ts";
import {
  type Deletion,
  HISTORY_LAST_DEFAULT,
  type HistoryMessage,
  type HistoryOptions,
  isForward,
  type Member,
  type MessageInfo,
  outranks,
  personOf,
  type PresenceEvent,
  type Published,
} from "../protocol/values.ts";
import {
  AS_SUBSCRIBER,
  encodeLogRequest,
  FORWARD,
  HAS_HISTORY,
  LOG_TOPIC,
  type ReceivedEntry,
} from "../protocol/sdk/logs.ts";
import { type PublicationFrame, versionOf } from "../protocol/relayed.ts";
import { Backoff } from "../lib/backoff.ts";
import type { Bytes } from "../lib/bytes.ts";
import { sleep, type Timer } from "../lib/clock.ts";
import { type ErrorCode, FlotillaError, hasCode } from "../lib/errors.ts";
import { Emitter, type Unsubscribe } from "../lib/events.ts";
import { TIMER_MS_MAX } from "../lib/limits.ts";
import { eraOf, raised } from "../lib/offset.ts";
import { checkData, checkNames, checkNumber, jsonOf, offsetIn } from "./checks.ts";
import type {
  ClientChannel,
  ClientClose,
  ClientPublishOptions,
  ClientSettings,
  RequestOptions,
  SubscribeOptions,
} from "./contract.ts";
import { Follower } from "./follower.ts";
import { type Page, pageOf } from "./logs.ts";
import { checkOptionNames, REQUEST_OPTIONS, warnOfName, warnOnce } from "./mistakes.ts";
import { Publications } from "./publications.ts";
import { Reloads } from "./reloads.ts";
import type { Ask } from "./requests.ts";
import type { ChannelFrame } from "./server_connection.ts";

/** The average pause before the first retry of a subscription for which the server's handler failed, in ms. */
const PAUSE_MS = 3_000;
/**
 * The average pause doubles with each failure, up to this limit. A slow `authorize` keeps working on calls that
 * have timed out, so retries at a constant rate could keep it overloaded for ever.
 */
const PAUSE_MS_MAX = 48_000;

/** A node refuses a higher `last`. */
const LAST_MAX = 10_000;

/** Makes a request wait until the connection ends. The node always replies, but late if it throttles the client. */
const NO_TIMEOUT: RequestOptions = { timeoutMs: TIMER_MS_MAX };

/** The promise that `subscribe()` returns, and the functions that settle it. */
interface Wanted {
  readonly promise: Promise<void>;
  resolve: () => void;
  reject: (error: FlotillaError) => void;
  /** The pauses between retries. Undefined until a node has granted the subscription once. */
  backoff?: Backoff;
}

/** A counted subscription: see `Holder`. */
export interface Hold {
  readonly watchesPresence: boolean;
  /** Must call `release()`. `isRemoved` is true if the server has refused or ended the subscription. */
  end(error: FlotillaError, isRemoved?: boolean): void;
}

/** A presence event. */
interface Change {
  readonly person: string;
  readonly event: PresenceEvent;
  readonly member: Member;
  next?: Change;
}

interface Events {
  readonly message: { readonly data: string | Bytes; readonly info: MessageInfo };
  readonly deleted: Deletion;
  readonly join: Member;
  readonly leave: Member;
  readonly update: Member;
  readonly subscribed: { readonly recovered: boolean };
  readonly removed: FlotillaError;
  /** Internal event: see `gap()`. */
  readonly gap: null;
}

const EVENTS: readonly (keyof Events)[] = [
  "message",
  "deleted",
  "join",
  "leave",
  "update",
  "subscribed",
  "removed",
];

/** What a channel needs to know of its client. */
export interface ChannelHost {
  /** See `Publications`. */
  readonly canRetry: () => boolean;
  hasConnection(): boolean;
  /** Resolves with true if the node has accepted a fresh token, which may have more rights. */
  refresh(): Promise<boolean>;
}

const refuseName: Ask = () =>
  Promise.reject(new FlotillaError("invalid-option", "cannot use a channel: its name is not valid text"));

/** The errors with which a request can fail at once, before it is sent. */
const LOCAL_ERRORS: ReadonlySet<ErrorCode> = new Set(["invalid-option", "too-large", "backpressure"]);

/** The client's handle to one channel. Resubscribes on each new connection. */
export class Channel implements ClientChannel {
  /** Keeps Vue's `ref()` from wrapping this object in a Proxy: see `Client`. */
  readonly [Symbol.toStringTag] = "ClientChannel";
  readonly name: string;
  readonly follower: Follower;
  hasHistory = false;
  /** In a channel with `latest`: the value with the highest version so far. */
  #value: PublicationFrame | undefined;
  /** The highest version that is deleted. */
  #clearedVersion = "";
  /** Whether the listeners have got that value in the present subscription. */
  #isValueKnown = false;
  readonly #publications: Publications;
  /** The calls of `#enter()` that wait for earlier messages. They get false if the connection ends first. */
  #catchingUp: ((hasCaughtUp: boolean) => void)[] = [];
  readonly #ask: Ask;
  readonly #host: ChannelHost;
  /** What the application has passed to `setState()`, and the `wallTime()` of the call. */
  #state: { readonly json: string; readonly at: number } | undefined;
  readonly #settings: Pick<ClientSettings, "clock" | "logger" | "random" | "token">;
  readonly #events: Emitter<Events>;
  /** Set while the application wants to be subscribed. */
  #wanted: Wanted | undefined;
  readonly #holds = new Set<Hold>();
  /** Whether `subscribe()` wants the subscription, whatever the holds do. */
  #isAskedFor = false;
  /** Has one entry for each `join` or `leave` listener of the application. */
  readonly #presenceListeners = new Set<Unsubscribe>();
  /** Whether the latest subscribe request asked for `join` and `leave` events. */
  #wantsPresence = false;
  /** Whether the client is still subscribing and has yet to emit `subscribed`. */
  #isSubscribing = false;
  /** Whether a request to unsubscribe is in flight. */
  #isLeaving = false;
  #hasClientEnded = false;
  /** The number of subscribe requests in flight. */
  #inFlight = 0;
  /** The sequence number of the latest subscribe request. */
  #lastNumber = 0;
  /** The highest sequence number of a subscribe request that has failed. */
  #lastFailed = 0;
  /** How often the client may have missed events while it was connected. */
  #misses = 0;
  /** The timer that retries the subscription after a server failure. */
  #pause: Timer | undefined;
  /**
   * The end of a linked list of presence events. Only pending calls of `members()` keep earlier events in memory.
   * They share the list, because a `leave` listener may make thousands of calls when a node dies.
   */
  #lastChange: Pick<Change, "next"> = {};
  readonly #reloads: Reloads;
  /** Whether the history has had a gap since the last `subscribed`. It outlasts any number of connections. */
  #hasGap = false;

  constructor(
    name: string,
    ask: Ask,
    settings: Pick<ClientSettings, "clock" | "logger" | "random">,
    host: ChannelHost,
  ) {
    this.#host = host;
    this.name = name;
    // The node validates channel names, but the client must reject non-strings and lone surrogates. UTF-8
    // encoding would hide both from the node: null becomes the text "null", and a lone surrogate becomes
    // U+FFFD.
    this.#ask = typeof name !== "string" || /\p{Cs}/u.test(name) ? refuseName : ask;
    this.#settings = settings;
    this.#events = new Emitter(settings.logger);
    this.#reloads = new Reloads(settings, () => this.#mayHaveMissed());
    this.#publications = new Publications(name, this.#ask, settings.clock, host.canRetry);
    this.follower = new Follower(`c${String(name)}`, this.#ask, settings.clock, {
      entry: ({ data, ...info }) => void this.#events.emit("message", { data, info }),
      deleted: (deletion) => void this.#events.emit("deleted", deletion),
      gap: () => void (this.#hasGap = true),
      caughtUp: () => {
        this.#endCatchingUp(true);
        // A subscription that the server has made hears of a gap, too.
        if (this.#hasGap && !this.#wanted) this.#subscribed();
        else if (this.#hasGap || !this.follower.isRecovered) this.#mayHaveMissed(false);
      },
      // A subscription that has once succeeded waits for as long as it takes.
      stalled: (error) => {
        if (this.#wanted?.backoff !== undefined || this.#catchingUp.length === 0) return;
        void this.#leave();
        this.#removed(error);
      },
    });
  }

  subscribe(options?: SubscribeOptions): Promise<void> {
    try {
      checkOptionNames("subscribe()", options, ["after", "last"]);
    } catch (thrown) {
      return Promise.reject(thrown);
    }
    const subscribed = this.#want(options);
    if (options?.last) subscribed.then(() => this.warnOfLast(), () => {});
    this.#isAskedFor = this.#wanted !== undefined;
    return subscribed;
  }

  /** Must be called when a subscription with `last` has begun. */
  warnOfLast(): void {
    if (this.hasHistory) return;
    const remedy = "give the channel the option history, or leave last out; a channel with latest needs none";
    warnOnce(this.#settings.logger, `last has no effect: ${remedy}`, { channel: this.name });
  }

  hold(hold: Hold): Promise<void> {
    this.#holds.add(hold);
    return this.#want();
  }

  /** Leaves a moment later, because a component that replaces another one takes its hold after that has let go. */
  release(hold: Hold): void {
    this.#holds.delete(hold);
    queueMicrotask(() => this.#wanted && !this.#isAskedFor && this.unsubscribe());
  }

  /** The value that a further listener has missed. */
  get value(): PublicationFrame | undefined {
    return this.#isValueKnown ? this.#value : undefined;
  }

  /** Resolves with the newest messages of the history, if there is one. The client must be subscribed. */
  async newest(count: number): Promise<readonly ReceivedEntry[]> {
    if (!this.hasHistory) return [];
    return (await this.#page(Math.min(count, LAST_MAX), undefined, AS_SUBSCRIBER)).entries;
  }

  /** Resolves with a page of the messages and notices after a position. The client must be subscribed. */
  since(position: string): Promise<Page> {
    return this.#page(LAST_MAX, position, AS_SUBSCRIBER | FORWARD);
  }

  #page(count: number, offset: string | undefined, number: number, options?: RequestOptions): Promise<Page> {
    return pageOf(this.#ask, LOG_TOPIC.history, { name: this.name, count, offset, number }, options);
  }

  #want(options?: SubscribeOptions): Promise<void> {
    if (this.#wanted === undefined) {
      try {
        this.#seek(options ?? {});
      } catch (thrown) {
        return Promise.reject(thrown);
      }
      let settle!: Pick<Wanted, "resolve" | "reject">;
      const promise = new Promise<void>((resolve, reject) => settle = { resolve, reject });
      // Prevents an unhandled rejection if the application ignores this promise and listens for `removed`
      // instead.
      promise.catch(() => {});
      this.#wanted = { ...settle, promise };
      void this.#enter();
    }
    return this.#wanted.promise;
  }

  /** Throws `invalid-option`. */
  #seek(options: SubscribeOptions): void {
    const { after, last = 0 } = options;
    const offset = offsetIn(after, "after");
    checkNumber("subscribe", "last", last, 0);
    if (offset !== undefined || last > 0) {
      this.#hasGap = false;
      this.follower.seek(offset, offset === undefined ? Math.min(last, LAST_MAX) : 0, true);
    }
  }

  #endCatchingUp(hasCaughtUp: boolean): void {
    for (const resolve of this.#catchingUp.splice(0)) resolve(hasCaughtUp);
  }

  async unsubscribe(): Promise<void> {
    this.#isAskedFor = false;
    if (this.#holds.size > 0) return;
    this.#state = undefined;
    this.#end(new FlotillaError("aborted", "cannot subscribe: unsubscribe() was called"));
    // Sends the unsubscribe request even if `subscribe()` was never called, because a server may have
    // subscribed the client. A disconnected client needs no request, because its subscriptions ended with the
    // connection.
    await this.#leave();
  }

  #leave(): Promise<unknown> {
    this.#isValueKnown = false;
    this.#isLeaving = true;
    const onReply = (): void => {
      this.gap();
      this.#isValueKnown = this.#isLeaving = false;
      if (this.#wanted === undefined) this.follower.seek();
    };
    return this.#ask(TOPIC.unsubscribe, this.name, NO_TIMEOUT, { isOnce: true, onReply }).catch(() => {});
  }

  async publish(data: string | Uint8Array, options?: ClientPublishOptions): Promise<Published> {
    checkData("publish", data);
    checkOptionNames("publish()", options, ["ephemeral", ...REQUEST_OPTIONS]);
    if (!options?.ephemeral) {
      return await this.#publications.publish(data, options).catch((thrown) => {
        // The right may be newer than the token. The caller decides whether to try again, because `onPublish` may have refused.
        if (hasCode(thrown, "unauthorized")) void this.#host.refresh();
        throw thrown;
      });
    }
    const reply = await this.#tell(TOPIC.ephemeral, encodePublish(this.name, data), options);
    return reply ? JSON.parse(reply as string) : { connections: 0, unknown: 1 };
  }

  async setState(value: unknown): Promise<void> {
    const earlier = this.#state,
      state = this.#state = { json: jsonOf(value), at: this.#settings.clock.wallTime() };
    try {
      await this.#tell(TOPIC.state, this.#withState(state), NO_TIMEOUT);
    } catch (thrown) {
      // The client is not subscribed yet.
      if (hasCode(thrown, "not-found")) return;
      if (this.#state === state) this.#state = earlier;
      throw thrown;
    }
  }

  #withState({ json, at }: { readonly json: string; readonly at: number }): Bytes {
    const count = Math.max(Math.floor(this.#settings.clock.wallTime() - at), 0);
    return encodeLogRequest({ name: this.name, number: Number(this.#wantsPresence), count, data: json });
  }

  /** Makes a request that is only of use now. Resolves with nothing if there is no connection. */
  async #tell(topic: number, data: Bytes, options: RequestOptions): Promise<string | Bytes | undefined> {
    try {
      return await this.#ask(topic, data, options, { isOnce: true });
    } catch (thrown) {
      if (!hasCode(thrown, "node-lost")) throw thrown;
    }
  }

  async history(options: HistoryOptions & RequestOptions = {}): Promise<HistoryMessage[]> {
    checkNames("read a history", options, ["last", "before", "after", "limit", ...REQUEST_OPTIONS]);
    const { last, before, after, limit, ...rest } = options;
    const offset = offsetIn(before, "before") ?? offsetIn(after, "after");
    const count = last ?? limit ?? HISTORY_LAST_DEFAULT;
    const { entries, to } = await this.#page(count, offset, isForward(options) ? FORWARD : 0, rest);
    return entries.map((entry) => ({ ...entry, position: raised(entry.offset, eraOf(to)) }));
  }

  async members(options?: RequestOptions): Promise<Member[]> {
    checkOptionNames("members()", options, REQUEST_OPTIONS);
    // The joins and leaves that happen while the request is in flight are applied to the returned list.
    let start = this.#lastChange;
    // Events from before a gap are ignored. A lost event may have undone them, and the list would already show that.
    const stopSkipping = this.#events.on("gap", () => start = this.#lastChange);
    const endLoading = this.#reloads.asked();
    const onReply = (): void => {
      stopSkipping();
      endLoading();
    };
    // `finally` is needed because `#ask` does not call `onReply` if the name or the options are invalid.
    const asked = this.#ask(TOPIC.members, this.name, options, { onReply }).finally(onReply);
    // On V8, the error's stack trace would otherwise keep `start` and all later events in memory.
    asked.catch(() => start = {});
    const listed: Member[] = JSON.parse(await asked as string);
    // Waits for the next turn of the event loop, because Deno delivers messages between microtasks.
    // Otherwise, the application could get a `join` event, and then an older list without that member.
    await sleep(this.#settings.clock, 0);
    const changes = new Map<string, Change>();
    for (let each = start.next; each !== undefined; each = each.next) changes.set(each.person, each);
    const stayed = listed.filter((listed) => {
      const { event, member } = changes.get(personOf(listed)) ?? {};
      // An updated member stands for its person, so it replaces its own entry and those that would outrank it.
      if (event === "update") {
        return member?.connectionId !== listed.connectionId && outranks(member as Member, listed);
      }
      return event !== "leave";
    });
    const people = new Set(stayed.map(personOf));
    const added = [...changes.values()].filter(({ event, person }) =>
      event === "update" || (event === "join" && !people.has(person))
    );
    return [...stayed, ...added.map(({ member }) => member)];
  }

  on(event: keyof Events, listener: (...args: never[]) => void): Unsubscribe {
    warnOfName(this.#settings.logger, "a channel", "event", event, EVENTS);
    const call = listener as (...args: unknown[]) => void;
    if (event === "message") return this.#events.on(event, ({ data, info }) => call(data, info));
    const stop = this.#events.on(event, call);
    if (event !== "join" && event !== "leave" && event !== "update") return stop;
    this.#presenceListeners.add(stop);
    if (!this.#wantsPresence) void this.#enter(false);
    return () => {
      this.#presenceListeners.delete(stop);
      stop();
    };
  }

  /** Must be called when the node may have dropped `join` and `leave` events that would have come next. */
  gap(): void {
    this.#events.emit("gap", null);
  }

  /** Must be called for each new connection. */
  connected(): void {
    this.follower.connected();
    void this.#enter();
  }

  /** Must be called instead of `connected()` if the new connection has taken the subscriptions of the old one over. */
  moved(): void {
    this.follower.connected();
    // A request that was made during the move still waits in the queue.
    if (this.#inFlight === 0 || !this.#isSubscribing) void this.#enter(true, !this.#isSubscribing);
  }

  /** Must be called when a connection has ended. */
  disconnected(): void {
    this.gap();
    this.#reloads.cancel();
    this.#endCatchingUp(false);
  }

  /**
   * Sends a subscribe request if the application still wants the subscription. `isNew` is false if the
   * request only updates an existing subscription. `recovered` is true if the client has missed nothing.
   */
  async #enter(isNew = true, recovered = false, mayRefresh = true): Promise<void> {
    const wanted = this.#wanted;
    if (wanted === undefined) return;
    if (isNew) this.#pause?.cancel();
    this.#isSubscribing ||= isNew;
    const wantsPresence = this.#wantsPresence = this.#presenceListeners.size > 0;
    const state = this.#state;
    const request = state ? this.#withState(state) : encodeSubscribe(this.name, this.#wantsPresence);
    const number = ++this.#lastNumber;
    const misses = this.#misses;
    this.#inFlight++;
    try {
      const reply = await this.#ask(state ? TOPIC.subscribeWithState : TOPIC.subscribe, request, NO_TIMEOUT, {
        isOnce: true,
        // If the node refuses this request, it also ends the existing subscription and drops its pending events.
        onReply: (reply) => {
          if (reply instanceof FlotillaError) this.gap();
          else if (this.#wanted !== wanted) return;
          else if (reply === HAS_HISTORY) this.follower.subscribed();
          else this.follower.seek();
        },
      });
      this.hasHistory = reply === HAS_HISTORY;
      const isBehind = this.#wanted === wanted && this.follower.isBehind;
      if (isBehind && !await new Promise((resolve) => this.#catchingUp.push(resolve))) return;
      // Ignores this reply if a newer request has failed, because that failure has unsubscribed the client.
      if (this.#wanted !== wanted || number < this.#lastFailed) return;
      wanted.resolve();
      wanted.backoff = new Backoff(this.#settings.random, PAUSE_MS, PAUSE_MS_MAX);
      if (!isNew) return;
      this.#isSubscribing = false;
      this.#subscribed(
        reply === HAS_HISTORY ? this.follower.isRecovered : recovered && misses === this.#misses,
      );
    } catch (thrown) {
      const error = thrown as FlotillaError;
      this.#lastFailed = Math.max(this.#lastFailed, number);
      // Waits for a later turn. Otherwise, a `removed` listener that subscribes again would freeze the client.
      if (LOCAL_ERRORS.has(error.code)) await sleep(this.#settings.clock, 1);
      // `node-lost` means that the connection has ended. The client resubscribes when it reconnects.
      if (this.#wanted !== wanted || error.code === "node-lost") return;
      if (error.code === "unauthorized" && mayRefresh && typeof this.#settings.token === "function") {
        // The right may be newer than the token. A later request, or the next connection, decides instead of this one.
        const isRenewed = number === this.#lastNumber && await this.#host.refresh();
        if (this.#wanted !== wanted || number < this.#lastNumber || !this.#host.hasConnection()) return;
        if (isRenewed) return void this.#enter(true, false, false);
      }
      if (error.code === "handler-failed" && wanted.backoff) this.#enterLater(wanted.backoff);
      else if (wantsPresence && this.#isHeldWithoutPresence) {
        // The other holders must not lose their messages because one may not see the members.
        if (number < this.#lastNumber) return;
        for (const hold of [...this.#holds]) if (hold.watchesPresence) hold.end(error, true);
        if (this.#presenceListeners.size === 0) void this.#enter();
        else this.#removed(error);
      } else {
        // The subscription has failed permanently. The client must unsubscribe in two cases: the node may still
        // grant a newer request, or the node never got this request and so keeps an earlier subscription.
        const mayExist = !isNew || wanted.backoff !== undefined;
        if (number < this.#lastNumber || (mayExist && LOCAL_ERRORS.has(error.code))) void this.#leave();
        this.#removed(error);
      }
    } finally {
      this.#inFlight--;
    }
  }

  get #isHeldWithoutPresence(): boolean {
    const watchers = [...this.#holds].filter((hold) => hold.watchesPresence).length;
    return this.#holds.size > watchers || (this.#isAskedFor && watchers > 0);
  }

  /** Must be called when the client may have missed publications although it stayed connected. */
  missed(): void {
    this.gap();
    this.#mayHaveMissed();
  }

  /** A history misses no publications, but the client must still load the members again. */
  #mayHaveMissed(recovered: boolean = this.follower.offset !== undefined): void {
    this.#misses++;
    if (this.#wanted !== undefined && !this.#isSubscribing) this.#subscribed(recovered);
  }

  #subscribed(recovered = false): void {
    recovered &&= !this.#hasGap;
    this.#hasGap = false;
    this.#reloads.subscribed(() => this.#events.emit("subscribed", { recovered }));
  }

  #enterLater(backoff: Backoff): void {
    this.#pause?.cancel();
    this.#isSubscribing = true;
    this.#pause = this.#settings.clock.timer(Math.ceil(backoff.next()), () => void this.#enter());
  }

  /** Must be called when the client has ended. */
  ended(close: ClientClose): void {
    this.#hasClientEnded = true;
    this.#removed(endedBy(close, "subscribe", "node-lost"));
  }

  received(frame: ChannelFrame): void {
    if (frame.kind === "publication") {
      if (frame.isValue) {
        // Another node, or the store, may be a moment behind.
        if (versionOf(frame) <= this.#clearedVersion) return;
        if (this.#value === undefined || versionOf(frame) > versionOf(this.#value)) this.#value = frame;
        else if (this.#isValueKnown) return;
        frame = this.#value;
        this.#isValueKnown = true;
      }
      this.#events.emit("message", frame);
    } else if (frame.kind === "cleared") {
      const version = versionOf(frame);
      if (version > this.#clearedVersion) this.#clearedVersion = version;
      if (this.#value === undefined || versionOf(this.#value) > version) return;
      this.#value = undefined;
      this.#events.emit("deleted", { offset: "", cleared: true });
    } else if (frame.kind === "presence") {
      const change: Change = { ...frame, person: personOf(frame.member) };
      this.#lastChange = this.#lastChange.next = change;
      this.#events.emit(frame.event, frame.member);
    } else if (frame.kind === "skipped") {
      this.gap();
      this.#reloads.skipped();
    } else if (frame.kind === "dropped") {
      if (this.#wanted !== undefined) this.#mayHaveMissed();
      // A subscription that the server has made hears of it, too.
      else if (!this.#isLeaving) this.#subscribed(this.follower.offset !== undefined);
    } else {
      this.gap();
      // Unsubscribes, because a pending subscribe request could put the client back into the channel.
      if (this.#inFlight > 0) void this.#leave();
      this.#removed(
        new FlotillaError("unauthorized", "the server has ended the subscription"),
      );
    }
  }

  #removed(error: FlotillaError): void {
    const holds = [...this.#holds];
    this.#end(error);
    this.#isValueKnown = false;
    this.follower.seek();
    for (const hold of holds) hold.end(error, !this.#hasClientEnded);
    // Does not emit `removed` after the client has closed for good. Otherwise, a listener that resubscribes
    // would loop for ever, because each `subscribe()` would fail at once and emit `removed` again.
    if (!this.#hasClientEnded) this.#events.emit("removed", error);
  }

  #end(error: FlotillaError): void {
    this.#reloads.cancel();
    this.#pause?.cancel();
    this.#endCatchingUp(false);
    this.#wanted?.reject(error);
    this.#wanted = undefined;
    this.#isAskedFor = false;
  }
}
