import { checkChannelName } from "../channel/contract.ts";
import { weightOf } from "../channel/request_load.ts";
import { decodePublish, decodeSubscribe, type RequestFrame, TOPIC } from "../client_protocol.ts";
import type { ConnectionSink, RemovedBy } from "../connection/sink.ts";
import type { Bytes } from "../lib/bytes.ts";
import { CLOSE } from "../lib/close_codes.ts";
import { FlotillaError, hasCode, reasonOf, shown } from "../lib/errors.ts";
import { CHANNEL_BYTES_MAX } from "../lib/limits.ts";
import { OrderedNameMap } from "../lib/name_map.ts";
import { type Job, PacedJobs } from "../lib/paced_jobs.ts";
import type { Grant, IdentityCopy } from "./admission.ts";
import { ANSWER_MS, ClientRights, type OnRefused, VERBS } from "./client_rights.ts";
import { SAVED_RENEWALS_MAX } from "./expiry.ts";
import { PeerWaits } from "./peer_waits.ts";
import { RecentLeaves } from "./recent_leaves.ts";
import type { RouteOptions, Serving } from "./serving.ts";

/** The maximum length of a request that names a channel. A longer one is refused before its name is examined. */
const REQUEST_CHARACTERS_MAX = 4_096;
/**
 * How many channels are checked immediately when a client connects with `?channel=` or renews its
 * credentials. The other checks are spread over later turns, because there can be thousands, and
 * `messagesPerSecond` does not limit them.
 */
export const UNPACED_CHANNELS = 16;
/**
 * How many paced jobs one client may have. Each renewal starts a job, so rapid renewals could otherwise fill the
 * node's memory and delay the checks of all clients. An honest client may send all its saved renewals at once.
 */
const PACED_JOBS_MAX = SAVED_RENEWALS_MAX;
/** A client can subscribe to this many channels even if the node has reached `nodeSubscriptionsMax`. */
const OWN_CHANNELS = 16;
const NODE_IS_FULL = "the node has too many subscriptions (nodeSubscriptionsMax)";
const TOO_MANY_WAITS = "too many subscriptions of this client are waiting for a slow node";

/**
 * A subscription that a client has asked for. Repeated requests for the same channel share this object, until
 * the client leaves the channel or is removed.
 */
interface Wish {
  /** Whether the client wants to know who joins and leaves. */
  presence: boolean;
  /** Whether a full node refuses the subscription, because the client already had `OWN_CHANNELS` when it asked. */
  isExtra: boolean;
  /** How many times the client has asked to subscribe. */
  requests: number;
  /**
   * The result of the latest permission check, with the client's `info`. Stored here so that a pending subscribe
   * request sees the new data after a renewal of the credentials.
   */
  grant?: Grant;
  /** The value of `grant` when the subscription was last updated. */
  applied?: Grant;
  /** Set until the latest subscribe request is granted or refused, and resolved at that time. */
  decision?: PromiseWithResolvers<void> | undefined;
}

interface EnterOptions {
  /** The permission check waits for this promise. */
  readonly pause?: Promise<void> | undefined;
  /** See `ClientRights.check`. */
  readonly onRefused: OnRefused;
  /** Called when the permission check has ended, whatever its result. */
  readonly onDecided: () => void;
  /** See `SubscribeOptions`. */
  readonly confirm: boolean;
}

/**
 * Starts to subscribe a client to one channel. Calls `onDecided` once the permission check has ended, unless the
 * request is refused without a check. May also wait for the peers to confirm the subscription. Never rejects.
 */
type Start<Item> = (item: Item, onDecided: () => void) => Promise<void>;

/** A pending check of the right to publish, which the client's publications to one channel share. */
interface PublishCheck {
  /** Counts one more publication, and returns the result of the check. */
  share(): Promise<unknown>;
}

/** A client's unanswered requests for the member list of one channel. */
interface Listings {
  /** Starts one request per turn of the event loop. */
  readonly turns: PacedJobs;
  /** Resolves when the latest request has been answered. */
  readonly done: Promise<void>;
}

