import type { Bytes } from "../../lib/bytes.ts";
import type { Route } from "../directory/contract.ts";
import type { Directory } from "../directory/directory.ts";
import { ByteBudget } from "../../lib/byte_budget.ts";
import type { Clock } from "../../lib/clock.ts";
import { Deadlines } from "../../lib/load/deadlines.ts";
import { arrived, type Outcome, OUTCOMES } from "../../lib/outcome.ts";
import type { Tally } from "../../lib/load/tally.ts";
import type { RouterOptions } from "./contract.ts";
import { type Answer, type Call, CALL_OVERHEAD_BYTES, type Carrier, type Delivery } from "./delivery.ts";
import { handAll, Handover } from "./handover.ts";
import type { LocalDelivery } from "./local_delivery.ts";
import type { PeerCalls } from "./peer_calls.ts";

/** With circles, the first message to each connection waits for its route, so more of them must fit. */
export const UNPLACED_FACTOR = 8;

/** Why the calls to a connection have to wait. */
type Blocked =
  /** The owner is unknown, and the directory is asking the peers. */
  | "lookup"
  /** The known owner does not have the connection or cannot be reached. The flow waits for a new route. */
  | "route"
  /** The client reads too slowly. The flow waits until the client's node accepts more messages. */
  | "writable"
  /** The route has just changed. The flow waits for `Flows.resume()`. */
  | "rerouted";

/**
 * This node's pending calls to one connection. A flow keeps them in order:
 * - All calls in flight go to the same socket (`handle`) on the same node, and the link delivers them in
 *   order.
 * - Calls that need a retry wait until no call is in flight. They are then sent before all later calls.
 * - New calls queue behind the waiting calls.
 */
class Flow {
  readonly connectionId: string;
  /** How many calls have no outcome yet. */
  open = 0;
  /** How many calls were passed to `carrier` and are waiting for an answer. */
  inFlight = 0;
  /** The `PeerCalls` or `LocalDelivery` that is handling the calls in flight. */
  carrier: Carrier | undefined = undefined;
  handle = 0;
  blocked: Blocked | undefined = undefined;
  /**
   * Whether the connection's owner may already have refused a call with `held`. If true, further `held`
   * answers do not block the flow again. The owner sends only one `writable` for all refused calls, so a
   * second block would never end.
   *
   * A call that times out or is aborted in flight also sets this flag, because its answer is unknown.
   * `restart()` clears the flag.
   */
  held = false;
  /**
   * `refusedBy` and `refusedHandle` identify the last route that failed: its node was unreachable or did not
   * have the connection. The flow does not retry this route.
   */
  refusedBy: Carrier | undefined = undefined;
  refusedHandle = 0;
  /** Whether `Flows.#advance` is running for this flow. Prevents recursion. */
  advancing = false;
  /** The newest call, until it has its outcome. */
  latest: Call | undefined = undefined;
  /** The queue: calls that were not sent yet, or that `restart()` has put back. */
  #waiting: Set<Call> | undefined = undefined;
  /** Calls that were sent but not delivered. `restart()` puts them back into the queue. */
  #returned: Set<Call> | undefined = undefined;

  constructor(connectionId: string) {
    this.connectionId = connectionId;
  }

