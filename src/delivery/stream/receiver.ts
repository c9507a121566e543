import { encodeData, stampData } from "../../protocol/sdk/frames.ts";
import type { StreamHead } from "../../protocol/values.ts";
import { type Bytes, fromUtf8 } from "../../lib/bytes.ts";
import type { Timer } from "../../lib/clock.ts";
import { FlotillaError } from "../../lib/errors.ts";
import type { Outcome } from "../../lib/outcome.ts";
import { Checksum } from "../../lib/codec/checksum.ts";
import { Assembly } from "./assembly.ts";
import { type StreamDelivery, weightOf, WINDOW_BYTES_FIRST } from "./contract.ts";
import type { Abortion, Credit, Ending, Opening, Settlement } from "./frames.ts";
import type { LocalStreams } from "./local_streams.ts";
import {
  type Chunk,
  ChunksTarget,
  FramedTarget,
  MessageTarget,
  type Target,
  type TargetHost,
  type TargetOptions,
} from "./target.ts";

/** Credit is sent when the clients have consumed 1/8 of the window since the last credit. */
const CREDIT_SHARE = 8;

/** Sends credit and outcomes back to the node that sends the stream. */
export interface Upstream {
  credit(credit: Credit): void;
  /** Called once for each connection, with its outcome. */
  settled(settlement: Settlement): void;
  /** Called when every connection has an outcome, so that the receiver can be discarded. */
  closed(stream: number): void;
}

/**
 * The receiving side of a stream, on the node that owns the target connections. Forwards the data to those
 * connections, and grants the sender credit as fast as the slowest client reads.
 */
export class Receiver implements TargetHost {
  readonly #number: number;
  readonly #opening: Opening;
  readonly #local: LocalStreams;
  readonly #upstream: Upstream;
  readonly #targets: Target[] = [];
  /** How many targets have no outcome yet. */
  #open = 0;
  /** Collects the chunks for the clients that get the stream as one message. */
  #assembly: Assembly | undefined;
  /** How much memory is reserved for the collected chunks. */
  #assemblyBytesMax = 0;
  /** Whether any client gets this stream as one message per chunk (`delivery: "chunks"`). */
  #inChunks = false;
  /**
   * The checksum of what has arrived. Undefined if all clients get `delivery: "framed"`, because they verify
   * the checksum themselves.
   */
  #checksum: Checksum | undefined;
  /** The stream number that SDK clients see, or -1 until the first `FramedTarget` is created. */
  #clientStream = -1;
  #windowBytes = WINDOW_BYTES_FIRST;
  /** The bytes reserved for this stream in the memory budget that all clients share. */
  #reservedBytes = 0;
  #bytes = 0;
  #chunks = 0;
  #creditedBytes = 0;
  #creditedChunks = 0;
  #creditTimer: Timer | undefined;
  /**
   * The number of bytes that the slowest target had consumed, as last computed by `#slowest()`. Every active
   * target has consumed at least this many.
   */
  #leastBytes = 0;
  /**
   * The index in `#targets` at which the next search for the slowest target begins. All targets before it
   * have ended or have consumed more than `#leastBytes`.
   */
  #passed = 0;
  #ended = false;
  #opened = false;

  constructor(number: number, opening: Opening, local: LocalStreams, upstream: Upstream) {
    this.#number = number;
    this.#opening = opening;
    this.#local = local;
    this.#upstream = upstream;
  }

