import { channelAudience } from "../../delivery/channel/audiences.ts";
import { Semaphore } from "../../lib/semaphore.ts";
import type { ConnectionSink } from "../../delivery/connection/sink.ts";
import { hex } from "../../lib/bytes.ts";
import { OrderedNameMap } from "../../lib/collections/name_map.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { Scheduler } from "../../lib/load/scheduler.ts";
import { withoutDetails } from "../../store/log/refusals.ts";
import type { ProducerMark } from "../../store/log/store.ts";
import type { MembersEncoder, PublishCall, Result, StateChange } from "../../protocol/commands.ts";
import type { Frame } from "../../protocol/contract.ts";
import { channelFailure } from "./channel_errors.ts";
import { ANSWER_STEPS, type ClientRights, VERBS } from "./client_rights.ts";
import type { RequestKey } from "./publication_ids.ts";
import type { PublishGate } from "./publish_gate.ts";
import type { RequestWindow } from "./request_window.ts";
import type { Connection } from "../../node/connection.ts";
import type { Node } from "../../node/node.ts";
import type { Standing } from "./standing.ts";

/**
 * How many copies of a client's publications may be under way. All channels share one queue on each node, so further
 * publications wait here. Each counts as many copies as the client's recent ones had, within `COPIES_RANGE`.
 */
const COPIES_MAX = 40_000;
const COPIES_RANGE = { min: 80, first: 600, max: 10_000 };

/** What the scheduler counts for checking a state, and for telling the other nodes. */
const STATE_STEPS = 300;

const KEPT = {}, EPHEMERAL = { ephemeral: true };

/** No literal, because it waits for the store: see "Garbage" in src/lib/README.md. */
class ClientMark implements ProducerMark {
  readonly id: string;
  readonly epoch = 0;
  readonly sequence: number;
  readonly previous: number;
  readonly checksum = 0;

  constructor(id: string, { sequence, previous }: NonNullable<PublishCall["once"]>) {
    this.id = id;
    this.sequence = sequence;
    this.previous = previous;
  }
}

/** A pending check of the right to publish, which the client's publications to one channel share. */
interface PublishCheck {
  /** Counts one more publication, and returns the result of the check. */
  share(): Promise<unknown>;
}

export interface ClientSink extends ConnectionSink {
  /** Undefined while no order has come, and the client has not gone. */
  readonly standing?: Standing | undefined;
  /** Whether the client is being closed or redirected, and gets no more messages. */
  readonly isClosing?: boolean;
}

interface ChannelUser {
  readonly node: Node;
  readonly rights: ClientRights;
  /** Undefined without `onPublish`. */
  readonly gate: PublishGate | undefined;
  readonly window: RequestWindow;
  readonly connection: Connection<ClientSink>;
  readonly sender: { readonly connectionId: string; readonly userId: string | null };
  /** Resolves when the client's pending subscription to `channel` is granted or refused. */
  decisionOn(channel: string): Promise<void> | undefined;
  hasEnded(): boolean;
}

/** Handles one client's publications and requests for member lists, in order with its subscriptions. */
export class ChannelUses {
  readonly #client: ChannelUser;
  readonly #underWay = new Semaphore(COPIES_MAX);
  /** How many publications wait for a check, for `onPublish` or for their turn. Later ones must wait behind them. */
  #held = 0;
  /** Counts the events that may have taken a right away. A held publication is checked again if this has changed. */
  #doubts = 0;
  /** For each channel from which the client was removed while publications were held: `#doubts` after that. */
  #removals: OrderedNameMap<number> | undefined;
  /** Keeps the order of the publications that are checked again, and of those behind them. */
  readonly #confirming = new Semaphore(1);
  /** A connection has only one, because a history remembers each. */
  #producerId: string | undefined;
  #recentCopies = COPIES_RANGE.first;
  /**
   * The pending checks of the right to publish, by channel. Undefined until the client publishes, to save
   * memory.
   */
  #publishChecks: OrderedNameMap<PublishCheck> | undefined;
  /** For each channel, resolves when the latest request for its members has been answered. Created on first use. */
  #listings: OrderedNameMap<Promise<void>> | undefined;

