/** Handles one client's commands about its subscriptions. */
import { channelAudience, userAudience } from "../../delivery/channel/audiences.ts";
import { checkChannelName } from "../../delivery/channel/contract.ts";
import { Turns } from "../../server/gateway/turns.ts";
import { OrderedNameMap } from "../../lib/collections/name_map.ts";
import { FlotillaError, hasCode, shown } from "../../lib/errors.ts";
import { Scheduler } from "../../lib/load/scheduler.ts";
import { refusal, UNSUBSCRIBE } from "./codes.ts";
import type { Gate, Place } from "./gate.ts";
import type { IdentifyToken, Link } from "./link.ts";
import { channelOf, infoOf } from "./pushes.ts";
import { type Beginning, Recovery } from "./recovery.ts";
import type { Lifetime, Pairs, SubscribeRequest, SubscribeResult } from "./schema.ts";
import { lifetimeOf, type Permit, permitOf } from "./tokens.ts";

/** How long a granted subscription waits for other nodes to confirm it, in ms. After 5 s, the SDKs would reconnect. */
const CONFIRMATION_MS_MAX = 2_500;
/** What the scheduler counts for checking a token. */
const TOKEN_STEPS = 200;
/** How many tokens of one client are checked at a time. */
const TOKEN_CHECKS_MAX = 32;

export interface SubscriptionSettings {
  readonly identify: IdentifyToken | undefined;
  /** Whether the clients of a channel get its join and leave events without asking. */
  readonly pushesJoinLeave: (channel: string) => boolean;
}

export class Subscriptions {
  readonly #link: Link;
  readonly #gate: Gate;
  readonly #recovery: Recovery;
  readonly #settings: SubscriptionSettings;
  /** For each channel, settles when its latest command has been answered. */
  readonly #turns = new OrderedNameMap<Promise<void>>();
  /** Created on first use, to save memory. */
  #checks: Turns | undefined;

  constructor(gate: Gate, settings: SubscriptionSettings) {
    this.#link = gate.link;
    this.#gate = gate;
    this.#recovery = new Recovery(gate);
    this.#settings = settings;
  }

  /** Makes the subscriptions of the client's identity and its inbox, and passes them to `send`. `asked` has its positions. */
  async connect(asked: Pairs<SubscribeRequest>, send: (subs: Pairs<SubscribeResult>) => void): Promise<void> {
    const gate = this.#gate,
      { node, client, outbox } = this.#link,
      { userId, channels = {} } = client.identity;
    const since = node.clock.now(), requests = new OrderedNameMap<SubscribeRequest>();
    for (const [channel, request] of asked) requests.set(channel, { ...request, flag: 0 });
    const audiences = Object.keys(channels).map(channelAudience), inbox = userId && userAudience(userId);
    if (inbox && node.channels.histories.subscriberOf(inbox, outbox) !== undefined) audiences.push(inbox);
    const all = await Promise.all(audiences.map(async (audience) => {
      const place = gate.add(audience, true), channel = channelOf(audience);
      const isWatching = audience !== inbox && await this.#join(channel, false);
      return {
        place,
        channel,
        isWatching,
        ...await this.#recovery.find(place, requests.get(channel) ?? {}, since),
      };
    }));
    const kept = all.filter(({ place }) => gate.has(place));
    send(kept.map(({ channel, result }) => [channel, result]));
    for (const each of kept) this.#begin(each.channel, each, each.isWatching);
  }

