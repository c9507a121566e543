import { isBytes } from "../../lib/bytes.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { arrived, type Outcome } from "../../lib/outcome.ts";
import { ABNORMAL, CLOSE } from "../../lib/net/close_codes.ts";
import { sizeOf } from "../../protocol/contract.ts";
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
import type { State } from "./state.ts";
import type { Turn } from "./turn.ts";
import { type ViewFunction, Views } from "./views.ts";

/** How many bytes of an instance's messages may wait for a commit. */
export const HELD_BYTES_MAX = 16_777_216;
/** How long a connection's messages wait for `onConnect`, in ms. */
export const GREETING_MS = 10_000;
/** While so many handlers of one connection's messages run, or while these messages have so many bytes, its next ones wait. */
export const OWN_RUNNING_MAX = 64;
const OWN_RUNNING_BYTES = 1_048_576;
/** After so many ms, the rest of a batch waits, so that the scheduler can give others a turn. */
const SLICE_MS = 5;
const OUTPUT_BYTES = 256;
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

interface Member {
  readonly connection: ActorConnection;
  readonly holder: string | undefined;
  /** Its present attachment. */
  id: string;
  nodeId: string;
  /** Set while `onConnect` runs. */
  greeting: Promise<unknown> | undefined;
  /** It gets no more messages, but the actor still takes those that it has sent. */
  hasMissed: boolean;
  delivery: Promise<unknown> | undefined;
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
  #lateReplies: LateReplies | undefined;
  #heldBytes = 0;
  #runningBytes = 0;
  #hasEnded = false;
  #isAfterLoss = false;

  constructor(context: Context, owner: Owner) {
    this.#context = context;
    this.#owner = owner;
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
  showViews(view: ViewFunction): void {
    this.views = new Views<Member>(this.#context, {
      deliver: (members, text, mustConfirm) => this.#deliver(members, text, mustConfirm),
      failed: (members, thrown) => {
        this.#owner.handlers.failed("view", thrown);
        for (const member of members) this.#close(member, NO_VIEW);
      },
    }, view);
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

  /** Meets the connections that the journal lists. Their nodes that do not answer bring them later. */
  async fetch(): Promise<[nodeId: string, hello: Hello][]> {
    const { peers, cluster } = this.#context, { key, state } = this.#owner, found: [string, Hello][] = [];
    const open = [...state.senders.values()].filter((sender) => sender[3] === null);
    const missing = new Set(open.map(([connectionId]) => connectionId));
    const ask = async (nodeId: string | undefined): Promise<void> => {
      if (nodeId === undefined || missing.size === 0) return;
      const hellos = await peers.ask(nodeId, "fetch", { key, connectionIds: [...missing] }).catch(() => []);
      for (const hello of hellos) {
        const isCurrent = state.senders.has(hello.id) || (hello.hasMoved && !hello.wasAdmitted);
        if (isCurrent && missing.delete(hello.connectionId)) found.push([nodeId, hello]);
      }
    };
    const runs = [...new Set(open.map(([, run]) => run))];
    const listed = await Promise.all(runs.map((run) => cluster.node.leases.nodeOf(run)));
    await Promise.all(listed.map(ask));
    // A client may have moved since, to any node.
    if (missing.size > 0) await Promise.all([cluster, ...peers.list()].map(({ nodeId }) => ask(nodeId)));
    return found;
  }

  /** Takes in several attachments, and then calls `onConnect` for the new ones. Returns a promise while one of those runs. */
  meet(hellos: readonly (readonly [nodeId: string, hello: Hello])[]): Promise<unknown> | undefined {
    const greetings = hellos.map(([nodeId, hello]) => this.#enter(nodeId, hello)).flatMap((greet) =>
      greet() ?? []
    );
    return greetings.length === 0 ? undefined : Promise.all(greetings);
  }

  #enter(nodeId: string, hello: Hello): () => Promise<unknown> | undefined {
    const { state } = this.#owner, { id, connectionId, run, hasMoved } = hello, known = state.senders.get(id);
    if (known === undefined && hello.wasAdmitted) return () => undefined;
    const earlier = known === undefined && hasMoved
      ? state.senders.entries().find(([, sender]) => sender[0] === connectionId)
      : undefined;
    const listed = known ?? earlier?.[1];
    const isForgotten = listed === undefined && hasMoved && this.#isAfterLoss;
    const close = isForgotten ? AFTER_LOSS : listed?.[3] ?? null;
    if (earlier !== undefined) state.setSender(earlier[0], null, true);
    if (known?.[1] !== run) state.setSender(id, [connectionId, run, known?.[2] ?? 0, close], true);
    if (close !== null) return () => undefined;
    const met = this.#members.get(connectionId), member = met ?? this.#newMember(hello, nodeId);
    [member.id, member.nodeId] = [id, nodeId];
    return () =>
      met === undefined ? this.#greet(member, hello, known !== undefined || hasMoved) : met.greeting;
  }

