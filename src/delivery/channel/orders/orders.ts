import { hex } from "../../../lib/bytes.ts";
import type { Clock, Timer } from "../../../lib/clock.ts";
import { FlotillaError, hasCode, shown } from "../../../lib/errors.ts";
import type { Fence } from "../../../lib/fence.ts";
import { nextMoment } from "../../../lib/moment.ts";
import type { Random } from "../../../lib/random.ts";
import { REAUTHORIZE } from "../../../peers/link/capabilities.ts";
import type { Links, Session } from "../../../peers/link/contract.ts";
import { CLOSE_REQUESTS_PORT, ORDERS_PORT } from "../../../peers/link/ports.ts";
import { CLOSE, EXPIRED } from "../../../lib/net/close_codes.ts";
import type { NodeRequestsContext } from "../../router/node_requests.ts";
import { type Audiences, userAudience } from "../audiences.ts";
import { ChannelRequests } from "../channel_requests.ts";
import type { OrderBook } from "./book.ts";
import {
  ANSWER_WAIT_MS,
  type Close,
  type Hosts,
  HOUR_MS,
  type KnownOrder,
  type Order,
  type Ordered,
  PASSED_MS,
  PASSED_MS_MAX,
} from "./contract.ts";
import { Courier, type Receipt, WAITING_ORDERS_MAX } from "./courier.ts";
import type { Effects } from "./effects.ts";
import { Transit } from "./transit.ts";

/** A request that times out leaves its queue, so this is far longer than a busy link needs, in ms. */
const BATCH_TIMEOUT_MS = 60_000;
const ID_BYTES = 12;
/** Clocks may run at different speeds, and be coarse. So an order counts as this much younger than its sender says. */
const DRIFT_SHARE = 0.0005;
const COARSE_MS = 1;

/** `sentAt` is a `Clock.now()` of the node `from`, and means nothing elsewhere. */
interface Parcel {
  readonly from: string;
  readonly sentAt: number;
  readonly orders: readonly (Pick<KnownOrder, "id" | "order" | "missed"> & { readonly ageMs: number })[];
}

type OrderRequests = ChannelRequests<{
  readonly pass: (parcel: Parcel) => Promise<Receipt>;
  /** See `KnownOrder.undecided`. */
  readonly decided: (id: string) => Promise<void> | undefined;
}>;

/** A node of 0.5.0 closes users this way until it has got this node's greeting. */
type CloseRequests = ChannelRequests<{
  readonly close: (closes: readonly (Close & { readonly userId: string })[]) => number[];
}>;

export interface OrdersContext extends Omit<NodeRequestsContext, "port"> {
  readonly links: Pick<Links, "nodeId" | "peer" | "register" | "session" | "sessions">;
  readonly random: Random;
  readonly hosts: Hosts;
  readonly fence: Fence;
  readonly options: NodeRequestsContext["options"] & {
    readonly peerTimeoutMs: number;
    readonly guest: boolean;
  };
}

/** Takes orders to all nodes, also to those that return later: see "Orders" in ../README.md. */
export class Orders {
  readonly #list: OrderBook;
  readonly #effects: Effects;
  readonly #context: OrdersContext;
  readonly #clock: Clock;
  readonly #audiences: Pick<Audiences, "allNodesOf">;
  readonly #transit: Transit;
  readonly #requests: OrderRequests;
  readonly #closeRequests: CloseRequests;
  readonly #couriers = new WeakMap<Session, Courier>();
  /** The orders that a node may lack, and that no peer has got. */
  readonly #unshared = new WeakSet<KnownOrder>();
  /** Each ends a call of `#wait()`. */
  readonly #waits = new Set<() => void>();

