import { channelAudience } from "../../delivery/channel/audiences.ts";
import { checkChannelName } from "../../delivery/channel/contract.ts";
import type { MemberChange } from "../../delivery/channel/subscriptions.ts";
import type { CarriedSubscription } from "../../delivery/channel/transfers.ts";
import type { RemovedBy } from "../../delivery/connection/sink.ts";
import { OrderedNameMap } from "../../lib/collections/name_map.ts";
import { FlotillaError, hasCode, reasonOf, shown } from "../../lib/errors.ts";
import { Scheduler } from "../../lib/load/scheduler.ts";
import type { TimeShare } from "../../lib/load/time_share.ts";
import { CLOSE } from "../../lib/net/close_codes.ts";
import {
  type ChannelCall,
  DONE,
  failed,
  type LogCall,
  type PublishCall,
  type Result,
  type StateChange,
} from "../../protocol/commands.ts";
import type { Grant, IdentityCopy } from "./admission.ts";
import { asChannelError } from "./channel_errors.ts";
import { ChannelUses, type ClientSink } from "./channel_uses.ts";
import { ClientLogs } from "./client_logs.ts";
import { ClientRights, type LateRemoval, type OnRefused, VERBS } from "./client_rights.ts";
import type { RequestKey } from "./publication_ids.ts";
import { type JudgePublication, PublishGate } from "./publish_gate.ts";
import { RequestWindow } from "./request_window.ts";
import type { Connection } from "../../node/connection.ts";
import type { Node } from "../../node/node.ts";
import type { RouteOptions } from "./options.ts";

/** What the scheduler counts for a channel of an identity, for a requested subscription, and for leaving a channel. */
export const JOIN_STEPS = 30;
const SUBSCRIBE_STEPS = 100;
const LEAVE_STEPS = 300;
/** How many channels of a URL or a renewal start together. */
const BATCH = 16;
/**
 * By how many a client's subscriptions that wait for peers may exceed `connectionChannelsMax`. The links must carry
 * each change. If one client made changes faster than that, everybody's subscriptions would wait.
 */
const SURPLUS_WAITS_MAX = 1_000;
/** A client can subscribe to this many channels even if the node has reached `nodeSubscriptionsMax`. */
export const OWN_CHANNELS = 16;
export const NODE_IS_FULL = "the node has too many subscriptions (nodeSubscriptionsMax)";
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
  /** Set once the client has sent a request for the subscription. An identity or a URL may name a channel, too. */
  isRequested?: boolean;
  /** Whether a renewal is about to check the subscription again. */
  isDue?: boolean;
  /** Set until the latest subscribe request is granted or refused, and resolved at that time. */
  decision?: PromiseWithResolvers<void> | undefined;
}

interface EnterOptions {
  /** The permission check waits for this promise. */
  readonly pause?: Promise<void> | undefined;
  /** See `ClientRights.check`. */
  readonly onRefused: OnRefused;
  /** Called when the permission check has ended, whatever its result. */
  readonly onDecided?: () => void;
  /** See `SubscribeOptions`. */
  readonly confirm: boolean;
  readonly state?: StateChange | undefined;
}

/** Keeps one client's subscriptions in line with its requests and its rights. */
export class ClientChannels {
  readonly #node: Node;
  readonly #connection: Connection<ClientSink>;
  readonly #rights: ClientRights;
  readonly #scheduler: Scheduler;
  readonly #window: RequestWindow;
  readonly #userId: string | null;
  readonly #judge: JudgePublication | undefined;
  /** Created on first use, to save memory. */
  #ownUses: ChannelUses | undefined;
  #ownLogs: ClientLogs | undefined;
  #hasEnded = false;
  /** How many subscribe requests are neither granted nor refused. Spares each publication a search. */
  #undecided = 0;
  /**
   * The channels to which the client is subscribed, or will be as soon as `authorize` has answered. Excludes
   * channels to which the application has added the client.
   */
  readonly #subscribed = new OrderedNameMap<Wish>();

  constructor(
    node: Node,
    authorize: RouteOptions["authorize"],
    connection: Connection<ClientSink>,
    identity: IdentityCopy,
    judge?: JudgePublication,
  ) {
    this.#judge = judge;
    this.#node = node;
    this.#connection = connection;
    this.#userId = identity.userId ?? null;
    this.#rights = new ClientRights(node, authorize, connection.id, identity);
    this.#scheduler = Scheduler.of(node.clock);
    this.#window = new RequestWindow(node.channels.requestBudget);
  }