  /** Whether a new call must wait. */
  get waits(): boolean {
    return this.blocked !== undefined || sizeOf(this.#waiting) + sizeOf(this.#returned) > 0;
  }

  /**
   * True if the queued calls cannot be sent now, because the flow is blocked or earlier calls must be sent
   * again first.
   */
  get stalled(): boolean {
    return this.blocked !== undefined || sizeOf(this.#returned) > 0;
  }

  /** The queued calls, in order. Calls may be removed during the iteration. */
  get queued(): Iterable<Call> {
    return this.#waiting ?? [];
  }

  queue(call: Call): void {
    (this.#waiting ??= new Set()).add(call);
  }

  /** Requeues an in-flight call that is known not to have been delivered. */
  takeBack(call: Call): void {
    (this.#returned ??= new Set()).add(call);
  }

  remove(call: Call): void {
    this.#waiting?.delete(call);
    this.#returned?.delete(call);
  }

  /**
   * Puts the calls that must be sent again at the front of the queue. Call this only if no call is in flight.
   */
  restart(): void {
    this.held = false;
    if (sizeOf(this.#returned) === 0) return;
    const returned = [...this.#returned ?? []].sort((a, b) => a.order - b.order);
    this.#returned = undefined;
    this.#waiting = new Set([...returned, ...this.#waiting ?? []]);
  }

  /** Returns all calls that are not in flight. */
  waiting(): Call[] {
    return [...this.#returned ?? [], ...this.#waiting ?? []];
  }
}

/**
 * How far a message has come. One that is `sent` is in its connection's outbox, or on the link to its node, where no later
 * frame overtakes it. One that has `ended` has its outcome, so a close no longer drops it.
 */
export type Stage = "sent" | "ended";

export type UndeliveredListener = (connectionId: string, outcome: Outcome, nodeId: string | null) => void;

/**
 * The part of the router that runs on the calling node. Sends each call to the owner of its connection, in
 * the order of the calls. Retries calls that are known not to have been delivered. Gives every call its
 * outcome, at the latest when its deadline passes.
 */
export class Flows {
  /** How many calls have ended with each outcome. */
  readonly routed: Record<Outcome, number>;
  /** See `ClusterRouter.onUndelivered`. */
  onUndelivered: UndeliveredListener | undefined;
  readonly #directory: Directory;
  readonly #local: LocalDelivery;
  readonly #peers: ReadonlyMap<string, PeerCalls>;
  readonly #clock: Clock;
  readonly #tally: Tally;
  readonly #deadlines: Deadlines<Delivery>;
  /** Limits the bytes queued for connections whose owner is unknown. */
  readonly #unplaced: ByteBudget;
  readonly #flows = new Map<string, Flow>();
  /** The connections whose routes have changed in this microtask. */
  readonly #rerouted: string[] = [];
  /** Set while their waiting calls are sent. */
  #handover: Handover | undefined;
  /** The latest delivery whose payload was charged to `#unplaced`. Its further calls share that payload. */
  #charged: Delivery | undefined;
  #order = 0;
  #stopped = false;

  /** `peers` must map each connected peer's nodeId to its `PeerCalls`. */
  constructor(
    directory: Directory,
    local: LocalDelivery,
    peers: ReadonlyMap<string, PeerCalls>,
    clock: Clock,
    options: RouterOptions,
  ) {
    this.routed = Object.fromEntries(OUTCOMES.map((outcome) => [outcome, 0])) as Record<Outcome, number>;
    this.#directory = directory;
    this.#tally = directory.tally;
    this.#local = local;
    this.#peers = peers;
    this.#clock = clock;
    this.#deadlines = new Deadlines(clock, (delivery) => {
      for (const call of delivery.calls) this.#expire(call);
    });
    this.#unplaced = new ByteBudget(
      options.waitingBytesMax * (directory.circles === undefined ? 1 : UNPLACED_FACTOR),
    );
    directory.onRouteChange((connectionId) => this.#routeChanged(connectionId));
  }

  /** The number of connections with pending calls. */
  get size(): number {
    return this.#flows.size;
  }

  /**
   * The total size of the queued messages whose target connection is on this node or has not been located
   * yet.
   */
  get waitingBytes(): number {
    return this.#local.budget.used + this.#unplaced.used;
  }

  /**
   * Sends a message to each of its target connections. Connections on the same peer share one frame, except
   * those for which the message has to be queued.
   */
  send(delivery: Delivery): void {
    // A listener may send in the middle of a handover.
    this.#handover?.flush();
    const only = delivery.calls.length === 1 ? delivery.calls[0] : undefined;
    if (only !== undefined) this.#place(only)?.hand(delivery.calls);
    else this.#sendToMany(delivery.calls);
    this.#charged = undefined;
    if (delivery.open > 0) delivery.deadline = this.#deadlines.add(delivery, delivery.expiresAt);
  }

  /** See `ClusterRouter.offer`. A message must not overtake pending calls, and a trace wants its outcome. */
  offer(connectionId: string, data: string | Bytes, bytes: number): boolean {
    this.#handover?.flush();
    if (this.#flows.has(connectionId) || this.#tally.traces.watches.size > 0) return false;
    const route = this.#directory.lookup(connectionId);
    if (route?.local !== true || !this.#local.offer(route.handle, data, bytes)) return false;
    this.routed.delivered++;
    return true;
  }

  /** See `ClusterRouter.afterMessages`. */
  after(connectionId: string, stage: Stage): Promise<void> | undefined {
    const flow = this.#flows.get(connectionId);
    const call = flow?.latest;
    if (flow === undefined || call === undefined) return undefined;
    const isSent = !flow.waits && call.state === "carried" &&
      (call.carrier === this.#local || call.number >= 0);
    if (stage === "sent" && isSent) return undefined;
    call.ended ??= Promise.withResolvers<void>();
    return call.ended.promise;
  }

  /** Ends a delivery. Each of its pending calls ends with `outcome`. */
  end(delivery: Delivery, outcome: Outcome): void {
    for (const call of delivery.calls) this.#giveUp(call, outcome);
  }

  /** Ends all calls with `node-lost`, since this node will not receive their answers. */
  stop(): void {
    this.#stopped = true;
    for (const delivery of this.#deadlines.stop()) this.end(delivery, "node-lost");
  }

  // --- Sending calls ---

  #sendToMany(calls: readonly Call[]): void {
    const groups = new Map<PeerCalls, Call[]>();
    for (const call of calls) {
      const peer = this.#place(call);
      if (peer === undefined) continue;
      const group = groups.get(peer);
      if (group === undefined) groups.set(peer, [call]);
      else group.push(call);
    }
    for (const [peer, group] of groups) handAll(peer, group);
  }

  /**
   * Decides where to send a new call. If the call can go to a peer now, returns that peer's `PeerCalls`, and
   * the caller must then invoke `PeerCalls.hand()`. Returns undefined if the call was sent to a local
   * connection, was queued or has ended.
   */
  #place(call: Call): PeerCalls | undefined {
    call.order = this.#order++;
    const known = this.#flows.get(call.connectionId);
    const route = known?.waits === true ? undefined : this.#directory.lookup(call.connectionId);
    if (known === undefined && route?.local === true) return this.#sendLocally(call, route);
    const flow = known ?? this.#open(call.connectionId);
    const target = flow.waits ? undefined : this.#target(flow, route);
    if (target !== undefined) {
      flow.open++;
      flow.latest = call;
      return this.#carry(call, flow, target);
    }
    const budget = flow.carrier === undefined ? this.#unplaced : flow.carrier.budget;
    const isShared = budget === this.#unplaced && this.#charged === call.delivery;
    if (!call.charge(budget, (isShared ? 0 : call.delivery.bytes) + CALL_OVERHEAD_BYTES)) {
      this.#settle(call, "backpressure");
      this.#closeIfIdle(flow);
      return undefined;
    }
    if (budget === this.#unplaced && this.#directory.circles !== undefined) this.#charged = call.delivery;
    flow.open++;
    flow.latest = call;
    call.state = "waiting";
    flow.queue(call);
    this.resume(call.connectionId);
    return undefined;
  }

  /**
   * Returns `route` if `flow` can send on that route now. Otherwise returns undefined, and `#advance` runs as
   * soon as the flow can continue.
   */
  #target(flow: Flow, route: Route | undefined): Route | undefined {
    const carrier = route === undefined ? undefined : this.#carrierOf(route);
    if (flow.inFlight > 0) {
      const same = carrier !== undefined && carrier === flow.carrier && route?.handle === flow.handle;
      return same ? route : undefined;
    }
    if (route === undefined) {
      this.#ask(flow);
      return undefined;
    }
    if (carrier === undefined || (carrier === flow.refusedBy && route.handle === flow.refusedHandle)) {
      flow.blocked = "route";
      return undefined;
    }
    flow.carrier = carrier;
    flow.handle = route.handle;
    return route;
  }

  #carrierOf(route: Route): Carrier | undefined {
    return route.local ? this.#local : this.#peers.get(route.nodeId);
  }

  /**
   * Marks a call as in flight. If the connection is local, delivers the call. Otherwise, returns the owner's
   * `PeerCalls`. The call must then be sent with `PeerCalls.hand()`.
   */
  #carry(call: Call, flow: Flow, route: Route): PeerCalls | undefined {
    call.state = "carried";
    call.carrier = flow.carrier;
    call.handle = route.handle;
    call.number = -1;
    call.starts = flow.inFlight === 0;
    flow.inFlight++;
    if (!route.local) return this.#peers.get(route.nodeId);
    this.#local.deliver(route.handle, call.delivery, (answer, reply) => {
      call.delivery.reply = reply;
      this.answered(call, answer);
    });
    return undefined;
  }

  /**
   * The fast path for a local connection with no pending calls. Creates a `Flow` only if the call does not
   * settle synchronously.
   */
  #sendLocally(call: Call, route: Route): undefined {
    call.carrier = this.#local;
    call.handle = route.handle;
    let early: Answer | undefined;
    let returned = false;
    this.#local.deliver(route.handle, call.delivery, (answer, reply) => {
      call.delivery.reply = reply;
      if (returned) this.answered(call, answer);
      else early = answer;
    });
    returned = true;
    if (early !== undefined && early !== "held" && early !== "not-found") {
      return void this.#settle(call, early);
    }
    const flow = this.#open(call.connectionId);
    flow.open++;
    flow.latest = call;
    flow.inFlight++;
    flow.carrier = this.#local;
    flow.handle = route.handle;
    call.state = "carried";
    if (early !== undefined) this.answered(call, early);
  }

  /** Sends as many of a flow's queued calls as possible. */
  #advance(flow: Flow): void {
    if (flow.advancing || this.#stopped) return;
    flow.advancing = true;
    do {
      if (flow.inFlight === 0) flow.restart();
      if (!flow.stalled) this.#drain(flow);
      // The loop retries calls that were refused synchronously. With no call in flight, no answer would
      // arrive to trigger the retry.
    } while (flow.inFlight === 0 && flow.blocked === undefined && flow.waits);
    flow.advancing = false;
    this.#closeIfIdle(flow);
  }

  #drain(flow: Flow): void {
    let round = 0;
    for (const call of flow.queued) {
      if (flow.stalled) return;
      const route = this.#target(flow, this.#directory.lookup(flow.connectionId));
      if (route === undefined) return;
      flow.remove(call);
      call.discharge();
      call.delivery.remainingMs = Math.max(call.delivery.expiresAt - this.#clock.now(), 0);
      const peer = this.#carry(call, flow, route);
      if (peer !== undefined && this.#handover !== undefined) {
        this.#handover.add(peer, call, round++);
      } else peer?.hand([call]);
    }
  }

  // --- Answers to calls ---

  /**
   * Handles the answer from the connection's owner, by either retrying the call or ending it. `answer` is
   * `unsent` if the session ended before the call was sent.
   */
  answered(call: Call, answer: Answer | "unsent"): void {
    if (call.outcome !== undefined) return;
    if (answer === "held" || answer === "not-found" || answer === "unsent") this.#retry(call, answer);
    else this.#settle(call, answer);
  }

  /**
   * Ends a call whose deadline has passed. The outcome is `timeout` if the call is in flight, and
   * `call.unsent` if it is queued.
   */
  #expire(call: Call): void {
    const sent = call.state === "carried" && (call.number >= 0 || call.carrier === this.#local);
    this.#giveUp(call, sent ? "timeout" : call.unsent);
  }

  /** Ends a call, unless it has already ended. */
  #giveUp(call: Call, outcome: Outcome): void {
    if (call.outcome !== undefined) return;
    if (call.state === "carried") {
      call.carrier?.forget(call);
      const flow = this.#flows.get(call.connectionId);
      if (flow !== undefined) flow.held = true;
    }
    this.#settle(call, outcome);
  }