/** Handles one client's channel requests, such as subscribing and publishing. */
export class ClientChannels {
  readonly #serving: Serving;
  readonly #connectionId: string;
  readonly #userId: string | null;
  readonly #sink: ConnectionSink;
  readonly #rights: ClientRights;
  /**
   * The pending checks of the right to publish, by channel. Undefined until the client publishes, to save
   * memory.
   */
  #publishChecks: OrderedNameMap<PublishCheck> | undefined;
  /** The pending member-list requests, by channel. Created on first use. */
  #listings: OrderedNameMap<Listings> | undefined;
  /**
   * Throttles repeated joining and leaving. Created when the client first leaves a channel, to save memory.
   */
  #leaves: RecentLeaves | undefined;
  /** Created on first use. */
  #peerWaits: PeerWaits | undefined;
  /** The total weight of this client's unanswered requests: see `weightOf()`. */
  #openWeight = 0;
  /** The number of this client's jobs that are still in the node's queue: see `#paced()`. */
  #pacedJobs = 0;
  #hasEnded = false;
  /**
   * The channels to which the client is subscribed, or will be as soon as `authorize` has answered. Excludes
   * channels to which the application has added the client.
   */
  readonly #subscribed = new OrderedNameMap<Wish>();

  constructor(
    serving: Serving,
    authorize: RouteOptions["authorize"],
    connectionId: string,
    sink: ConnectionSink,
    identity: IdentityCopy,
  ) {
    this.#serving = serving;
    this.#connectionId = connectionId;
    this.#userId = identity.userId ?? null;
    this.#sink = sink;
    this.#rights = new ClientRights(serving, authorize, connectionId, identity);
  }

