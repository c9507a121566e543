import { isPromise } from "../../lib/is_promise.ts";
import { CLOSE } from "../../lib/net/close_codes.ts";
import { carriedError } from "../../peers/rpc/errors.ts";
import { type Answers, isFailure, type Replied } from "./answers.ts";
import { type CheckedCall, failureOf } from "./calls.ts";
import type { Commits } from "./commits.ts";
import type { Sender } from "./contents.ts";
import type { Context } from "./context.ts";
import type { Handlers } from "./handlers.ts";
import type { Life } from "./life.ts";
import type { Member } from "./member.ts";
import type { Members } from "./members.ts";
import {
  type Batch,
  type Closing,
  type Data,
  type NumberedReply,
  type Origin,
  ownData,
  type Receipt,
} from "./peers.ts";
import { LateReplies } from "./replies.ts";
import type { Screening } from "./screening.ts";
import type { Sending } from "./sending.ts";
import type { State } from "./state.ts";
import type { Turn } from "./turn.ts";

/** While so many handlers of one connection's messages run, or while these messages have so many bytes, its next ones wait. */
export const OWN_RUNNING_MAX = 64;
const OWN_RUNNING_BYTES = 1_048_576;
/** After so many ms, the rest of a batch waits, so that the scheduler can give others a turn. */
const SLICE_MS = 5;
const MISSED: Closing = [CLOSE.tryAgainLater, "a message of the actor did not arrive"];
const FORGOTTEN: Receipt = {
  handled: 0,
  close: [CLOSE.tryAgainLater, "the actor has lost this connection"],
  isFinal: true,
};

interface Parts {
  readonly key: string;
  readonly life: Life;
  readonly turn: Turn;
  readonly handlers: Handlers;
  readonly state: State;
  readonly commits: Commits;
  readonly sending: Sending;
  readonly answers: Answers;
  readonly screening: Screening;
  readonly members: Members;
}

/** One message of a batch. */
interface Incoming {
  /** That of the attachment, and its node. */
  readonly id: string;
  readonly nodeId: string;
  readonly number: number;
  readonly data: Data;
  /** Set for a call. */
  readonly origin: Origin | undefined;
  readonly isAwaited: boolean;
  /** Those for the receipt of the batch. */
  readonly replies: NumberedReply[];
}

/** Passes the messages of clients to the handlers of an instance, each once, and writes their receipts. */
export class Intake {
  readonly #context: Context;
  readonly #parts: Parts;
  #lateReplies: LateReplies | undefined;
  #runningBytes = 0;

  constructor(context: Context, parts: Parts) {
    this.#context = context;
    this.#parts = parts;
  }