  /** Ends `call` with `outcome`. If `call` is still in flight, pass it to `Carrier.forget()` first. */
  #settle(call: Call, outcome: Outcome): void {
    const { delivery } = call;
    call.outcome = outcome;
    call.ended?.resolve();
    call.discharge();
    this.routed[outcome]++;
    const ms = this.#clock.now() - delivery.startedAt, { traces, messageMs } = this.#tally;
    if (arrived(outcome)) messageMs.add(ms);
    else this.onUndelivered?.(call.connectionId, outcome, this.#nodeOf(call));
    if (traces.watches.size > 0) {
      const happening = { kind: "message", subject: `connection:${call.connectionId}`, outcome, ms } as const;
      traces.add(this.#clock.wallTime(), happening, delivery.text ? delivery.data : delivery.payload);
    }
    delivery.open--;
    if (delivery.open === 0) {
      if (delivery.deadline !== undefined) this.#deadlines.cancel(delivery.deadline);
      delivery.finished?.();
    }
    const flow = call.state === "new" ? undefined : this.#flows.get(call.connectionId);
    if (flow === undefined) return;
    if (flow.latest === call) flow.latest = undefined;
    flow.open--;
    if (call.state === "carried") flow.inFlight--;
    else flow.remove(call);
    if (flow.open === 0) this.#closeIfIdle(flow);
    else if (flow.inFlight === 0) this.#advance(flow);
  }

  /**
   * Returns the id of the node that owns, or last owned, the call's target connection. Returns null if that
   * node is unknown.
   */
  #nodeOf({ carrier, connectionId }: Call): string | null {
    const latest = carrier ?? this.#flows.get(connectionId)?.carrier;
    return latest?.nodeId ?? this.#directory.lookup(connectionId)?.nodeId ?? null;
  }