  /**
   * Subscribes a new client to the channels of its identity and its URL. Closes the socket if a subscription
   * fails.
   */
  subscribeInitially(inIdentity: readonly string[], inUrl: readonly string[]): void {
    // The window does not count the identity's channels. If they waited for a slow peer, a client could fill this
    // node's memory by reconnecting.
    for (const channel of inIdentity) {
      // The client was removed during its handshake.
      if (!this.#rights.isGiven(channel)) continue;
      void this.#closeIfFailed(this.subscribe(channel, false, { confirm: false }));
    }
    const subscribe = (channel: string): Promise<void> =>
      this.#closeIfFailed(this.#subscribeCounted(channel, false, 0));
    void this.#startEach(inUrl, this.#rights.requests, subscribe);
  }

  /**
   * Calls `start` for one item after the other, as fast as `share` allows, and waits for all results. Skips the
   * remaining items once the client has ended. `start` must not reject.
   */
  async #startEach<Item>(
    items: readonly Item[],
    share: TimeShare,
    start: (item: Item) => Promise<void>,
  ): Promise<void> {
    const results: Promise<void>[] = [];
    for (let at = 0; at < items.length; at += BATCH) {
      const batch = items.slice(at, at + BATCH);
      const pause = this.#scheduler.admit("request", share, SUBSCRIBE_STEPS * batch.length);
      if (pause !== undefined) await pause;
      for (const item of batch) if (!this.#hasEnded) results.push(start(item));
    }
    await Promise.all(results);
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
    this.#connection.sink.close(code, reason);
  }

  /** Handles a publication whose payload has this `length`. Never rejects. */
  publish(call: PublishCall, length: number, request: RequestKey): Promise<Result> {
    return this.#window.take(length)
      ? this.#uses.publish(call, length, request)
      : Promise.resolve(failed(this.#overloaded("backpressure")));
  }

  /** Handles a call whose payload has this `length`. Rejects with the error to send to the client. */
  async answer(call: Exclude<ChannelCall, PublishCall> | LogCall, length: number): Promise<Result> {
    switch (call.kind) {
      case "subscribe": {
        const { channel, presence, state } = call;
        checkChannelName(channel);
        const hasHistory = this.#node.channels.histories.rules.own(channelAudience(channel)) !== undefined;
        const subscribed = this.#subscribeCounted(channel, presence, SUBSCRIBE_STEPS, state);
        const wish = this.#subscribed.get(channel);
        if (wish !== undefined) wish.isRequested = true;
        // Avoids `await`: a suspended function takes memory, and an unresponsive peer can delay the reply for seconds.
        return subscribed.then(hasHistory ? withHistory : withoutHistory);
      }
      case "unsubscribe":
        this.#unsubscribe(call.channel);
        this.#rights.requests.charge(LEAVE_STEPS);
        return DONE;
      case "state":
        await this.#counted(length, () => this.#uses.setState(call.channel, call.state));
        return DONE;
      case "members":
        return {
          kind: "members",
          list: await this.#counted(length, () => this.#uses.members(call.channel, call.encode)),
        };
      case "credit":
        return await this.#logs.answer(call);
      default:
        return await this.#counted(length, () => this.#logs.answer(call));
    }
  }

  /**
   * Calls `handle`, and counts the request in the window until it has finished. `length` is the length of the
   * request's payload. If the node is overloaded, rejects with `backpressure` instead.
   *
   * Only subscriptions pass `onRefused`. Their refusal has the code `handler-failed`, as if `authorize` had timed
   * out, so that clients try again later. `backpressure` would mean that the client is in too many channels.
   */
  async #counted<Reply>(length: number, handle: () => Promise<Reply>, onRefused?: OnRefused): Promise<Reply> {
    if (!this.#window.take(length)) {
      const error = this.#overloaded(onRefused === undefined ? "backpressure" : "handler-failed");
      onRefused?.(error);
      throw error;
    }
    try {
      return await handle();
    } finally {
      this.#window.give(length);
    }
  }

  #overloaded(code: "backpressure" | "handler-failed"): FlotillaError {
    this.#node.tally.countRejection("too-many");
    const why = "the node is overloaded; try again later, with fewer requests at once";
    return new FlotillaError(code, `cannot use a channel: ${why}`);
  }

  /**
   * Like `subscribe()`, but within the node's limits. A full node refuses with the same code as an overloaded
   * one: see `#counted()`.
   */
  #subscribeCounted(channel: string, presence: boolean, steps: number, state?: StateChange): Promise<void> {
    const isExtra = this.#isExtra(channel);
    if (this.#node.channels.audiences.isFull && isExtra) {
      return Promise.reject(this.#refuse(channel, NODE_IS_FULL));
    }
    // A refusal also unsubscribes the client, because the SDK then considers itself unsubscribed.
    return this.#counted(
      channel.length + (state?.json.length ?? 0),
      () => this.subscribe(channel, presence, { isExtra, steps, state }),
      (error) => this.#unsubscribeAfter(error, channel),
    );
  }