  /**
   * Subscribes a new client to the channels of its identity and its URL. Closes the socket if a subscription
   * fails.
   */
  subscribeInitially(inIdentity: readonly string[], inUrl: readonly string[]): void {
    // `RequestLoad` does not count the identity's channels. If they waited for a slow peer, a client could fill this
    // node's memory by reconnecting.
    for (const channel of inIdentity) {
      void this.#closeIfFailed(this.subscribe(channel, false, { confirm: false }));
    }
    void this.#paced(inUrl, (channel, onDecided) => {
      const subscription = this.#subscribeCounted(channel);
      void this.#subscribed.get(channel)?.decision?.promise.then(onDecided);
      return this.#closeIfFailed(subscription);
    });
  }

  /**
   * Calls `start` for each channel, spread over turns of the event loop, and waits for all results. Skips the
   * remaining channels once the client has ended.
   */
  async #paced<Item>(items: readonly Item[], start: Start<Item>): Promise<void> {
    const results = items.slice(0, UNPACED_CHANNELS).map((item) => start(item, () => {}));
    const rest = items.slice(UNPACED_CHANNELS);
    if (rest.length > 0) {
      if (++this.#pacedJobs > PACED_JOBS_MAX) this.#close(CLOSE.internal, "the node is overloaded");
      await new Promise<void>((resolve) => {
        this.#serving.channels.paceSubscriptions(this.#startEach(rest, start, results, resolve));
      });
      this.#pacedJobs--;
    }
    await Promise.all(results);
  }

  /**
   * Starts one check per step, and adds its promise to `results`. While calls of `authorize` are queued, the job keeps
   * at most `UNPACED_CHANNELS` checks pending. Otherwise, the waiting checks would overload the node.
   */
  *#startEach<Item>(
    items: readonly Item[],
    start: Start<Item>,
    results: Promise<void>[],
    done: () => void,
  ): Job {
    const { authorizeCalls } = this.#serving.channels;
    let pending = 0;
    for (const item of items) {
      while (pending >= UNPACED_CHANNELS && authorizeCalls.isBehind && !this.#hasEnded) yield 1;
      if (this.#hasEnded) break;
      const decision = Promise.withResolvers<void>();
      const result = start(item, decision.resolve);
      results.push(result);
      pending++;
      // A check counts as pending only until it is granted or refused. `result` also waits for all peers to confirm
      // the subscription, which takes seconds if a peer has crashed.
      void Promise.race([decision.promise, result]).then(() => pending--);
      yield 1;
    }
    done();
  }

  async #closeIfFailed(subscription: Promise<void>): Promise<void> {
    try {
      await subscription;
    } catch (thrown) {
      if (this.#hasEnded) return;
      const { code, message } = asChannelError(thrown);
      if (code === "closed" || code === "not-running") return this.ended();
      this.#close(code === "handler-failed" ? CLOSE.internal : CLOSE.unauthorized, message);
    }
  }

  /** Closes the socket, and starts no further checks while it is closing. */
  #close(code: number, reason: string): void {
    this.ended();
    this.#sink.close(code, reason);
  }

  /** Handles an SDK client's channel request. Rejects with the error to send to the client. */
  async answer({ topic, data }: RequestFrame): Promise<string> {
    switch (topic) {
      case TOPIC.subscribe: {
        const { channel, presence } = decodeSubscribe(textOf(data));
        checkChannelName(channel);
        // Avoids `await`: a suspended function takes memory, and an unresponsive peer can delay the reply for seconds.
        return this.#subscribeCounted(channel, presence).then(emptyReply);
      }
      case TOPIC.unsubscribe:
        this.#unsubscribe(textOf(data));
        return "";
      case TOPIC.publish:
        return await this.#counted(data.length, () => this.#publish(data));
      case TOPIC.members:
        return await this.#counted(data.length, () => this.#membersInTurn(textOf(data)));
      default:
        throw new FlotillaError("unsupported", `this node does not support the request topic ${topic}`);
    }
  }

  /**
   * Calls `handle`, and counts the request in `RequestLoad` until it has finished. `length` is the length of the
   * request's payload. If the node is overloaded, rejects with `backpressure` instead.
   *
   * Only subscriptions pass `onRefused`. Their refusal has the code `handler-failed`, as if `authorize` had timed
   * out, so that clients try again later. `backpressure` would mean that the client is in too many channels.
   */
  async #counted<Reply>(length: number, handle: () => Promise<Reply>, onRefused?: OnRefused): Promise<Reply> {
    const { requestLoad, answerJobs } = this.#serving.channels;
    const weight = weightOf(length);
    if (!requestLoad.take(weight, this.#openWeight)) {
      this.#serving.countRejection("too-many");
      const error = new FlotillaError(
        onRefused === undefined ? "backpressure" : "handler-failed",
        "cannot use a channel: the node is overloaded; try again later, with fewer requests at once",
      );
      onRefused?.(error);
      throw error;
    }
    this.#openWeight += weight;
    // A request needs up to two answers of `authorize`. Adds their cost to the next turn's budget, so that the queue
    // keeps up with a burst of requests.
    answerJobs.extend(2 * ANSWER_MS);
    try {
      return await handle();
    } finally {
      this.#openWeight -= weight;
      requestLoad.give(weight);
    }
  }

  /**
   * Like `subscribe()`, but within the node's limits. A full node refuses with the same code as an overloaded
   * one: see `#counted()`.
   */
  #subscribeCounted(channel: string, presence = false): Promise<void> {
    const isExtra = this.#isExtra(channel);
    if (this.#serving.channels.isFull && isExtra) return Promise.reject(this.#refuse(channel, NODE_IS_FULL));
    // A refusal also unsubscribes the client, because the SDK then considers itself unsubscribed.
    return this.#counted(
      channel.length,
      () => this.subscribe(channel, presence, { isExtra }),
      (error) => this.#unsubscribeAfter(error, channel),
    );
  }

  /** Logs the refusal of a subscription that may succeed later, and returns the error to send to the client. */
  #refuse(channel: string, why: string): FlotillaError {
    this.#serving.countRejection("too-many");
    this.#serving.logger.warn(`refused a client: ${why}`, { connectionId: this.#connectionId, channel });
    const message = `cannot ${VERBS.subscribe} ${shown(channel)}: ${why}; try again later`;
    return new FlotillaError("handler-failed", message);
  }

  /** Whether a full node must refuse a subscription to `channel`. */
  #isExtra(channel: string): boolean {
    return this.#subscribed.size >= OWN_CHANNELS && !this.#subscribed.has(channel) &&
      !this.#rights.isGiven(channel) && !this.#serving.channels.isSubscribed(this.#connectionId, channel);
  }

  async #publish(request: string | Bytes): Promise<string> {
    if (typeof request === "string") {
      throw new FlotillaError("malformed", "cannot publish: the request must be binary, not text");
    }
    const { channel, data } = decodePublish(request);
    await this.#checkPublishing(channel);
    const sender = { connectionId: this.#connectionId, userId: this.#userId };
    return JSON.stringify(await this.#serving.channels.publish(channel, data, {}, sender));
  }

  /** Must be called once the client's socket has closed. May also be called earlier, while it closes. Idempotent. */
  ended(): void {
    this.#hasEnded = true;
    // A slow handler may keep the closed connection in memory.
    this.#subscribed.clear();
    this.#leaves?.clear();
    this.#peerWaits?.abandon();
    this.#rights.ended();
  }

  /**
   * Answers this client's request for a channel's member list. Requests for the same channel are answered one
   * per turn of the event loop. A reply may have megabytes, so answering a burst of requests at once would
   * block the node and fill its memory.
   */
  async #membersInTurn(channel: string): Promise<string> {
    const checkRight = async (): Promise<void> => {
      if (!this.#hasEnded) await this.#rights.check("presence", channel);
    };
    // If the list overtook a request for presence events, the client would miss the changes in between.
    await this.#subscribed.get(channel)?.decision?.promise;
    // Checks the right before queuing, so that unauthorized clients cannot fill the queue. A queued request
    // is checked again before it is answered.
    await checkRight();
    const listings = this.#listings ??= new OrderedNameMap<Listings>();
    const earlier = listings.get(channel);
    // With `await sleep(clock, 0)` instead, the timers would not form a chain: see `serverClock`.
    const turns = earlier?.turns ?? new PacedJobs(this.#serving.clock, 1);
    const turn = async (): Promise<void> => {
      if (!this.#hasEnded) await turns.spend(1);
    };
    const isRepeat = earlier !== undefined;
    const ready = earlier?.done.then(turn).then(checkRight) ?? turn();
    const list = ready.then(() => this.#members(channel, isRepeat));
    const forget = (): void => {
      if (listings.get(channel)?.done === done) listings.delete(channel);
    };
    const done = list.then(forget, forget);
    listings.set(channel, { turns, done });
    return await list;
  }

  async #members(channel: string, isRepeat: boolean): Promise<string> {
    const checkConnected = (): void => {
      if (!this.#hasEnded) return;
      throw new FlotillaError(
        "node-lost",
        `cannot ${VERBS.presence} ${shown(channel)}: the connection was lost`,
      );
    };
    checkConnected();
    const { channels } = this.#serving;
    return await channels.membersJson(this.#connectionId, this.#sink, channel, checkConnected, isRepeat);
  }

  /**
   * Subscribes the client to `channel` if the client is authorized. If the most recent call for a channel
   * fails, the client also loses its existing subscription to that channel. For `isExtra`, see `Wish`.
   * For `confirm`, see `SubscribeOptions`.
   */
  async subscribe(
    channel: string,
    presence = false,
    { isExtra = false, confirm = true }: { isExtra?: boolean; confirm?: boolean } = {},
  ): Promise<void> {
    checkChannelName(channel);
    const wish = this.#wishFor(channel);
    const request = ++wish.requests;
    wish.isExtra ||= isExtra;
    // Once a client has asked for presence, it gets `join` and `leave` events until it leaves the channel.
    // The `presence` permission is therefore checked even if a later request does not ask for presence.
    wish.presence ||= presence;
    const decision = wish.decision = Promise.withResolvers();
    const onDecided = (): void => {
      decision.resolve();
      if (wish.decision === decision) wish.decision = undefined;
    };
    const undo: OnRefused = (error) => {
      if (this.#subscribed.get(channel) !== wish || wish.requests !== request) return;
      this.#unsubscribeAfter(error, channel);
    };
    try {
      const pause = this.#leaves?.pauseFor(channel);
      await this.#enter(channel, wish, { pause, onRefused: undo, onDecided, confirm });
    } catch (thrown) {
      undo(thrown);
      throw thrown;
    }
  }

  #wishFor(channel: string): Wish {
    const wish = this.#subscribed.get(channel) ?? { presence: false, isExtra: false, requests: 0 };
    this.#subscribed.set(channel, wish);
    return wish;
  }

  /** Checks the client's rights, and then subscribes the client. */
  async #enter(
    channel: string,
    wish: Wish,
    { pause, onRefused, onDecided, confirm }: EnterOptions,
  ): Promise<void> {
    const { presence } = wish;
    try {
      if (pause !== undefined) await pause;
      wish.grant = await this.#rights.check("subscribe", channel, onRefused);
      if (presence) {
        await this.#rights.check("presence", channel, onRefused);
        await this.#serving.channels.paceWatch(this.#sink, channel, () => this.#isWanted(channel, wish));
      }
    } finally {
      onDecided();
    }
    if (!this.#isWanted(channel, wish)) return;
    const info = newInfoOf(wish);
    const { channels } = this.#serving;
    const isNew = !channels.isSubscribed(this.#connectionId, channel);
    // The node may have become full while `authorize` was deciding.
    if (isNew && wish.isExtra && channels.isFull) throw this.#refuse(channel, NODE_IS_FULL);
    const isChange = isNew || info !== undefined;
    // A renewal has `confirm` set to false, but it can complete a subscribe request that is still pending. The limit on
    // waits for peers must also apply to such a request.
    const isRequested = confirm || (isNew && !this.#rights.isGiven(channel));
    if (isChange && isRequested && this.#peerWaits?.isFull) throw this.#refuse(channel, TOO_MANY_WAITS);
    const confirmed = channels.subscribe(this.#connectionId, this.#sink, channel, {
      info,
      presence,
      confirm,
    });
    wish.applied = wish.grant;
    if (!confirm) return;
    // Does not await, to save memory: see `Audiences.confirmed`.
    return (this.#peerWaits ??= new PeerWaits(channels.requestLoad)).until(confirmed);
  }

  /** Returns false if the client has unsubscribed, been removed or ended while its request was waiting. */
  #isWanted(channel: string, wish: Wish): boolean {
    return !this.#hasEnded && this.#subscribed.get(channel) === wish;
  }

  /** Ends a subscription that has failed with `error`. If a retry may succeed, the user gets a grace period. */
  #unsubscribeAfter(error: unknown, channel: string): void {
    // A full node grants grace periods only in the identity's channels. Otherwise, a client could fill its memory with
    // grace periods, by making `authorize` throw for one channel after another.
    const lacksRoom = this.#serving.channels.isFull && !this.#hasEnded && !this.#rights.isGiven(channel);
    this.#unsubscribe(channel, isPermanent(error) || lacksRoom);
  }

  /** Ends the client's subscription. If `isFinal` is false, the `leave` event waits for the grace period. */
  #unsubscribe(channel: string, isFinal = true): void {
    this.#subscribed.delete(channel);
    const { channels, clock } = this.#serving;
    if (!channels.unsubscribe(this.#connectionId, this.#sink, channel, isFinal)) return;
    (this.#leaves ??= new RecentLeaves(clock)).add(channel);
  }

  /** See `ConnectionSink.removedFrom`. */
  removedFrom(channel: string, by: RemovedBy): boolean {
    // After a renewal, all remaining rights come from the new credentials, so the client keeps them.
    if (by === "application") this.#rights.revoke(channel);
    return this.#subscribed.delete(channel);
  }

  /**
   * Must be called when the client has new credentials. Subscribes the client to the channels that the new
   * identity adds, and ends subscriptions that are no longer allowed. For `removed`, see `ClientRights.renew`.
   *
   * If `authorize` throws or times out, or if the node is overloaded, closes the connection, so that the SDK
   * reconnects and subscribes again. The SDK would not retry if only the subscription were ended.
   */
  async renewed(identity: IdentityCopy, removed: Iterable<string> = []): Promise<void> {
    const earlier: { channel: string; wish: Wish }[] = [], added: typeof earlier = [];
    for (const [channel, wish] of this.#subscribed) {
      if (wish.requests > 0 || this.#serving.channels.isSubscribed(this.#connectionId, channel)) {
        earlier.push({ channel, wish });
        continue;
      }
      // An earlier identity listed this channel, but the client has not entered it, for example because of
      // `connectionChannelsMax`.
      if (Object.hasOwn(identity.channels ?? {}, channel)) added.push({ channel, wish });
      else this.#subscribed.delete(channel);
    }
    for (const channel of this.#rights.renew(identity, removed)) {
      if (!this.#subscribed.has(channel)) added.push({ channel, wish: this.#wishFor(channel) });
      // A full node never refuses the channels of an identity.
      this.#wishFor(channel).isExtra = false;
    }
    // Rechecks the existing subscriptions before adding new ones, so that revoked subscriptions no longer
    // count towards the subscription limit.
    for (const wishes of [earlier, added]) {
      await this.#paced(
        wishes,
        ({ channel, wish }, onDecided) => this.#enterOrRevoke(channel, wish, onDecided),
      );
    }
  }

  async #enterOrRevoke(channel: string, wish: Wish, onDecided: () => void): Promise<void> {
    if (this.#hasEnded) return;
    const revoke: OnRefused = (error) => {
      // The subscription may have ended while `authorize` was deciding. Calling `revoke()` now could end a
      // newer subscription, such as one made with `add()`.
      if (this.#subscribed.get(channel) !== wish) return;
      if (isPermanent(error)) this.#serving.channels.revoke(this.#connectionId, this.#sink, channel);
      else if (!this.#hasEnded) this.#close(CLOSE.internal, reasonOf(error));
    };
    // Does not wait for the peers, because a silent peer would delay the channels that the renewal adds.
    const enter = (): Promise<void> =>
      this.#enter(channel, wish, { onRefused: revoke, onDecided, confirm: false });
    await this.#counted(0, enter, revoke).catch((thrown) => {
      // `backpressure` means that the client is in too many channels. It is logged, because a renewal has no reply
      // that could report it. Other errors need no action: `revoke` has handled them, or the connection is closed.
      if (!hasCode(thrown, "backpressure")) return;
      this.#serving.logger.error("cannot subscribe a client to a channel of its renewed identity", {
        connectionId: this.#connectionId,
        channel,
        reason: reasonOf(thrown),
      });
    });
  }

  /**
   * Checks the client's right to publish. Concurrent publications to one channel share one check, because
   * separate checks could finish out of order and reorder the publications.
   *
   * If the client is also subscribing to the channel, a new check waits until `authorize` has decided on the
   * subscription. Otherwise, a publication could overtake the subscription, and the client would not receive
   * its own message. A publication that shares an older check can still overtake the subscription.
   */
  #checkPublishing(channel: string): Promise<unknown> {
    const checks = this.#publishChecks ??= new OrderedNameMap<PublishCheck>();
    const pending = checks.get(channel);
    if (pending !== undefined) return pending.share();
    let publications = 1;
    const start = (): Promise<unknown> =>
      this.#rights.check("publish", channel, undefined, () => publications);
    // If the right is cached, `start()` does not wait. All waiting publications would then start in one turn.
    const pace = (): Promise<void> =>
      this.#serving.channels.answerJobs.spend(publications * ANSWER_MS, this.#rights);
    const result = this.#subscribed.get(channel)?.decision?.promise.then(pace).then(start) ?? start();
    checks.set(channel, {
      share() {
        publications++;
        return result;
      },
    });
    const forget = (): void => void checks.delete(channel);
    result.then(forget, forget);
    return result;
  }
}

/** Returns a FlotillaError unchanged, and converts any other error to one with the code `malformed`. */
export function asChannelError(thrown: unknown): FlotillaError {
  if (thrown instanceof FlotillaError) return thrown;
  return new FlotillaError("malformed", `cannot use a channel: ${reasonOf(thrown)}`);
}

/**
 * Whether a subscription has failed permanently. Returns false if a retry may succeed: `authorize` has failed, the
 * node is overloaded or full, or the connection has closed.
 */
function isPermanent(error: unknown): boolean {
  return !hasCode(error, "handler-failed") && !hasCode(error, "closed");
}

/** Returns the `info` to set as JSON text, or undefined to keep the current one, which may come from `add()`. */
function newInfoOf({ grant, applied }: Wish): string | undefined {
  // A cached grant applies only once, because the application may have called `add()` since.
  if (grant === applied) return undefined;
  // If the previous grant had an `info` and the new grant has none, clears the `info`.
  return grant?.info === undefined && applied?.info !== undefined ? "null" : grant?.info;
}

function emptyReply(): string {
  return "";
}

function textOf(data: string | Bytes): string {
  if (typeof data !== "string") {
    throw new FlotillaError("malformed", "cannot answer a channel request: its payload must be text");
  }
  if (data.length <= REQUEST_CHARACTERS_MAX) return data;
  const rule = `its name may have at most ${CHANNEL_BYTES_MAX} bytes`;
  throw new FlotillaError(
    "invalid-option",
    `cannot use a channel: ${rule}, and the request has ${data.length} characters`,
  );
}