  /** Whether an attachment's messages must wait until a handler ends. */
  isBusy(id: string): boolean {
    const { members, handlers } = this.#parts;
    const member = handlers.count === 0 ? undefined : members.of(id);
    return member !== undefined &&
      (member.running >= OWN_RUNNING_MAX || member.runningBytes >= OWN_RUNNING_BYTES ||
        !this.#context.memory.fits(0));
  }

  /** Handles new messages of a batch, as many as there is time and room for. Resolves once their writes are kept. */
  async take(batch: Batch, nodeId: string): Promise<Receipt> {
    const { state, turn, members, answers, screening, commits } = this.#parts;
    const { clock } = this.#context;
    const { id, messages, end } = batch;
    const replies: NumberedReply[] = [];
    let until: number | undefined;
    for (let at = 0; at < messages.length; at++) {
      const incoming = incomingAt(batch, at, nodeId, replies);
      if (this.#answerAgain(incoming)) continue;
      if (!this.#mayTake(id) || clock.now() > (until ??= clock.now() + SLICE_MS)) break;
      const { origin, data } = incoming;
      const screened = origin === undefined || answers.isRepeat(state.clientCalls, origin)
        ? undefined
        : screening.screen("calls", data, batch.version);
      const call = isPromise(screened) ? await screened : screened;
      if (call === null) break;
      const isTaken = turn.next(() => this.#answerAgain(incoming) || this.#takeOne(incoming, call));
      if (!(isPromise(isTaken) ? await isTaken : isTaken)) break;
    }
    const receipt = this.#receiptFor(id, replies);
    if (end !== undefined) members.leave(id, end);
    await commits.sync();
    const named = this.#withViews(receipt, id);
    const earlier = this.#messagesBefore(receipt, id);
    if (earlier !== undefined) await earlier;
    return named;
  }

  #mayTake(id: string): boolean {
    const { life, members } = this.#parts;
    return life.isRunning && members.of(id)?.phase === "admitted" && !this.isBusy(id);
  }

  /** Returns false unless the message was taken before. Its batch then gets the same reply as then. */
  #answerAgain(incoming: Incoming): boolean {
    const { state, answers } = this.#parts;
    const { id, number, isAwaited } = incoming;
    if (number > (state.senders.get(id)?.handled ?? 0)) return false;
    const wasUnfinished = isAwaited && state.clientCalls.find(id, number) !== undefined;
    const origin = wasUnfinished ? [id, number] as const : incoming.origin;
    if (origin !== undefined && this.#lateReplies?.isPending(id, number) !== true) {
      this.#collect(incoming, (replied) => answers.repeat(state.clientCalls, origin, replied));
    }
    return true;
  }

  /** Returns whether the message is taken. A call without `call` is a repeat from another attachment. */
  #takeOne(incoming: Incoming, call: CheckedCall | undefined): boolean {
    const { state, members, answers } = this.#parts;
    const { id, number, data, origin } = incoming;
    if (!this.#mayTake(id)) return false;
    const member = members.of(id) as Member;
    const closing = this.#context.budget.closingBefore(member.holder, data.length);
    if (closing !== undefined) {
      members.close(member, closing);
      return false;
    }
    const sender = state.senders.get(id) as Sender;
    state.setSender(id, {
      connectionId: sender.connectionId,
      run: sender.run,
      handled: number,
      closing: null,
    }, false);
    if (origin === undefined) this.#passMessage(member, incoming, sender.handled);
    else if (call === undefined || answers.isRepeat(state.clientCalls, origin)) {
      this.#collect(incoming, (replied) => answers.repeat(state.clientCalls, origin, replied));
    } else this.#collect(incoming, (replied) => this.#passCall(member, data.length, origin, call, replied));
    return true;
  }

  #passMessage(member: Member, incoming: Incoming, handledBefore: number): void {
    const { key, state, handlers, members, answers } = this.#parts;
    const data = ownData(incoming.data);
    let hasEnded = false;
    let isAtOnce = true;
    let replied: Replied | undefined;
    this.#countRunning(member, 1, data.length);
    handlers.run("onMessage", [member.connection, data], (outcome) => {
      hasEnded = true;
      this.#countRunning(member, -1, -incoming.data.length);
      replied?.(outcome === "succeeded" ? "" : carriedError(failureOf(key, "onMessage", outcome)));
      // A message whose handler has failed at once is not confirmed.
      if (outcome === "failed") members.closeAsFailed(member, isAtOnce ? handledBefore : undefined);
    }, { holder: member.holder, bytes: data.length });
    isAtOnce = false;
    if (hasEnded || !incoming.isAwaited) return;
    // From here on it is like a call, so that the next host does not take it for finished.
    const origin = [incoming.id, incoming.number] as const;
    this.#collect(incoming, (toClient) => replied = answers.remember(state.clientCalls, origin, toClient));
  }

  #passCall(member: Member, bytes: number, origin: Origin, call: CheckedCall, replied: Replied): void {
    const { state, turn, members, answers } = this.#parts;
    const { connection, holder } = member;
    const remembered = answers.remember(state.clientCalls, origin, replied);
    this.#countRunning(member, 1, bytes);
    answers.invoke(
      { name: "a call", call: (actor) => call.run(actor, turn, connection), cause: { holder, bytes } },
      (reply) => {
        this.#countRunning(member, -1, -bytes);
        if (turn.isDropped && isFailure(reply) && reply.code === "handler-failed") {
          members.closeAsFailed(member);
        }
        remembered(reply);
      },
    );
  }