  /**
   * Puts a call back into its connection's queue, to be sent again. The caller must be sure that the message
   * was not delivered.
   */
  #retry(call: Call, why: "held" | "not-found" | "unsent"): void {
    const flow = this.#flows.get(call.connectionId);
    const { carrier } = call;
    if (flow === undefined || carrier === undefined) return;
    call.unsent = why === "held" ? "backpressure" : why === "unsent" ? "node-lost" : why;
    if (!call.charge(carrier.budget, call.delivery.bytes + CALL_OVERHEAD_BYTES)) {
      if (why === "held") flow.held = true;
      return this.#settle(call, call.unsent);
    }
    flow.inFlight--;
    call.state = "waiting";
    flow.takeBack(call);
    if (why === "held") this.#hold(flow, carrier, call.handle);
    else {
      flow.refusedBy = carrier;
      flow.refusedHandle = call.handle;
    }
    if (flow.inFlight === 0) this.#advance(flow);
  }

  // --- Blocked flows ---

  /**
   * Blocks the flow because its client is slow. The flow resumes when the client's node reports `writable`.
   */
  #hold(flow: Flow, carrier: Carrier, handle: number): void {
    if (flow.held) return;
    flow.held = true;
    flow.blocked = "writable";
    carrier.whenWritable(handle, () => {
      if (flow.blocked === "writable" && flow.carrier === carrier && flow.handle === handle) {
        this.#unblock(flow);
      }
    });
  }

  /**
   * Asks the peers which of them owns the flow's target connection. The flow must have no calls in flight.
   */
  #ask(flow: Flow): void {
    flow.blocked = "lookup";
    const heard = (route: Route | undefined): void => {
      if (flow.blocked !== "lookup" || this.#flows.get(flow.connectionId) !== flow) return;
      if (route !== undefined) return this.#unblock(flow);
      // Keep the flow blocked during this loop. Otherwise, each `#giveUp()` would start a new lookup for the
      // remaining calls.
      const outcome = this.#directory.countUnreached() > 0 ? "node-lost" : "not-found";
      for (const call of flow.waiting()) this.#giveUp(call, outcome);
    };
    this.#directory.resolve(flow.connectionId).then(heard, () => heard(undefined));
  }

  #routeChanged(connectionId: string): void {
    const flow = this.#flows.get(connectionId);
    if (flow?.blocked === undefined) return;
    // Waits until the connection's registration is complete, because its socket may unregister it during `send()`.
    flow.blocked = "rerouted";
    if (this.#rerouted.push(connectionId) === 1) queueMicrotask(() => this.#resumeAll());
  }

  #resumeAll(): void {
    const handover = this.#handover = new Handover();
    for (const connectionId of this.#rerouted.splice(0)) this.#resume(connectionId);
    this.#handover = undefined;
    handover.flush();
  }

  /** If the route to a connection has just changed, sends its waiting calls now instead of in a microtask. */
  resume(connectionId: string): void {
    this.#resume(connectionId);
    this.#handover?.flush();
  }

  #resume(connectionId: string): void {
    const flow = this.#flows.get(connectionId);
    if (flow?.blocked === "rerouted") this.#unblock(flow);
  }

  #unblock(flow: Flow): void {
    flow.blocked = undefined;
    if (this.#flows.get(flow.connectionId) === flow) this.#advance(flow);
  }

  #open(connectionId: string): Flow {
    const flow = new Flow(connectionId);
    this.#flows.set(connectionId, flow);
    return flow;
  }

  #closeIfIdle(flow: Flow): void {
    if (flow.open === 0 && this.#flows.get(flow.connectionId) === flow) this.#flows.delete(flow.connectionId);
  }
}

function sizeOf(calls: Set<Call> | undefined): number {
  return calls === undefined ? 0 : calls.size;
}