  #newMember({ id, connectionId, userId, holder, info = "null" }: Hello, nodeId: string): Member {
    const connection: ActorConnection = {
      id: connectionId,
      userId,
      info: JSON.parse(info),
      send: (data) => this.#send(this.#members.get(connectionId) === member ? [member] : [], data),
      emit: (event, data) => connection.send(eventText(this.#owner.events, event, data)),
      close: (
        code = CLOSE.normal,
        reason = "",
      ) => (checkClose(code, reason), this.#close(member, [code, reason])),
    };
    const member: Member = {
      connection,
      holder,
      id,
      nodeId,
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

  #greet(member: Member, { url, headers }: Hello, resumed: boolean): Promise<unknown> | undefined {
    const { promise, resolve } = Promise.withResolvers<void>(),
      { handlers } = this.#owner,
      { count } = handlers;
    handlers.run(
      "onConnect",
      [member.connection, { request: new Request(url, { headers }), resumed }],
      (outcome) => {
        if (outcome === "failed") this.#close(member, this.#failureOf(member));
        // `onConnect` may refuse a client, which must then see nothing.
        if (outcome === "succeeded" && this.#members.get(member.connection.id) === member) {
          this.views?.add(member);
        }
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
        this.views?.awaitsReply(member);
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
      if (failure === undefined) {
        member.delivery = Promise.all([member.delivery, this.#lateReplies?.send(nodeId, id, reply)]);
      } else this.#owner.poke(nodeId, id);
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
    const members = [...this.#members.values()];
    this.#send(
      without.length === 0 ? members : members.filter(({ connection }) => !without.includes(connection.id)),
      data,
    );
  }

  emit(event: string, data: unknown): void {
    this.broadcast(eventText(this.#owner.events, event, data), []);
  }

  #send(members: readonly Member[], given: string | Uint8Array): void {
    const { cluster, memory } = this.#context;
    const { messageBytesMax } = cluster.node.options;
    const refuse = (code: FlotillaError["code"], why: string): never => {
      throw new FlotillaError(code, `cannot send from the actor ${shown(this.#owner.key)}: ${why}`);
    };
    if (typeof given !== "string" && !isBytes(given)) {
      refuse(
        "invalid-option",
        `a message must be text or a Uint8Array, not ${shown(given)}; use JSON.stringify()`,
      );
    }
    const data = ownData(given), bytes = data.length + OUTPUT_BYTES;
    if (3 * data.length > messageBytesMax && sizeOf(data) > messageBytesMax) {
      refuse("too-large", `a message may have ${messageBytesMax} bytes (messageBytesMax)`);
    }
    if (members.length === 0) return;
    if (this.#heldBytes > HELD_BYTES_MAX) {
      refuse("backpressure", "too many messages wait; await storage.sync()");
    }
    this.#heldBytes += bytes;
    memory.add(bytes);
    this.#owner.commits.hold((failure) => {
      this.#heldBytes -= bytes;
      memory.give(bytes);
      if (failure === undefined) void this.#deliver(members, data, false);
    });
  }

  /** Never rejects. */
  #deliver(given: readonly Member[], data: string | Uint8Array, acknowledge: boolean): Promise<unknown> {
    const members = given.filter(({ hasMissed }) => !hasMissed);
    const check = (outcomes?: ReadonlyMap<string, Outcome>): void => {
      for (const member of members) {
        if (member.hasMissed || arrived(outcomes?.get(member.connection.id) ?? "not-found")) continue;
        member.hasMissed = true;
        this.#owner.poke(member.nodeId, member.id);
      }
    };
    const ids = members.map(({ connection }) => connection.id);
    const delivery = this.#context.cluster.deliver(ids, data, { acknowledge }).then(check, () => check());
    for (const member of members) member.delivery = delivery;
    return delivery;
  }

  #close(member: Member, closing: Closing, number?: number): void {
    const { state, commits, handlers, turn } = this.#owner,
      { connection, id } = member,
      sender = state.senders.get(id);
    if (this.#members.get(connection.id) !== member || sender === undefined) return;
    this.#members.delete(connection.id);
    this.views?.remove(member);
    this.#owner.holding.leave(member.holder);
    turn.onDrop(() => this.#members.set(connection.id, member));
    state.setSender(id, [sender[0], sender[1], Math.min(number ?? Infinity, sender[2]), closing], true);
    commits.hold(() => void Promise.resolve(member.delivery).then(() => this.#owner.poke(member.nodeId, id)));
    handlers.run("onClose", [connection, ...closing]);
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