  /** Logs the refusal of a subscription that may succeed later, and returns the error to send to the client. */
  #refuse(channel: string, why: string): FlotillaError {
    this.#node.tally.countRejection("too-many");
    this.#node.logger.warn(`refused a client: ${why}`, { connectionId: this.#connection.id, channel });
    const message = `cannot ${VERBS.subscribe} ${shown(channel)}: ${why}; try again later`;
    return new FlotillaError("handler-failed", message);
  }

  /** Whether a full node must refuse a subscription to `channel`. */
  #isExtra(channel: string): boolean {
    return this.#subscribed.size >= OWN_CHANNELS && !this.#subscribed.has(channel) &&
      !this.#rights.isGiven(channel) && !this.#node.channels.isSubscribed(this.#connection.id, channel);
  }

  get #uses(): ChannelUses {
    return this.#ownUses ??= new ChannelUses({
      node: this.#node,
      rights: this.#rights,
      gate: this.#judge && new PublishGate(this.#node, this.#rights, this.#judge, this.#userId),
      window: this.#window,
      connection: this.#connection,
      sender: { connectionId: this.#connection.id, userId: this.#userId },
      decisionOn: (channel) =>
        this.#undecided > 0 ? this.#subscribed.get(channel)?.decision?.promise : undefined,
      hasEnded: () => this.#hasEnded,
    });
  }

  get #logs(): ClientLogs {
    return this.#ownLogs ??= new ClientLogs({
      node: this.#node,
      rights: this.#rights,
      window: this.#window,
      connectionId: this.#connection.id,
      outbox: () => this.#hasEnded ? undefined : this.#connection.outbox,
      decision: () => this.#connection.sink.standing?.decision,
    });
  }

  /** Must be called once the client's socket has closed. May also be called earlier, while it closes. Idempotent. */
  ended(): void {
    this.#hasEnded = true;
    // A slow handler may keep the closed connection in memory.
    this.#subscribed.clear();
    this.#ownLogs?.ended();
    this.#window.abandon();
    this.#rights.ended();
  }

  /**
   * Subscribes the client to `channel` if the client is authorized. If the most recent call for a channel
   * fails, the client also loses its existing subscription to that channel. For `isExtra`, see `Wish`.
   * For `confirm`, see `SubscribeOptions`. With `steps`, the call first waits for that much of the client's time.
   */
  async subscribe(
    channel: string,
    presence = false,
    { isExtra = false, confirm = true, steps = 0, state }:
      & { isExtra?: boolean; confirm?: boolean; steps?: number }
      & Pick<EnterOptions, "state"> = {},
  ): Promise<void> {
    checkChannelName(channel);
    const wish = this.#wishFor(channel);
    const request = ++wish.requests;
    wish.isExtra ||= isExtra;
    // Once a client has asked for presence, it gets `join` and `leave` events until it leaves the channel.
    // The `presence` permission is therefore checked even if a later request does not ask for presence.
    wish.presence ||= presence;
    const decision = wish.decision = Promise.withResolvers();
    this.#undecided++;
    const onDecided = (): void => {
      this.#undecided--;
      decision.resolve();
      if (wish.decision === decision) wish.decision = undefined;
    };
    const undo: OnRefused = (error) => {
      if (this.#subscribed.get(channel) !== wish || wish.requests !== request) return;
      this.#unsubscribeAfter(error, channel);
    };
    try {
      const pause = steps === 0 ? undefined : this.#scheduler.admit("request", this.#rights.requests, steps);
      await this.#enter(channel, wish, { pause, onRefused: undo, onDecided, confirm, state });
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
    { pause, onRefused, onDecided, confirm, state }: EnterOptions,
  ): Promise<void> {
    const { presence } = wish;
    let change: MemberChange | undefined;
    try {
      if (pause !== undefined) await pause;
      // Comes first, so that a right to subscribe cannot be revoked while this waits.
      if (state !== undefined) change = await this.#allowedState(channel, state);
      wish.grant = await this.#rights.check("subscribe", channel, onRefused);
      if (presence) {
        await this.#rights.check("presence", channel, onRefused);
        const steps = this.#isWanted(channel, wish) ? this.#node.channels.watchSteps(channel) : 0;
        if (steps > 0) await this.#scheduler.admit("request", this.#rights.requests, steps);
      }
    } finally {
      onDecided?.();
    }
    if (!this.#isWanted(channel, wish)) return;
    const info = newInfoOf(wish);
    const { channels } = this.#node;
    const isNew = !channels.isSubscribed(this.#connection.id, channel);
    // The node may have become full while `authorize` was deciding.
    if (isNew && wish.isExtra && channels.audiences.isFull) throw this.#refuse(channel, NODE_IS_FULL);
    const isChange = isNew || info !== undefined || change !== undefined;
    // A renewal has `confirm` set to false, but it can complete a subscribe request that is still pending. The limit on
    // waits for peers must also apply to such a request.
    const isRequested = confirm || (isNew && !this.#rights.isGiven(channel));
    const isFull = this.#window.unconfirmed >= channels.connectionChannelsMax + SURPLUS_WAITS_MAX;
    if (isChange && isRequested && isFull) throw this.#refuse(channel, TOO_MANY_WAITS);
    const confirmed = this.#connection.subscribe(channel, {
      info,
      presence,
      confirm,
      state: change,
    });
    wish.applied = wish.grant;
    if (!confirm) return;
    // Does not await, to save memory: see `Audiences.confirmed`.
    return this.#window.until(confirmed);
  }

  /** A state that is not allowed any more must not keep the client out of the channel. */
  async #allowedState(channel: string, state: StateChange): Promise<MemberChange | undefined> {
    const { channels } = this.#node;
    try {
      await this.#rights.check("publish", channel);
      if (channels.isSubscribed(this.#connection.id, channel)) {
        this.#rights.requests.charge(channels.presenceSteps(channel) / 2);
      }
      return channels.stateChange(channel, state);
    } catch (thrown) {
      // The client subscribes again after this error, and so keeps its state.
      if (hasCode(thrown, "handler-failed")) throw thrown;
      return undefined;
    }
  }

  /** Returns false if the client has unsubscribed, been removed or ended while its request was waiting. */
  #isWanted(channel: string, wish: Wish): boolean {
    return !this.#hasEnded && this.#subscribed.get(channel) === wish;
  }

  /** Ends a subscription that has failed with `error`. If a retry may succeed, the user gets a grace period. */
  #unsubscribeAfter(error: unknown, channel: string): void {
    // A full node grants grace periods only in the identity's channels. Otherwise, a client could fill its memory with
    // grace periods, by making `authorize` throw for one channel after another.
    const lacksRoom = this.#node.channels.audiences.isFull && !this.#hasEnded &&
      !this.#rights.isGiven(channel);
    this.#unsubscribe(channel, isPermanent(error) || lacksRoom);
  }

  /** Ends the client's subscription. If `isFinal` is false, the `leave` event waits for the grace period. */
  #unsubscribe(channel: string, isFinal = true): void {
    this.#subscribed.delete(channel);
    const { channels } = this.#node;
    if (!this.#connection.unsubscribe(channel, isFinal)) return;
    // Charges for the joining, too. If joining cost at once, a reconnect to many large channels would have to wait.
    this.#rights.requests.charge(channels.presenceSteps(channel));
  }

  get rights(): Pick<ClientRights, "check" | "vouch" | "hasVouched" | "requests"> {
    return this.#rights;
  }

  /** See `ConnectionSink.wishFor`. */
  wishFor(channel: string): { readonly presence: boolean } | undefined {
    const wish = this.#subscribed.get(channel);
    return wish && { presence: wish.presence };
  }

  /** See `ConnectionSink.hasAskedFor`. */
  hasAskedFor(channel: string): boolean {
    return this.#subscribed.get(channel)?.isRequested === true;
  }

  /** Checks the subscriptions that the client has brought from another node, as after a renewal. */
  recheck(subscriptions: readonly CarriedSubscription[]): void {
    const due = subscriptions.flatMap(({ channel, wish }) =>
      wish === undefined || !this.#node.channels.isSubscribed(this.#connection.id, channel)
        ? []
        : { channel, wish: Object.assign(this.#wishFor(channel), wish) }
    );
    void this.#startEach(
      due,
      this.#rights.rechecks,
      ({ channel, wish }) => this.#enterOrRevoke(channel, wish),
    );
  }

  /** See `ConnectionSink.doubtRights`. */
  doubt(channel: string, removal: LateRemoval): void {
    this.#rights.revoke(channel, removal);
    this.#ownUses?.doubt();
    const wish = this.#subscribed.get(channel);
    if (wish !== undefined) void this.#enterOrRevoke(channel, wish);
  }

  /** Forgets all rights that `authorize` has given, also those of publications that wait. */
  doubtAll(): void {
    this.#rights.doubt();
    this.#ownUses?.doubt();
  }

  /** Ends the subscriptions and the readers of logs that are no longer allowed. Fails like `renewed()`. */
  async recheckAll(): Promise<void> {
    const { channels } = this.#node;
    const due = [...this.#subscribed].filter(([channel, { requests }]) =>
      requests > 0 || channels.isSubscribed(this.#connection.id, channel)
    );
    await Promise.all([
      this.#ownLogs?.recheck(),
      this.#startEach(due, this.#rights.rechecks, ([channel, wish]) => this.#enterOrRevoke(channel, wish)),
    ]);
  }

  /** See `ConnectionSink.removedFrom`. */
  removedFrom(channel: string, by: RemovedBy): boolean {
    // After a renewal, all remaining rights come from the new credentials, so the client keeps them.
    if (by === "application") {
      this.#rights.revoke(channel);
      this.#ownUses?.doubt(channel);
    }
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
      if (wish.requests > 0 || this.#node.channels.isSubscribed(this.#connection.id, channel)) {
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
    void this.#ownLogs?.recheck();
    // Rechecks the existing subscriptions before adding new ones, so that revoked subscriptions no longer
    // count towards the subscription limit.
    for (const wishes of [earlier, added]) {
      // A check that an earlier renewal has not started yet will use the new credentials, too.
      const due = wishes.filter(({ wish }) => wish.isDue !== true);
      for (const { wish } of due) wish.isDue = true;
      await this.#startEach(
        due,
        this.#rights.rechecks,
        ({ channel, wish }) => this.#enterOrRevoke(channel, wish),
      );
    }
  }

  async #enterOrRevoke(channel: string, wish: Wish): Promise<void> {
    wish.isDue = false;
    const revoke: OnRefused = (error) => {
      // The subscription may have ended while `authorize` was deciding. Calling `revoke()` now could end a
      // newer subscription, such as one made with `add()`.
      if (this.#subscribed.get(channel) !== wish) return;
      if (isPermanent(error)) this.#connection.revoke(channel);
      else if (!this.#hasEnded) this.#close(CLOSE.internal, reasonOf(error));
    };
    // Does not wait for the peers, because a silent peer would delay the channels that the renewal adds.
    const enter = (): Promise<void> => this.#enter(channel, wish, { onRefused: revoke, confirm: false });
    await this.#counted(0, enter, revoke).catch((thrown) => {
      // `backpressure` means that the client is in too many channels. It is logged, because a renewal has no reply
      // that could report it. Other errors need no action: `revoke` has handled them, or the connection is closed.
      if (!hasCode(thrown, "backpressure")) return;
      this.#node.logger.error("cannot subscribe a client to a channel of its renewed identity", {
        connectionId: this.#connection.id,
        channel,
        reason: reasonOf(thrown),
      });
    });
  }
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

function withHistory(): Result {
  return { kind: "subscribed", hasHistory: true };
}

function withoutHistory(): Result {
  return { kind: "subscribed", hasHistory: false };
}