  constructor(
    context: OrdersContext,
    book: OrderBook,
    effects: Effects,
    audiences: Pick<Audiences, "allNodesOf">,
  ) {
    this.#list = book;
    this.#effects = effects;
    this.#context = context;
    this.#clock = context.clock;
    this.#audiences = audiences;
    this.#transit = new Transit(context.links, context.clock);
    // The couriers limit what is in flight.
    const options = { ...context.options, waitingBytesMax: Infinity };
    this.#requests = new ChannelRequests({ ...context, options, port: ORDERS_PORT }, {
      pass: (parcel: Parcel) => this.#receive(parcel),
      decided: (id: string) => book.get(id)?.undecided,
    });
    this.#closeRequests = new ChannelRequests({ ...context, options, port: CLOSE_REQUESTS_PORT }, {
      close: (closes: readonly Order[]) => closes.map((order) => this.#learn(order, this.now()).count),
    });
  }

  /** The time for `issue()`, and for a sign-in. */
  now(): number {
    return nextMoment(this.#clock);
  }

  /** Makes this node's later publications wait for an order, until the returned function is called or the time is up. */
  raiseFence(): () => void {
    const { fence, joined } = this.#context;
    const lowered = Promise.withResolvers<void>();
    fence.raise(joined().then(() => this.#wait(ANSWER_WAIT_MS, lowered.promise)));
    return lowered.resolve;
  }

  /** Whether a node is known not to answer for now. Publications do not wait for it. */
  isSilent(nodeId: string): boolean {
    const { links } = this.#context;
    const session = links.session(nodeId);
    return links.peer(nodeId)?.status === "suspect" ||
      (session !== undefined && this.#courierTo(session).isOverdue);
  }

  /** Resolves when all nodes have carried the order out, or have had their time. Rejects with `backpressure`, and on a guest that has reached no node with `node-lost`. */
  async issue(
    order: Order,
    issuedAt: number = this.now(),
    lowerFence: () => void = this.raiseFence(),
  ): Promise<Ordered> {
    const { hosts, joined, links, options } = this.#context;
    // Also defers the order. The caller may be a listener, which runs while a publication is delivered to the members.
    await joined();
    const known = this.#learn(order, issuedAt), counts = new Map<string, number>();
    const peers = [...links.sessions()].filter(({ nodeId }) => hosts.mayBeHost(nodeId));
    const full = peers.find((peer) => this.#courierTo(peer).isFull), unreached = new Set<string>();
    const answers = new Map(peers.map((peer) => [
      peer.nodeId,
      this.#send(peer, known)?.then((answer) => {
        if (answer !== undefined) counts.set(peer.nodeId, answer.count);
        for (const nodeId of answer?.unreached ?? []) unreached.add(nodeId);
      }),
    ]));
    const prompt = peers.filter(({ nodeId }) => !this.isSilent(nodeId)).map(({ nodeId }) =>
      answers.get(nodeId)
    );
    void Promise.all([known.pending, ...prompt]).then(lowerFence);
    if (!await this.#wait(ANSWER_WAIT_MS, Promise.all(answers.values())) && "userId" in order) {
      const owners = await this.#audiences.allNodesOf(userAudience(order.userId));
      await this.#wait(options.deliveryTimeoutMs, Promise.all(owners.map((nodeId) => answers.get(nodeId))));
    }
    await known.pending;
    if ("reauthorize" in order) await this.#decisions(known, counts);
    counts.set(links.nodeId, known.count);
    // Rejects if this node has stopped meanwhile.
    await joined();
    const missed = [...new Set([...answers.keys(), ...unreached, ...hosts.unreached(HOUR_MS)])]
      .filter((nodeId) => !counts.has(nodeId) && links.peer(nodeId)?.hasLeft !== true);
    // The other nodes may reach those, or outlive this one.
    if (addMissed(known, missed).length > 0) {
      for (const peer of peers) {
        if (counts.has(peer.nodeId)) void this.#send(peer, known);
      }
    }
    if (full !== undefined) {
      const why = `${WAITING_ORDERS_MAX} calls are waiting for node ${shown(full.nodeId)}; try again later`;
      throw new FlotillaError("backpressure", `cannot close or remove connections: ${why}`);
    }
    // An outage that hides unknown nodes counts only if no known one is missing.
    const unknown = missed.filter((nodeId) => nodeId !== "").length || missed.length;
    if (unknown > 0 && counts.size === 1) {
      if (options.guest) {
        const why = "this guest has reached no node, and would take the call with it; try again";
        throw new FlotillaError("node-lost", `cannot close or remove connections: ${why}`);
      }
      this.#unshared.add(known);
    }
    return { count: [...counts.values()].reduce((sum, count) => sum + count), unknown };
  }

  /** Must be called when a peer has said that it is a host. */
  met(peer: Session): void {
    const { links } = this.#context, now = this.#clock.now();
    const mayLack = (nodeId: string): boolean =>
      nodeId === peer.nodeId || (nodeId !== links.nodeId && links.session(nodeId) === undefined);
    for (const known of this.#list.all()) {
      if (now - known.issuedAt < (known.missed.some(mayLack) ? PASSED_MS_MAX : PASSED_MS)) {
        void this.#send(peer, known);
      }
    }
  }

  stop(): void {
    const calls = this.#list.all().filter((known) => this.#unshared.delete(known)).length;
    if (calls > 0) {
      this.#context.logger.warn(
        "no other node has got some closes or removals: repeat them when a node is reachable",
        { calls },
      );
    }
    for (const requests of [this.#transit, this.#requests, this.#closeRequests]) requests.stop();
    for (const end of this.#waits) end();
  }

  /** Waits until the application has answered on the nodes that have asked it. `counts` are the peers' answers. */
  #decisions({ id, undecided }: KnownOrder, counts: ReadonlyMap<string, number>): Promise<unknown> {
    const { links, options } = this.#context;
    const asking = [...counts].filter(([nodeId, count]) =>
      count > 0 && links.session(nodeId)?.capabilities.has(REAUTHORIZE)
    );
    const decisions = asking.map(([nodeId]) => this.#requests.call(nodeId, "decided", id));
    return this.#wait(options.deliveryTimeoutMs, Promise.allSettled([undecided, ...decisions]));
  }

  /** Carries out an order that is new to this node. */
  #learn(order: Order, issuedAt: number, id: string = hex(this.#context.random.bytes(ID_BYTES))): KnownOrder {
    const known = { id, order, issuedAt, missed: this.#context.hosts.unreached(PASSED_MS_MAX), count: 0 };
    this.#list.add(known);
    this.#effects.carryOut(known);
    return known;
  }

  #send(peer: Session, known: KnownOrder): ReturnType<Courier["send"]> | undefined {
    if ("document" in known.order && !peer.capabilities.has(REAUTHORIZE)) return undefined;
    // Until the greeting, `orderFor()` would make a close of it. `met()` sends it later.
    if ("reauthorize" in known.order && peer.settings === undefined) return undefined;
    const courier = this.#courierTo(peer);
    return courier.isFull ? undefined : courier.send(known);
  }

  #courierTo(peer: Session): Courier {
    const courier = this.#couriers.get(peer) ??
      new Courier(this.#clock, (orders) => this.#deliver(peer, orders));
    this.#couriers.set(peer, courier);
    return courier;
  }

  async #deliver(peer: Session, batch: readonly KnownOrder[]): Promise<Receipt> {
    if (!peer.live) throw new FlotillaError("node-lost", "cannot pass orders on: the session has ended");
    const sentAt = this.#clock.now();
    const orders = batch.map(({ id, order, missed, issuedAt }) => ({
      id,
      order: orderFor(peer, order),
      missed,
      ageMs: sentAt - issuedAt,
    }));
    const parcel = { from: this.#context.links.nodeId, sentAt, orders };
    const receipt = await this.#requests.call(peer.nodeId, "pass", parcel, { timeoutMs: BATCH_TIMEOUT_MS });
    for (const known of batch) this.#unshared.delete(known);
    return receipt;
  }

  async #receive(parcel: Parcel): Promise<Receipt> {
    const { hosts, links } = this.#context, receivedAt = this.now();
    const isNews = parcel.orders.some(({ id }) => this.#list.get(id) === undefined);
    const sentAt = isNews ? await this.#sendingTime(parcel, receivedAt) : receivedAt;
    const all = parcel.orders.map(({ id, order, missed, ageMs }) => {
      const issuedAt = Math.min(sentAt - ageMs * (1 - DRIFT_SHARE) + COARSE_MS, receivedAt);
      const earlier = this.#list.get(id), known = earlier ?? this.#learn(order, issuedAt, id);
      const added = addMissed(known, missed);
      for (const nodeId of earlier === undefined ? missed : added) {
        const peer = links.session(nodeId);
        if (peer !== undefined) void this.#send(peer, known);
      }
      return known;
    });
    await Promise.all(all.map(({ pending }) => pending));
    return { counts: all.map(({ count }) => count), unreached: hosts.unreached(HOUR_MS) };
  }

  /**
   * Returns when a parcel was sent, on this node's clock. It may have waited for a cut link or a paused process, and a user
   * may have been let back in meanwhile. So this asks the sender how long ago that was.
   */
  async #sendingTime({ from, sentAt }: Parcel, receivedAt: number): Promise<number> {
    const timeoutMs = this.#context.options.peerTimeoutMs,
      peer = this.#context.links.session(from) as Session;
    try {
      return Math.min(await this.#transit.timeOf(peer, sentAt, timeoutMs), receivedAt);
    } catch (thrown) {
      if (hasCode(thrown, "not-running")) throw thrown;
      // The next session may bring the same orders with a known age.
      await this.#wait(Math.ceil(receivedAt + timeoutMs - this.#clock.now()));
      return receivedAt;
    }
  }

  /** Resolves with true when `work` does, or with false after `ms` or when this node stops. */
  #wait(ms: number, work?: Promise<unknown>): Promise<boolean> {
    return new Promise((resolve) => {
      const end = (isDone = false): void => {
        timer.cancel();
        this.#waits.delete(end);
        resolve(isDone);
      };
      const timer: Timer = this.#clock.timer(Math.max(ms, 0), () => end());
      this.#waits.add(end);
      void work?.then(() => end(true));
    });
  }
}

/** A node that cannot ask again closes the user's connections, so that they sign in again. */
function orderFor({ capabilities }: Session, order: Order): Order {
  if (!("reauthorize" in order && "userId" in order) || capabilities.has(REAUTHORIZE)) return order;
  return { userId: order.userId, code: CLOSE.unauthorized, reason: EXPIRED };
}

/** Returns those of `nodeIds` that are new. */
function addMissed(known: KnownOrder, nodeIds: readonly string[]): string[] {
  const added = nodeIds.filter((nodeId) => !known.missed.includes(nodeId));
  if (added.length > 0) known.missed = [...known.missed, ...added];
  return added;
}