  #countRunning(member: Member, messages: number, bytes: number): void {
    member.running += messages;
    member.runningBytes += bytes;
    if (this.#parts.life.is("ended")) return;
    this.#runningBytes += bytes;
    this.#context.memory.add(bytes);
  }

  // --- Replies ---

  /** A reply that `answer` gives at once goes into the receipt. A later one travels alone. */
  #collect(incoming: Incoming, answer: (replied: Replied) => void): void {
    const { id, number, replies } = incoming;
    const member = this.#parts.members.of(id);
    const count = replies.length;
    let isAtOnce = true;
    answer((reply) => {
      const numbered = [number, reply] as NumberedReply;
      if (isAtOnce) replies.push(numbered);
      else this.#replyLate(incoming, member, numbered);
    });
    isAtOnce = false;
    if (replies.length > count) return;
    this.#lateReplies ??= new LateReplies(this.#context, this.#parts.sending);
    this.#lateReplies.expect(id, number);
  }

  #replyLate({ id, nodeId }: Incoming, member: Member | undefined, reply: NumberedReply): void {
    const { commits, members, sending } = this.#parts;
    commits.hold((failure) => {
      if (failure !== undefined) return sending.poke({ id, nodeId });
      const send = (named: NumberedReply): unknown => this.#lateReplies?.send(nodeId, id, named);
      if (member === undefined) return void send(reply);
      const named = members.views?.nameIn(member, reply) ?? reply;
      const earlier = this.#context.cluster.node.router.afterMessages(member.connection.id, "sent");
      member.delivery = Promise.all([member.delivery, earlier?.then(() => send(named)) ?? send(named)]);
    });
  }

  #receiptFor(id: string, replies: readonly NumberedReply[]): Receipt {
    const { state, members } = this.#parts;
    const sender = state.senders.get(id);
    if (sender === undefined) return FORGOTTEN;
    const member = members.of(id);
    const receipt = {
      handled: sender.handled,
      replies: replies.length > 0 ? replies : undefined,
      pending: this.#lateReplies?.pendingOf(id),
    };
    if (sender.closing !== null) return { ...receipt, close: sender.closing, isFinal: true };
    if (member?.phase !== "admitted") return { ...receipt, needsHello: true };
    return member.hasMissed ? { ...receipt, close: MISSED } : receipt;
  }

  /** Returns the receipt with replies that name their view. Its writes must be kept. */
  #withViews(receipt: Receipt, id: string): Receipt {
    const { members } = this.#parts;
    const { views } = members;
    const member = members.of(id);
    if (views === undefined || receipt.replies === undefined || member === undefined) return receipt;
    return { ...receipt, replies: receipt.replies.map((reply) => views.nameIn(member, reply)) };
  }

  /** Resolves when a receipt's close or replies can no longer overtake the messages to its attachment. */
  #messagesBefore({ close, replies }: Receipt, id: string): Promise<unknown> | undefined {
    const { state, sending } = this.#parts;
    const connectionId = state.senders.get(id)?.connectionId;
    if (connectionId === undefined || (close === undefined && replies === undefined)) return undefined;
    const { router } = this.#context.cluster.node;
    if (close === undefined) return router.afterMessages(connectionId, "sent");
    return sending.beforeClose(router.afterMessages(connectionId, "ended"));
  }

  end(): void {
    this.#context.memory.give(this.#runningBytes);
  }
}

function incomingAt(batch: Batch, at: number, nodeId: string, replies: NumberedReply[]): Incoming {
  const { id, first, messages, calls, origins, awaited } = batch;
  const number = first + at;
  const origin = origins?.[at] ?? (calls?.includes(number) === true ? [id, number] as const : undefined);
  const isAwaited = awaited?.includes(number) === true;
  return { id, nodeId, number, data: messages[at] as Data, origin, isAwaited, replies };
}
