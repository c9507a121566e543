import { ABNORMAL, CLOSE } from "../../lib/net/close_codes.ts";
import { checkClose } from "../../delivery/router/checks.ts";
import { carriedError } from "../../peers/rpc/errors.ts";
import type { Events } from "../events/contract.ts";
import type { ActorConnection, AnyActor } from "./actor.ts";
import { answer, eventText, failureOf, withoutCalls } from "./calls.ts";
import type { Commits } from "./commits.ts";
import type { Sender } from "./contents.ts";
import { type Context, settlesWithin } from "./context.ts";
import type { Handlers } from "./handlers.ts";
import type { Holding } from "./holding.ts";
import {
  type Batch,
  type Closing,
  type Data,
  type Hello,
  type NumberedReply,
  ownData,
  type Receipt,
} from "./peers.ts";
import { LateReplies } from "./replies.ts";
import type { Found } from "./roll_call.ts";
import { type Recipient, Sending } from "./sending.ts";
import type { State } from "./state.ts";
import type { Turn } from "./turn.ts";
import { type ViewFunction, Views } from "./views.ts";

/** How long a connection's messages wait for `onConnect`, in ms. */
export const GREETING_MS = 10_000;
/** While so many handlers of one connection's messages run, or while these messages have so many bytes, its next ones wait. */
export const OWN_RUNNING_MAX = 64;
const OWN_RUNNING_BYTES = 1_048_576;
/** After so many ms, the rest of a batch waits, so that the scheduler can give others a turn. */
const SLICE_MS = 5;
const FAILED: Closing = [CLOSE.internal, "a handler failed"];
const NO_VIEW: Closing = [CLOSE.internal, "the view of the actor failed"];
const MISSED: Closing = [CLOSE.tryAgainLater, "a message of the actor did not arrive"];
const FORGOTTEN: Closing = [CLOSE.tryAgainLater, "the actor has lost this connection"];
const AFTER_LOSS: Closing = [CLOSE.tryAgainLater, "the store may have lost writes of the actor"];

/** The instance, as its members see it. */
interface Owner {
  readonly key: string;
  readonly state: State;
  readonly commits: Commits;
  readonly handlers: Handlers;
  readonly turn: Turn;
  readonly holding: Holding;
  /** The `static events` of the actor's class. */
  readonly events: Events | undefined;
  /** Makes an attachment call its host. */
  poke(nodeId: string, id: string): void;
}

interface Member extends Recipient {
  readonly holder: string | undefined;
  /** The run of the node to which it has first connected. */
  readonly run: string;
  /** Whether an earlier instance has had it. */
  readonly isResumed: boolean;
  /** Whether this instance has called `onConnect`. */
  isGreeted: boolean;
  /** Set while `onConnect` runs. */
  greeting: Promise<unknown> | undefined;
  /** Its messages whose handlers have not ended, and their size. */
  running: number;
  runningBytes: number;
}

/** The connections of an instance. The state has their numbers, also of those that this instance has not met. */
export class Members {
  /** Undefined unless the actor has a view. */
  views: Views<Member> | undefined;
  readonly #context: Context;
  readonly #owner: Owner;
  /** By connectionId. */
  readonly #members = new Map<string, Member>();
  readonly #sending: Sending;
  #lateReplies: LateReplies | undefined;
  #runningBytes = 0;
  #hasEnded = false;
  #isAfterLoss = false;

  constructor(context: Context, owner: Owner) {
    this.#context = context;
    this.#owner = owner;
    this.#sending = new Sending(context, owner);
  }

  get size(): number {
    return this.#members.size;
  }

  list(): ActorConnection[] {
    return [...this.#members.values()].filter(({ hasMissed }) => !hasMissed).map(({ connection }) =>
      connection
    );
  }

  get(id: string): ActorConnection | undefined {
    const member = this.#members.get(id);
    return member?.hasMissed === false ? member.connection : undefined;
  }

  /** Must be called before the first connection is met. */
  showViews(view: ViewFunction, epoch: number): void {
    this.views = new Views<Member>(
      this.#context,
      {
        deliver: (members, text, mustConfirm) => this.#sending.deliver(members, text, mustConfirm),
        failed: (members, thrown) => {
          this.#owner.handlers.failed("view", thrown);
          for (const member of members) this.#close(member, NO_VIEW);
        },
      },
      view,
      epoch,
    );
  }

  // --- From clients ---

  /** Closes all connections of earlier instances, because what these have acknowledged may be gone. */
  closeAfterLoss(): void {
    const { state } = this.#owner;
    this.#isAfterLoss = true;
    for (const [id, [connectionId, run, number, close]] of state.senders) {
      if (close === null) state.setSender(id, [connectionId, run, number, AFTER_LOSS], false);
    }
  }