  /** Looks up the stream's target connections, reserves memory and grants the sender its first credit. */
  open(): void {
    this.#opening.handles.forEach((handle, index) => this.#openTarget(handle, index));
    const gathers = this.#targets.some((target) => target instanceof MessageTarget && !target.ended);
    const streams = this.#targets.some((target) => !(target instanceof MessageTarget) && !target.ended);
    const needed = (gathers ? this.#firstMessageBytes : 0) + (streams ? this.#windowBytes : 0);
    if (this.#open > 0 && !this.#local.memory.makeRoom(needed)) {
      for (const target of this.#targets) {
        target.over("backpressure", "the node has no memory left for another stream (clientBytesMax)");
      }
    }
    // Checks `#open` again, because the code above ends all targets if there is not enough memory.
    if (this.#open > 0) {
      this.#reserve(needed);
      // If every client has `delivery: "message"`, this node buffers the whole stream anyway. A small window
      // would save no memory, so the window starts large.
      if (!streams) this.#windowBytes = this.#wholeWindowBytes;
      if (gathers) {
        this.#assembly = new Assembly(this.#opening.totalBytes);
        this.#assemblyBytesMax = this.#firstMessageBytes;
      }
      this.#inChunks = this.#targets.some((target) => target instanceof ChunksTarget);
      if (gathers || this.#inChunks) this.#checksum = new Checksum();
    }
    this.#opened = true;
    if (this.#open === 0) return this.#close();
    this.#credit();
  }

  /**
   * Passes a chunk to all connections. If the chunk came from another node, `frame` is the frame that
   * contained it.
   *
   * @throws FlotillaError `malformed` if the chunk exceeds the credit or comes after the end.
   */
  data(payload: Bytes, frame?: Bytes): void {
    if (this.#ended) throw this.#broken("a chunk came after the end");
    const inFlight = weightOf(this.#bytes - this.#creditedBytes, this.#chunks - this.#creditedChunks);
    if (inFlight > 0 && inFlight + weightOf(payload.byteLength, 1) > this.#windowBytes) {
      throw this.#broken(`a chunk of ${payload.byteLength} bytes exceeds the credit`);
    }
    this.#bytes += payload.byteLength;
    this.#chunks++;
    this.#checksum?.update(payload);
    if (this.#assembly !== undefined) this.#gather(this.#assembly, payload);
    let message: string | Bytes = payload;
    try {
      if (this.#opening.text && this.#inChunks) message = fromUtf8(payload);
    } catch {
      return this.#corrupted("text that is not UTF-8");
    }
    let framed: Bytes | undefined;
    const chunk: Chunk = {
      payload,
      message,
      framed: () => {
        const stream = this.#clientStream;
        return framed ??= frame === undefined ? encodeData(stream, payload) : stampData(frame, stream);
      },
    };
    for (const target of this.#targets) if (!target.ended) target.data(chunk);
    this.progressed();
  }

  /**
   * Handles the end of the stream. Throws `malformed` if the end comes twice, or if its counts differ from
   * what has arrived.
   */
  end(ending: Ending): void {
    const { bytes, chunks, checksum } = ending;
    if (this.#ended) throw this.#broken("a second end came");
    if (bytes !== this.#bytes || chunks !== this.#chunks) {
      const arrived = `${this.#bytes} bytes in ${this.#chunks} chunks`;
      throw this.#broken(`${arrived} have arrived, but the end says ${bytes} bytes in ${chunks} chunks`);
    }
    this.#ended = true;
    if (this.#checksum !== undefined && this.#checksum.value !== checksum) {
      return this.#corrupted("another checksum than what was sent");
    }
    if (this.#assembly !== undefined) this.#deliverWhole(this.#assembly);
    for (const target of this.#targets) if (!target.ended) target.end(ending);
  }

  /**
   * Ends the stream early. Called when the sending node gives up, or when the session with that node ends.
   */
  abort(abortion: Abortion): void {
    // Sends the pending credit first, because a local sender uses the last credit's byte count in the
    // stream's result.
    if (this.#creditTimer !== undefined) this.#credit();
    for (const target of this.#targets) if (!target.ended) target.abort(abortion);
  }

  // --- The interface `TargetHost` ---

  progressed(): void {
    const slowest = this.#slowest();
    if (slowest === undefined || !this.#isCreditDue(slowest)) return;
    // Sends one credit per turn of the event loop. A credit for each chunk would double the system calls.
    this.#creditTimer ??= this.#local.clock.timer(0, () => {
      this.#creditTimer = undefined;
      this.#credit();
    });
  }

  ended(target: Target, outcome: Outcome, reason: string): void {
    target.outlet.budget.give(target.reservedBytes);
    target.outlet.leave();
    this.#settle(target.index, outcome, target.arrived, reason);
    this.#open--;
    if (!this.#opened) return;
    if (this.#open === 0) this.#close();
    // The slowest target limits the sender's credit. If that target has just ended, the sender may now get
    // more credit.
    else this.progressed();
  }

  // --- Opening ---

  /** The maximum size of the message assembled from this stream. */
  get #messageBytes(): number {
    return this.#opening.totalBytes ?? this.#local.options.messageBytesMax;
  }

  /**
   * The initial memory reservation for assembling the message. Grows later if the message's length is
   * unknown.
   */
  get #firstMessageBytes(): number {
    return this.#opening.totalBytes ?? Math.min(WINDOW_BYTES_FIRST, this.#messageBytes);
  }

  get #wholeWindowBytes(): number {
    const { streamWindowBytes } = this.#local.options;
    return Math.max(this.#windowBytes, Math.min(streamWindowBytes, this.#messageBytes));
  }

  #openTarget(handle: number, index: number): void {
    const outbox = this.#local.outbox(handle);
    if (outbox === undefined) return this.#refuse(index, "not-found", "");
    if (!outbox.open) return this.#refuse(index, "closed", "the connection is closing");
    if (outbox.sink.takes === "nothing") {
      return this.#refuse(index, "unauthorized", "the socket has only documents");
    }
    const { hasStreams } = outbox.protocol;
    const delivery = this.#opening.delivery ?? (hasStreams ? "framed" : "message");
    if (delivery === "framed" && !hasStreams) {
      const instead = 'use delivery: "chunks" or "message"';
      return this.#refuse(index, "unauthorized", `only SDK clients can receive framed streams: ${instead}`);
    }
    if (delivery === "message" && (this.#opening.totalBytes ?? 0) > this.#local.options.messageBytesMax) {
      return this.#refuse(index, "too-large", this.#tooLarge());
    }
    const { stallTimeoutMs } = this.#opening;
    const outlet = this.#local.outlet(outbox);
    outlet.enter();
    const reservedBytes = delivery === "message" ? this.#firstMessageBytes : this.#windowBytes;
    const refusal = delivery === "chunks" && outlet.chunks !== undefined
      ? "the connection already receives another stream in chunks"
      : outlet.budget.take(reservedBytes)
      ? undefined
      : "the connection has no memory left for another stream (connectionStreamBytesMax)";
    if (refusal !== undefined) {
      outlet.leave();
      return this.#refuse(index, "backpressure", refusal);
    }
    this.#open++;
    const target = this.#target(delivery, {
      index,
      host: this,
      outlet,
      memory: this.#local.memory,
      reservedBytes,
      stallTimeoutMs,
    });
    this.#targets.push(target);
    // A `FramedTarget` sends its `open` frame in its constructor. If that write has failed, the target has
    // already ended.
    if (!target.ended) target.watch = this.#local.stallWatch.watch(target);
  }

  #target(delivery: StreamDelivery, options: TargetOptions): Target {
    switch (delivery) {
      case "message":
        return new MessageTarget(options);
      case "chunks":
        return new ChunksTarget(options);
      case "framed": {
        if (this.#clientStream < 0) this.#clientStream = this.#local.nextClientStream();
        const { text, totalBytes, metadata } = this.#opening;
        const head: StreamHead = { text, totalBytes, metadata };
        return new FramedTarget(options, this.#clientStream, head);
      }
    }
  }

  // --- Whole messages ---

  #gather(assembly: Assembly, payload: Bytes): void {
    assembly.add(payload);
    if (assembly.bytes <= this.#assemblyBytesMax) return;
    const targets = this.#targets.filter((target) => target instanceof MessageTarget && !target.ended);
    const isTooLarge = assembly.bytes > this.#messageBytes;
    if (targets.length > 0 && !isTooLarge && this.#growAssembly(targets, assembly.bytes)) return;
    this.#assembly = undefined;
    const reason = isTooLarge
      ? this.#tooLarge()
      : "there is no memory left for the rest of the message (clientBytesMax)";
    for (const target of targets) target.over(isTooLarge ? "too-large" : "backpressure", reason);
  }

  #growAssembly(targets: readonly Target[], bytes: number): boolean {
    const extra = Math.min(2 * bytes, this.#messageBytes) - this.#assemblyBytesMax;
    if (!this.#local.memory.makeRoom(extra) || !this.#reserveMore(targets, extra)) return false;
    this.#assemblyBytesMax += extra;
    return true;
  }

  #tooLarge(): string {
    const { messageBytesMax } = this.#local.options;
    return `the stream does not fit one message of ${messageBytesMax} bytes: use delivery: "chunks"`;
  }

  #deliverWhole(assembly: Assembly): void {
    this.#assembly = undefined;
    let whole: string | Bytes;
    try {
      whole = assembly.whole(this.#opening.text);
    } catch {
      return this.#corrupted("text that is not UTF-8");
    }
    for (const target of this.#targets) {
      if (target instanceof MessageTarget && !target.ended) target.whole(whole);
    }
  }

  // --- Credit ---

  /**
   * Returns the active target that has consumed the fewest bytes. Resumes the previous search, so that each
   * target is examined only about once per chunk.
   */
  #slowest(): Target | undefined {
    for (; this.#passed < this.#targets.length; this.#passed++) {
      const target = this.#targets[this.#passed] as Target;
      if (!target.ended && target.bytes === this.#leastBytes) return target;
    }
    let slowest: Target | undefined;
    for (const [index, target] of this.#targets.entries()) {
      if (target.ended || (slowest !== undefined && target.bytes >= slowest.bytes)) continue;
      slowest = target;
      this.#leastBytes = target.bytes;
      this.#passed = index;
    }
    return slowest;
  }

  #isCreditDue(slowest: Target): boolean {
    const taken = weightOf(slowest.bytes - this.#creditedBytes, slowest.chunks - this.#creditedChunks);
    if (taken === 0) return false;
    return taken * CREDIT_SHARE >= this.#windowBytes || slowest.bytes === this.#bytes;
  }

  #credit(): void {
    const slowest = this.#slowest();
    if (slowest === undefined) return;
    // If the sending node has used more than half of the window, a larger window may make the stream faster.
    const inFlight = weightOf(this.#bytes - this.#creditedBytes, this.#chunks - this.#creditedChunks);
    if (inFlight * 2 > this.#windowBytes) this.#grow();
    this.#creditedBytes = slowest.bytes;
    // The chunk count in a credit must never decrease, but `slowest.chunks` can: `slowest` may be a different
    // client than last time, and two SDK clients may report different chunk counts for the same bytes.
    this.#creditedChunks = Math.max(this.#creditedChunks, slowest.chunks);
    this.#upstream.credit({
      stream: this.#number,
      windowBytes: this.#windowBytes,
      bytes: slowest.bytes,
      chunks: this.#creditedChunks,
    });
  }

  /**
   * Doubles the flow-control window, up to `streamWindowBytes`. Does nothing if the larger window would
   * exceed the memory budget of this node or of any target connection.
   */
  #grow(): void {
    const extra = Math.min(this.#windowBytes, this.#local.options.streamWindowBytes - this.#windowBytes);
    const holders = this.#targets.filter((target) => !target.ended && !(target instanceof MessageTarget));
    if (extra <= 0 || (holders.length > 0 && !this.#reserveMore(holders, extra))) return;
    this.#windowBytes += extra;
  }

  /**
   * Reserves more memory for each target. Returns false if that would exceed a connection's budget or the
   * node's.
   */
  #reserveMore(targets: readonly Target[], bytes: number): boolean {
    const charged = targets.filter(({ outlet }) => outlet.budget.take(bytes));
    if (charged.length < targets.length || !this.#local.memory.fits(bytes)) {
      for (const { outlet } of charged) outlet.budget.give(bytes);
      return false;
    }
    for (const target of targets) target.reservedBytes += bytes;
    this.#reserve(bytes);
    return true;
  }

  #reserve(bytes: number): void {
    this.#reservedBytes += bytes;
    this.#local.memory.add(bytes);
  }

  // --- The end ---

  #refuse(index: number, outcome: Outcome, reason: string): void {
    this.#settle(index, outcome, { bytes: 0, chunks: 0 }, reason);
  }

  #settle(index: number, outcome: Outcome, arrived: Target["arrived"], reason: string): void {
    const { bytes, chunks } = arrived;
    this.#upstream.settled({ stream: this.#number, target: index, outcome, bytes, chunks, reason });
  }

  #close(): void {
    this.#creditTimer?.cancel();
    this.#reserve(-this.#reservedBytes);
    this.#assembly = undefined;
    this.#upstream.closed(this.#number);
  }

  /**
   * Aborts a stream whose data differ from what was sent. The likely cause is that the application modified a
   * buffer after the stream's source had yielded it. The link is not at fault, so the session with the peer
   * stays open.
   */
  #corrupted(what: string): void {
    const cause = "were the bytes changed after the source had yielded them?";
    this.abort({ code: "malformed", reason: `the data that arrived have ${what}: ${cause}` });
  }

  #broken(what: string): FlotillaError {
    return new FlotillaError("malformed", `cannot receive stream ${this.#number}: ${what}`);
  }
}
