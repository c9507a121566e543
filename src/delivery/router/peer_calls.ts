import type { ReplyData } from "../../protocol/values.ts";
import { ByteBudget } from "../../lib/byte_budget.ts";
import { type Bytes, compactBytes } from "../../lib/bytes.ts";
import type { Clock } from "../../lib/clock.ts";
import { FlotillaError } from "../../lib/errors.ts";
import { OUTCOMES } from "../../lib/outcome.ts";
import { takeRange } from "../../lib/collections/take_range.ts";
import { MESSAGES, type SendResult, type Session } from "../../peers/link/contract.ts";
import { ROUTER_PORT } from "../../peers/link/ports.ts";
import { Answers } from "./answers.ts";
import { type Answer, type Call, CALL_OVERHEAD_BYTES, type Carrier } from "./delivery.ts";
import { encodeMessage, messageOverheadBytes, RUN, type Run } from "./frames.ts";

/** Calls that carry the same message and are queued because the lane is full. They will share one frame. */
interface Group {
  readonly calls: readonly Call[];
  /** The number of calls in this group that are still queued. */
  open: number;
}

/**
 * Forwards messages to the peer that owns their target connections, during one session. Each `Call` (one
 * message to one connection) gets a sequence number, which the peer's answer refers to. Calls are queued in
 * order while the lane is full.
 */
export class PeerCalls implements Carrier {
  readonly session: Session;
  readonly budget: ByteBudget;
  /** This node's answers to the calls that the peer has sent. */
  readonly answers: Answers;
  readonly #clock: Pick<Clock, "now">;
  readonly #answered: (call: Call, answer: Answer | "unsent") => void;
  /** Calls that were sent and are not answered, by number. */
  readonly #sent = new Map<number, Call>();
  #next = 0;
  /** The `whenWritable()` listener of each slow connection, by handle. */
  readonly #holds = new Map<number, () => void>();
  /** The calls and the encoded replies of clients that wait for room in the lane. */
  readonly #queue = new Set<Group | Bytes>();
  /** Maps each queued call to the entry of `#queue` that contains the call. */
  readonly #queued = new Map<Call, Group>();