  /** Makes connections visible to `onStart`. Nothing of them is kept until they are met. */
  expect(found: readonly Found[]): void {
    for (const [nodeId, hello] of found) {
      if (this.#closingOf(hello) === null) this.#newMember(hello, nodeId);
    }
  }

  /** Takes in several attachments, and then calls `onConnect` for the new ones. Returns a promise while one of those runs. */
  meet(found: readonly Found[]): Promise<unknown> | undefined {
    const entered = found.map(([nodeId, hello]) => ({ member: this.#enter(nodeId, hello), hello }));
    const greetings = entered.flatMap(({ member, hello }) => {
      // An earlier `onConnect` may have closed it.
      if (member === undefined || !this.#has(member)) return [];
      return (member.isGreeted ? member.greeting : this.#greet(member, hello)) ?? [];
    });
    return greetings.length === 0 ? undefined : Promise.all(greetings);
  }

  #has(member: Member): boolean {
    return this.#members.get(member.connection.id) === member;
  }

  /** Returns the id under which the state lists a connection. After a move, that is the id of its earlier attachment. */
  #listedAs({ id, connectionId, hasMoved }: Hello): string | undefined {
    const { senders } = this.#owner.state;
    if (senders.has(id)) return id;
    return hasMoved ? senders.entries().find(([, sender]) => sender[0] === connectionId)?.[0] : undefined;
  }

  /** Returns null if the connection is open. */
  #closingOf(hello: Hello): Closing | null {
    const id = this.#listedAs(hello);
    if (id !== undefined) return (this.#owner.state.senders.get(id) as Sender)[3];
    return hello.hasMoved && this.#isAfterLoss ? AFTER_LOSS : null;
  }

  #enter(nodeId: string, hello: Hello): Member | undefined {
    const { state } = this.#owner;
    const { id, connectionId, run } = hello;
    const known = state.senders.get(id);
    if (known === undefined && hello.wasAdmitted) return undefined;
    const listedAs = this.#listedAs(hello);
    const close = this.#closingOf(hello);
    const member = close === null
      ? this.#members.get(connectionId) ?? this.#newMember(hello, nodeId)
      : undefined;
    if (listedAs !== undefined && listedAs !== id) state.setSender(listedAs, null, true);
    if (known?.[1] !== run) state.setSender(id, [connectionId, run, known?.[2] ?? 0, close], true);
    if (member === undefined) return undefined;
    member.id = id;
    member.nodeId = nodeId;
    return member;
  }

  #newMember(
    { id, connectionId, userId, holder, run, hasMoved, info = "null" }: Hello,
    nodeId: string,
  ): Member {
    const connection: ActorConnection = {
      id: connectionId,
      userId,
      info: JSON.parse(info),
      send: (data) => this.#sending.send(this.#has(member) && isAdmitted(member) ? [member] : [], data),
      emit: (event, data) => connection.send(eventText(this.#owner.events, event, data)),
      close: (code = CLOSE.normal, reason = "") => {
        checkClose(code, reason);
        this.#close(member, [code, reason]);
      },
    };
    const member: Member = {
      connection,
      holder,
      id,
      nodeId,
      run,
      isResumed: hasMoved || this.#owner.state.senders.has(id),
      isGreeted: false,
      greeting: undefined,
      hasMissed: false,
      delivery: undefined,
      running: 0,
      runningBytes: 0,
    };
    this.#members.set(connectionId, member);
    this.#owner.holding.join(holder);
    return member;
  }

  #greet(member: Member, { url, headers }: Hello): Promise<unknown> | undefined {
    const { promise, resolve } = Promise.withResolvers<void>();
    const { handlers } = this.#owner;
    const { count } = handlers;
    member.isGreeted = true;
    handlers.run(
      "onConnect",
      [member.connection, { request: new Request(url, { headers }), resumed: member.isResumed }],
      (outcome) => {
        if (outcome === "failed") this.#close(member, this.#failureOf(member));
        // `onConnect` may refuse a client, which must then see nothing.
        if (outcome === "succeeded" && this.#has(member)) this.views?.add(member, url);
        resolve();
      },
      { holder: member.holder, bytes: 0 },
    );
    if (handlers.count === count) return undefined;
    return member.greeting = settlesWithin(this.#context.clock, GREETING_MS, promise).then((hasEnded) => {
      member.greeting = undefined;
      if (!hasEnded) this.#close(member, FAILED);
    });
  }

  #failureOf({ holder }: Member): Closing {
    const { isDropped, closingFor } = this.#owner.turn;
    return isDropped && closingFor !== undefined ? closingFor(holder) : FAILED;
  }

  /** Whether an attachment's messages must wait until a handler ends. */
  isBusy(id: string): boolean {
    const { state, handlers } = this.#owner;
    if (handlers.count === 0) return false;
    const member = this.#members.get(state.senders.get(id)?.[0] ?? "");
    return member !== undefined &&
      (member.running >= OWN_RUNNING_MAX || member.runningBytes >= OWN_RUNNING_BYTES ||
        !this.#context.memory.fits(0));
  }

  /** Handles new messages of a batch, as many as there is time and room for. The receipt must wait for the next commit. */
  take({ id, first, messages, calls, end }: Batch): Receipt {
    const { state, turn } = this.#owner;
    const { clock, budget } = this.#context;
    const sender = state.senders.get(id);
    if (sender === undefined) return { handled: 0, close: FORGOTTEN, isFinal: true };
    const member = this.#members.get(sender[0]);
    if (end !== undefined) {
      this.#leave(id, sender, end);
      return { handled: sender[2] };
    }
    // A repeated batch gets the same replies.
    const replies = sender[4]?.filter(([number]) => number >= first) ?? [];
    const until = clock.now() + SLICE_MS;
    let latest = sender;
    for (let at = Math.max(sender[2] + 1 - first, 0); member !== undefined && at < messages.length; at++) {
      const isOutOfTime = latest !== sender && clock.now() > until;
      if (turn.isDropped || latest[3] !== null || this.isBusy(id) || isOutOfTime) break;
      const data = ownData(messages[at] as Data);
      const number = first + at;
      const closing = budget.closingBefore(member.holder, data.length);
      if (closing === undefined) {
        this.#handle(member, id, number, data, calls?.includes(number) ? replies : undefined);
      } else this.#close(member, closing);
      latest = state.senders.get(id) as Sender;
    }
    const [connectionId, run, handled, close] = latest;
    if (replies.length > 0) state.setSender(id, [connectionId, run, handled, close, replies], false);
    const receipt = {
      handled,
      replies: replies.length > 0 ? replies : undefined,
      pending: this.#lateReplies?.pendingOf(id),
    };
    if (close !== null) return { ...receipt, close, isFinal: true };
    if (member === undefined) return { ...receipt, needsHello: true };
    return member.hasMissed ? { ...receipt, close: MISSED } : receipt;
  }

  /** Returns the receipt with replies that name their view. Its writes must be kept. */
  withViews(receipt: Receipt, id: string): Receipt {
    const { views } = this;
    if (views === undefined || receipt.replies === undefined) return receipt;
    const member = this.#members.get(this.#owner.state.senders.get(id)?.[0] ?? "");
    if (member === undefined) return receipt;
    return { ...receipt, replies: receipt.replies.map((reply) => views.nameIn(member, reply)) };
  }

  /** Resolves when a receipt's close or replies can no longer overtake the messages to its attachment. */
  messagesBefore({ close, replies }: Receipt, id: string): Promise<unknown> | undefined {
    const connectionId = this.#owner.state.senders.get(id)?.[0];
    if (connectionId === undefined || (close === undefined && replies === undefined)) return undefined;
    const { router } = this.#context.cluster.node;
    if (close === undefined) return router.afterMessages(connectionId, "sent");
    return this.#beforeClose(router.afterMessages(connectionId, "ended"));
  }

  /** Messages wait long for a slow client, but it must not put off its close by not reading. */
  #beforeClose(delivery: Promise<unknown> | undefined): Promise<unknown> | undefined {
    const { clock, cluster } = this.#context;
    return delivery && settlesWithin(clock, cluster.node.options.deliveryTimeoutMs, delivery);
  }

  /** Passes a message to `onMessage`. With `replies`, it is a call, whose reply is added to them if it comes at once. */
  #handle(
    member: Member,
    id: string,
    number: number,
    data: Data,
    replies: NumberedReply[] | undefined,
  ): void {
    const { state, handlers, turn, events, key } = this.#owner;
    const { connection, holder, nodeId } = member;
    const [connectionId, run, before] = state.senders.get(id) as Sender;
    const bytes = data.length;
    const isCall = replies !== undefined;
    const call = (actor: AnyActor): unknown => {
      if (!isCall) return actor.onMessage?.(connection, data);
      return events === undefined
        ? carriedError(withoutCalls(key))
        : answer(actor, events, "calls", data, connection);
    };
    let phase = "running" as "running" | "waiting" | "ended";
    this.#countRunning(member, 1, bytes);
    handlers.invoke({
      name: isCall ? "a call" : "onMessage",
      call,
      cause: { holder, bytes, begin: () => state.setSender(id, [connectionId, run, number, null], false) },
      ended: (outcome, result) => {
        const isAtOnce = phase === "running";
        phase = "ended";
        this.#countRunning(member, -1, -bytes);
        // A message whose handler has failed at once is not confirmed.
        if (outcome === "failed" && (!isCall || turn.isDropped)) {
          this.#close(member, this.#failureOf(member), isAtOnce ? before : undefined);
        }
        if (!isCall) return;
        const reply = outcome === "succeeded"
          ? result as NumberedReply[1]
          : carriedError(failureOf(key, "the call", outcome));
        if (isAtOnce) replies.push([number, reply]);
        else this.#replyLate(member, nodeId, id, [number, reply]);
      },
    });
    if (phase === "ended") return;
    phase = "waiting";
    if (!isCall) return;
    this.#lateReplies ??= new LateReplies(
      this.#context,
      (to, attachment) => this.#owner.poke(to, attachment),
    );
    this.#lateReplies.expect(id, number);
  }