  /** Settles when the latest state is set. */
  #settingState: Promise<unknown> | undefined;

  constructor(client: ChannelUser) {
    this.#client = client;
  }

  /**
   * Never rejects. The window must have taken `length`. A publication passes its check, `onPublish` and its turn. If it
   * needs none of them, and no earlier one is held there, it goes on at once.
   */
  publish(call: PublishCall, length: number, request: RequestKey): Promise<Result> {
    const { channel, once, isEphemeral } = call,
      { node, gate } = this.#client,
      copies = this.#recentCopies;
    if (
      once?.isRetry && node.channels.histories.rules.forPublishing(channelAudience(channel)) === undefined
    ) {
      const error = new FlotillaError(
        "unsupported",
        `cannot repeat a publication in ${shown(channel)}: it has no history`,
      );
      return Promise.resolve(this.#ended(length, 0, channelFailure(error)));
    }
    const check = this.#checkPublishing(channel);
    const isHeld = check !== undefined || gate !== undefined || isEphemeral || this.#held > 0;
    return isHeld || !this.#underWay.tryTake(copies)
      ? this.#hold(call, length, request, check)
      : this.#send(call, length, request, call.data, copies);
  }

  async #hold(
    call: PublishCall,
    length: number,
    request: RequestKey,
    check?: Promise<unknown>,
  ): Promise<Result> {
    const { channel, isEphemeral } = call, { node, gate } = this.#client;
    const doubts = this.#doubts;
    const confirm = (): Promise<void> | undefined =>
      this.#isDoubted(doubts) ? this.#confirm(channel, doubts) : undefined;
    let data: string | Uint8Array = call.data, copies = 0;
    this.#held++;
    try {
      await check;
      if (isEphemeral) node.channels.demand(channel, "ephemeral");
      if (gate !== undefined) data = await gate.pass(call, request, confirm);
      await this.#underWay.take(copies = this.#recentCopies);
      if (this.#isDoubted(doubts) || !this.#confirming.isIdle) {
        await this.#confirming.take(1);
        try {
          await confirm();
        } finally {
          this.#confirming.give(1);
        }
      }
    } catch (thrown) {
      return this.#ended(length, copies, channelFailure(thrown));
    } finally {
      this.#held--;
      if (this.#held === 0) this.#removals = undefined;
    }
    return this.#send(call, length, request, data, copies);
  }

  /** Must be called when the client may have lost a right. Its held publications to `removedFrom` are dropped. */
  doubt(removedFrom?: string): void {
    this.#doubts++;
    if (removedFrom === undefined || this.#held === 0) return;
    this.#removals ??= new OrderedNameMap();
    this.#removals.set(removedFrom, this.#doubts);
  }

  /** `doubts` is what `#doubts` was when a publication arrived. */
  #isDoubted(doubts: number): boolean {
    return doubts !== this.#doubts || this.#client.connection.sink.standing?.hasLostRights === true;
  }

  /** Rejects unless the client may still publish in `channel`. */
  async #confirm(channel: string, doubts: number): Promise<void> {
    const { sink } = this.#client.connection;
    const demandRight = (): void => {
      const isRemoved = (this.#removals?.get(channel) ?? 0) > doubts;
      if (!isRemoved && sink.standing?.hasLostRights !== true) return;
      const why = "the server has taken that right away while the message waited";
      throw new FlotillaError("unauthorized", `cannot ${VERBS.publish} ${shown(channel)}: ${why}`);
    };
    for (let checked = -1; checked !== this.#doubts;) {
      checked = this.#doubts;
      await sink.standing?.decision;
      demandRight();
      await this.#client.rights.check("publish", channel);
    }
    demandRight();
  }

  /** The callbacks do not keep the message in memory. */
  #send(
    { channel, once, isEphemeral }: PublishCall,
    length: number,
    request: RequestKey,
    data: string | Uint8Array,
    copies: number,
  ): Promise<Result> {
    const { node, sender } = this.#client;
    const mark = once && new ClientMark(this.#producerId ??= hex(request.sender), once);
    return node.channels.handles.publish(channel, data, isEphemeral ? EPHEMERAL : KEPT, sender, mark).then(
      (published) => {
        const recent = Math.max(
          published.connections,
          Math.floor(this.#recentCopies * 0.9),
          COPIES_RANGE.min,
        );
        this.#recentCopies = Math.min(recent, COPIES_RANGE.max);
        return this.#ended(length, copies, { kind: "published", published });
      },
      (thrown) => this.#ended(length, copies, channelFailure(withoutDetails(thrown))),
    );
  }

  #ended(length: number, copies: number, result: Result): Result {
    this.#underWay.give(copies);
    this.#client.window.give(length);
    return result;
  }

  /** Sets the client's states in the order of the calls. Each is charged for the members that may hear of it. */
  setState(channel: string, state: StateChange): Promise<void> {
    const { node: { channels, clock }, rights, connection } = this.#client;
    const set = async (): Promise<void> => {
      await this.#client.decisionOn(channel);
      await rights.check("publish", channel);
      await Scheduler.of(clock).admit("request", rights.requests, STATE_STEPS);
      connection.setState(channel, state);
      rights.requests.charge(channels.presenceSteps(channel) / 2);
    };
    return this.#settingState = this.#settingState?.then(set, set) ?? set();
  }

  /**
   * Answers this client's request for a channel's member list. Requests for the same channel are answered one
   * after the other. A reply may have megabytes, so answering a burst of requests at once would
   * block the node and fill its memory.
   */
  async members(channel: string, encode?: MembersEncoder): Promise<Frame> {
    const checkRight = async (): Promise<void> => {
      if (!this.#client.hasEnded()) await this.#client.rights.check("presence", channel);
    };
    // If the list overtook a request for presence events, the client would miss the changes in between.
    await this.#client.decisionOn(channel);
    // Checks the right before queuing, so that unauthorized clients cannot fill the queue. A queued request
    // is checked again before it is answered.
    await checkRight();
    const listings = this.#listings ??= new OrderedNameMap<Promise<void>>();
    const ready = listings.get(channel)?.then(checkRight) ?? Promise.resolve();
    const list = ready.then(() => this.#members(channel, encode));
    const forget = (): void => {
      if (listings.get(channel) === done) listings.delete(channel);
    };
    const done = list.then(forget, forget);
    listings.set(channel, done);
    return await list;
  }

  async #members(channel: string, encode: MembersEncoder | undefined): Promise<Frame> {
    const checkConnected = (): void => {
      if (!this.#client.hasEnded()) return;
      throw new FlotillaError(
        "node-lost",
        `cannot ${VERBS.presence} ${shown(channel)}: the connection was lost`,
      );
    };
    checkConnected();
    return await this.#client.connection.members(
      channel,
      this.#client.rights.requests,
      checkConnected,
      encode,
    );
  }

  /**
   * Checks the client's right to publish. Concurrent publications to one channel share one check, because
   * separate checks could finish out of order and reorder the publications.
   *
   * If the client is also subscribing to the channel, a new check waits until `authorize` has decided on the
   * subscription. Otherwise, a publication could overtake the subscription, and the client would not receive
   * its own message. A publication that shares an older check can still overtake the subscription.
   */
  #checkPublishing(channel: string): Promise<unknown> | undefined {
    const checks = this.#publishChecks ??= new OrderedNameMap<PublishCheck>();
    const pending = checks.size > 0 ? checks.get(channel) : undefined;
    if (pending !== undefined) return pending.share();
    const decision = this.#client.decisionOn(channel);
    if (decision === undefined && this.#client.rights.isGranted("publish", channel)) return undefined;
    let publications = 1;
    const start = (): Promise<unknown> =>
      this.#client.rights.check("publish", channel, undefined, () => publications);
    // If the right is cached, `start()` does not wait. All waiting publications would then start in one turn.
    const pace = (): Promise<void> | undefined =>
      Scheduler.of(this.#client.node.clock).admit(
        "request",
        this.#client.rights,
        publications * ANSWER_STEPS,
      );
    const result = decision?.then(pace).then(start) ?? start();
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