  /** Passes the result to `send`, and only then lets publications follow. */
  subscribe(request: SubscribeRequest, send: (result: SubscribeResult) => void): Promise<void> {
    const gate = this.#gate, { channel = "", token = "" } = request, audience = channelAudience(channel);
    return this.#inTurn(channel, async () => {
      const since = this.#link.node.clock.now(), known = gate.placeOf(audience);
      checkSupported(request);
      if (known?.isServers === true || channel === this.#link.inbox) {
        throw refusal("alreadySubscribed", `the server has subscribed this client to ${shown(channel)}`);
      }
      const place = known ?? gate.add(audience, false);
      gate.close(place);
      try {
        const permit = token === "" ? undefined : await this.#check(token, channel);
        const lifetime = this.#permit(place, permit);
        const isWatching = await this.#join(channel, request.join_leave === true);
        const beginning = await this.#recovery.find(place, request, since, permit !== undefined);
        if (!gate.has(place)) throw removed(channel);
        send({ ...beginning.result, ...lifetime });
        this.#begin(channel, beginning, isWatching);
      } catch (thrown) {
        if (gate.has(place)) await this.#leave(channel);
        throw thrown;
      }
    });
  }

  unsubscribe(channel: string): Promise<void> {
    return this.#inTurn(channel, () => this.#leave(channel));
  }

  refresh(channel: string, token: string): Promise<Lifetime> {
    return this.#inTurn(channel, async () => {
      const permit = await this.#check(token, channel), place = this.#gate.placeOf(channelAudience(channel));
      if (place === undefined || place.isServers) throw removed(channel);
      return this.#permit(place, permit);
    });
  }

  #inTurn<Result>(channel: string, handle: () => Promise<Result>): Promise<Result> {
    checkChannelName(channel);
    const handled = this.#turns.get(channel)?.then(handle) ?? handle();
    const forget = (): void => void (this.#turns.get(channel) === turn && this.#turns.delete(channel));
    const turn = handled.then(forget, forget);
    this.#turns.set(channel, turn);
    return handled;
  }

  /** Subscribes the connection. Resolves with whether it gets join and leave events. */
  async #join(channel: string, wantsEvents: boolean): Promise<boolean> {
    const { node: { channels, clock }, client } = this.#link;
    const isOffered = !wantsEvents && this.#settings.pushesJoinLeave(channel) &&
      channels.hasPresence(channel);
    const presence = wantsEvents ||
      (isOffered && await client.rights.check("presence", channel).then(() => true, (thrown) => {
        if (hasCode(thrown, "unauthorized")) return false;
        throw thrown;
      }));
    const { promise, resolve, reject } = Promise.withResolvers<unknown>();
    const wasMember = channels.isSubscribed(client.connectionId, channel);
    // For a member, the wait may still be for `authorize`.
    const timer = wasMember ? undefined : clock.timer(CONFIRMATION_MS_MAX, () => {
      if (channels.isSubscribed(client.connectionId, channel)) resolve(undefined);
    });
    this.#link.call({ kind: "subscribe", channel, presence }).then(resolve, reject);
    await promise.finally(() => timer?.cancel());
    return presence;
  }

  /** A client hears of its own joining, too. */
  #begin(channel: string, { begin }: Beginning, isWatching: boolean): void {
    const { node, outbox } = this.#link,
      member = isWatching ? node.channels.memberOf(channel, outbox) : undefined;
    if (member !== undefined) this.#link.push({ channel, join: { info: infoOf(member) } });
    begin();
  }

  async #leave(channel: string): Promise<void> {
    const left = this.#link.call({ kind: "unsubscribe", channel });
    this.#gate.left(channelAudience(channel));
    await left;
  }

  /** Resolves with undefined on a node that has no `authenticate`, where `authorize` alone decides. */
  #check(token: string, channel: string): Promise<Permit | undefined> {
    const { node: { clock }, client, outbox } = this.#link, { identify } = this.#settings;
    const check = async (): Promise<Permit | undefined> => {
      await Scheduler.of(clock).admit("request", client.rights.requests, TOKEN_STEPS);
      if (!outbox.open) throw removed(channel);
      return identify && permitOf(await identify(token), channel, client.identity.original);
    };
    const checks = this.#checks ??= new Turns(TOKEN_CHECKS_MAX);
    return new Promise((resolve, reject) => void checks.take(() => check().then(resolve, reject)));
  }

  /** Makes `place` depend on `permit`, or without one on `authorize`. */
  #permit(place: Place, permit: Permit | undefined): Lifetime {
    const { node: { clock }, client, outbox } = this.#link, channel = channelOf(place.audience);
    if (!this.#gate.has(place) || !outbox.open) throw removed(channel);
    const expiresAt = permit?.expiresAt ?? Infinity;
    const wait = (): void => {
      const leftMs = expiresAt - clock.wallTime();
      // Timers do not notice when the system clock jumps.
      if (leftMs > 0) return void (place.expiry = clock.timer(Math.min(leftMs, 60_000), wait));
      void this.#leave(channel);
      this.#link.push({
        channel,
        unsubscribe: { code: UNSUBSCRIBE.expired, reason: "subscription expired" },
      });
    };
    client.rights.vouch(channel, permit?.grant);
    place.expiry?.cancel();
    if (expiresAt !== Infinity) {
      place.expiry = clock.timer(Math.min(Math.max(expiresAt - clock.wallTime(), 1), 60_000), wait);
    }
    return lifetimeOf(expiresAt, clock.wallTime());
  }
}

function checkSupported({ tf, type = 0 }: SubscribeRequest): void {
  if (tf === undefined && type === 0) return;
  const feature = type === 0 ? "filters by tags" : "maps and shared polls";
  throw new FlotillaError(
    "unsupported",
    `cannot subscribe: this server has no ${feature}; use a plain subscription`,
  );
}

function removed(channel: string): FlotillaError {
  return new FlotillaError("unauthorized", `this client is no longer subscribed to ${shown(channel)}`);
}