  #replyLate(member: Member, nodeId: string, id: string, reply: NumberedReply): void {
    this.#owner.commits.hold((failure) => {
      if (failure !== undefined) return this.#owner.poke(nodeId, id);
      const named = this.views?.nameIn(member, reply) ?? reply;
      const send = (): unknown => this.#lateReplies?.send(nodeId, id, named);
      const earlier = this.#context.cluster.node.router.afterMessages(member.connection.id, "sent");
      member.delivery = Promise.all([member.delivery, earlier?.then(send) ?? send()]);
    });
  }

  #countRunning(member: Member, messages: number, bytes: number): void {
    member.running += messages;
    member.runningBytes += bytes;
    if (this.#hasEnded) return;
    this.#runningBytes += bytes;
    this.#context.memory.add(bytes);
  }

  #leave(id: string, [connectionId]: Sender, [code, reason]: Closing): void {
    const member = this.#members.get(connectionId);
    this.#owner.state.setSender(id, null, true);
    if (member?.id !== id) return;
    this.#members.delete(connectionId);
    this.views?.remove(member);
    this.#owner.holding.leave(member.holder);
    this.#owner.handlers.run("onClose", [member.connection, code, reason]);
  }

  /** Ends the connections of a node whose run has ended. */
  dropRun(run: string): void {
    for (const [id, sender] of this.#owner.state.senders) {
      if (sender[1] === run) this.#leave(id, sender, [ABNORMAL, "its node has gone"]);
    }
  }

  // --- To clients ---

  broadcast(data: string | Uint8Array, without: readonly string[]): void {
    const members = [...this.#members.values()].filter((member) =>
      isAdmitted(member) && !without.includes(member.connection.id)
    );
    this.#sending.send(members, data);
  }

  emit(event: string, data: unknown): void {
    this.broadcast(eventText(this.#owner.events, event, data), []);
  }

  #close(member: Member, closing: Closing, number?: number): void {
    const { state, commits, handlers, turn } = this.#owner;
    const { connection, id } = member;
    if (!this.#has(member)) return;
    // One that is only expected has no sender yet.
    const sender = state.senders.get(id) ?? [connection.id, member.run, 0, null];
    this.#members.delete(connection.id);
    this.views?.remove(member);
    this.#owner.holding.leave(member.holder);
    turn.onDrop(() => this.#members.set(connection.id, member));
    state.setSender(id, [sender[0], sender[1], Math.min(number ?? Infinity, sender[2]), closing], true);
    commits.hold(() =>
      void Promise.resolve(this.#beforeClose(member.delivery)).then(() => this.#owner.poke(member.nodeId, id))
    );
    if (isAdmitted(member)) handlers.run("onClose", [connection, ...closing]);
  }

  /** Settles when the messages to the members have arrived, or have failed to. */
  delivered(): Promise<unknown> {
    return Promise.all(Array.from(this.#members.values(), ({ delivery }) => delivery));
  }

  /** Makes the members look for the next host. */
  end(): void {
    for (const { nodeId, id } of this.#members.values()) this.#owner.poke(nodeId, id);
    this.#members.clear();
    this.views?.end();
    this.#hasEnded = true;
    this.#context.memory.give(this.#runningBytes);
  }
}

/** A new client gets nothing before its `onConnect`, which may refuse it. */
function isAdmitted({ isGreeted, isResumed }: Member): boolean {
  return isGreeted || isResumed;
}