  /**
   * `answered` is called once for each call that was passed to `hand()`, unless `forget()` was called for it.
   * The answer `unsent` means that the session ended before the call was sent.
   */
  constructor(
    session: Session,
    clock: Pick<Clock, "now">,
    waitingBytesMax: number,
    answered: (call: Call, answer: Answer | "unsent") => void,
  ) {
    this.session = session;
    this.budget = new ByteBudget(waitingBytesMax);
    this.answers = new Answers(session, (frame) => this.#sendReply(frame));
    this.#clock = clock;
    this.#answered = answered;
  }

  get nodeId(): string {
    return this.session.nodeId;
  }

  /** How many calls are not answered yet, including those that were not sent yet. */
  get size(): number {
    return this.#sent.size + this.#queued.size;
  }

  /**
   * Sends one message to several of the peer's connections in a single frame. `calls` has one entry for each
   * connection. Queues the calls if the lane is full.
   */
  hand(calls: readonly Call[]): void {
    const bytes = (calls[0]?.delivery.payload.byteLength ?? 0) + messageOverheadBytes(calls.length);
    if (bytes > this.session.frameBytesMax) {
      for (const call of calls) this.#answered(call, "too-large");
      return;
    }
    const result: SendResult = this.#queue.size > 0 ? "full" : this.#send(calls);
    if (result === "full") this.#wait(calls);
    else if (result === "ended") { for (const call of calls) this.#answered(call, "unsent"); }
  }

  /** Must be called when the lane accepts frames again. Sends the queued calls and replies. */
  writable(): void {
    for (const entry of this.#queue) {
      const isSent = entry instanceof Uint8Array
        ? this.#sendQueuedReply(entry)
        : this.#sendQueuedCalls(entry);
      if (!isSent) return;
    }
  }

  /** Throws `malformed` if the range of answers in `run` includes a call that was never sent. */
  check(run: Run): void {
    if (run.first + run.count <= this.#next) return;
    const range =
      `they are for ${run.count} calls from number ${run.first} on, but only ${this.#next} were sent`;
    throw new FlotillaError("malformed", `cannot read answers from node ${this.session.nodeId}: ${range}`);
  }

  /**
   * Handles an answer from the peer. `run` covers a range of calls. If its code is `writable`, it covers a
   * range of connections.
   */
  receive(run: Run): void {
    if (run.code === RUN.writable) return this.#endHolds(run.first, run.count);
    const answer = run.code === RUN.held ? "held" : OUTCOMES[run.code];
    if (answer === undefined) return;
    for (const call of takeRange(this.#sent, run.first, run.count)) this.#answered(call, answer);
  }

  /** Completes the call that has this sequence number with the client's reply. */
  replied(number: number, data: ReplyData): void {
    const call = this.#sent.get(number);
    if (call === undefined) return;
    this.#sent.delete(number);
    call.delivery.reply = data;
    this.#answered(call, "acknowledged");
  }

  whenWritable(handle: number, listener: () => void): void {
    this.#holds.set(handle, listener);
  }

  forget(call: Call): void {
    if (call.number >= 0) this.#sent.delete(call.number);
    else this.#unqueue(call);
  }

  /**
   * Must be called when the session has ended. Calls in flight get the answer `node-lost`, since they may
   * have arrived. Queued calls get the answer `unsent`.
   */
  end(): void {
    const sent = [...this.#sent.values()];
    const unsent = [...this.#queued.keys()];
    this.#sent.clear();
    for (const entry of this.#queue) if (entry instanceof Uint8Array) this.#unqueueReply(entry);
    for (const call of unsent) this.#unqueue(call);
    for (const call of sent) this.#answered(call, "node-lost");
    for (const call of unsent) this.#answered(call, "unsent");
    this.#endHolds(0, Infinity);
  }

  #endHolds(first: number, count: number): void {
    for (const listener of takeRange(this.#holds, first, count)) listener();
  }

  #send(calls: readonly Call[]): SendResult {
    const first = calls[0];
    if (first === undefined) return "sent";
    const { delivery } = first;
    const frame = encodeMessage(delivery, this.#next, calls, delivery.payload);
    const result = this.session.send(MESSAGES, ROUTER_PORT, frame);
    if (result !== "sent") return result;
    for (const call of calls) {
      call.number = this.#next++;
      this.#sent.set(call.number, call);
    }
    return "sent";
  }

  #sendQueuedCalls(group: Group): boolean {
    const calls = group.calls.filter((call) => this.#queued.get(call) === group);
    const delivery = calls[0]?.delivery;
    if (delivery !== undefined) delivery.remainingMs = Math.max(delivery.expiresAt - this.#clock.now(), 0);
    if (this.#send(calls) !== "sent") return false;
    for (const call of calls) this.#unqueue(call);
    return true;
  }

  #sendReply(frame: Bytes): boolean {
    // If new replies could bypass the queue, they would keep the lane full and starve the queued entries.
    if (this.#queue.size === 0 && this.session.send(MESSAGES, ROUTER_PORT, frame) !== "full") return true;
    if (!this.budget.take(frame.byteLength + CALL_OVERHEAD_BYTES)) return false;
    this.#queue.add(compactBytes(frame));
    return true;
  }

  #sendQueuedReply(frame: Bytes): boolean {
    if (this.session.send(MESSAGES, ROUTER_PORT, frame) !== "sent") return false;
    this.#unqueueReply(frame);
    return true;
  }

  #unqueueReply(frame: Bytes): void {
    this.#queue.delete(frame);
    this.budget.give(frame.byteLength + CALL_OVERHEAD_BYTES);
  }

  #wait(calls: readonly Call[]): void {
    const group: Group = { calls, open: 0 };
    let bytes = calls[0]?.delivery.payload.byteLength ?? 0;
    for (const call of calls) {
      if (!call.charge(call.delivery.budget ?? this.budget, bytes + CALL_OVERHEAD_BYTES)) {
        this.#answered(call, "backpressure");
        continue;
      }
      // The calls share one payload, so its bytes count against the budget only once.
      bytes = 0;
      call.number = -1;
      call.unsent = "backpressure";
      group.open++;
      this.#queued.set(call, group);
    }
    if (group.open > 0) this.#queue.add(group);
  }

  #unqueue(call: Call): void {
    const group = this.#queued.get(call);
    if (group === undefined) return;
    this.#queued.delete(call);
    call.discharge();
    group.open--;
    if (group.open === 0) this.#queue.delete(group);
  }
}
