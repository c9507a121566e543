import type { Clock } from "../lib/clock.ts";
import { BoundedMap } from "../lib/collections/bounded_map.ts";
import { Deque } from "../lib/collections/deque.ts";
import { FlotillaError } from "../lib/errors.ts";
import { NameMap } from "../lib/collections/name_map.ts";
import { openAccount } from "../lib/load/ledger.ts";
import { failed, type Request, type Result } from "../protocol/commands.ts";
import { type Frame, type RequestFrames, sizeOf } from "../protocol/contract.ts";

/** How long a reply is remembered, in milliseconds. */
const REMEMBER_MS = 60_000;
/** Each reply takes about this much memory in addition to its bytes. */
const OVERHEAD_BYTES = 512;
/** A margin for the age that a client reports for a request, because its clock may be coarse. In ms. */
const AGE_TOLERANCE_MS = 1_000;
/** The maximum number of clients in `Replies.#retriedOn`. */
const RETRYING_CLIENTS_MAX = 10_000;

interface Remembered {
  readonly id: string;
  readonly at: number;
  /** Resolves with the frame that contains the reply. Never rejects. */
  readonly frame: Promise<Frame>;
  bytes: number;
  isAnswered: boolean;
  isForgotten: boolean;
  /** The retry that waits for `frame`, if there is one. */
  retry: { readonly connectedAt: number; readonly answer: (frame: Frame) => void } | undefined;
}

/**
 * Remembers the replies to the requests of SDK clients. When a client has lost its connection and repeats a
 * request, it gets the same reply, and the request is not handled again.
 */
export class Replies {
  readonly #clock: Pick<Clock, "now">;
  readonly #replies = new NameMap<Remembered>();
  /** The values of `#replies`, oldest first. */
  readonly #byAge = new Deque<Remembered>();
  /** The oldest replies are evicted while this is over its limit. */
  readonly #account = openAccount("replies");
  /** If a request arrived after this time, its reply is still in `#replies`. */
  #completeSince = Infinity;
  /**
   * For each client whose retry has arrived before the original request: when the retry's connection opened. The
   * original may still wait on an older connection, and a busy node may evict the reply in the meantime.
   */
  readonly #retriedOn = new BoundedMap<number>(RETRYING_CLIENTS_MAX);

  constructor(clock: Pick<Clock, "now">) {
    this.#clock = clock;
  }

  /**
   * Must be called for each new client. Only the first call matters: before it, a previous process with the
   * same nodeId may have handled requests that this cache does not know.
   */
  clientConnected(): void {
    this.#completeSince = Math.min(this.#completeSince, this.#clock.now());
  }

  /**
   * Returns the reply frame for a request. Calls `answer` for a new request, and uses the cached reply for a
   * retry. If a retry is too old for the cache, this node cannot tell whether it has already handled the
   * request, so it replies with the error `node-lost`.
   *
   * @param connectedAt when the request's connection opened, in `Clock.now()` milliseconds
   */
  to(
    { sender, number, ageMs }: Pick<Request, "sender" | "number" | "ageMs">,
    connectedAt: number,
    { reply: encode }: Pick<RequestFrames, "reply">,
    answer: () => Promise<Result>,
  ): Promise<Frame> {
    this.#forgetOld();
    const lost = (why: string): Frame => lostReply(encode, number, why);
    const client = String.fromCharCode.apply(null, sender as unknown as number[]);
    const id = client + String.fromCharCode(number >>> 16, number & 0xffff);
    const known = this.#replies.get(id);
    if (known !== undefined) return frameForRetry(known, connectedAt, lost);
    // Counts `ageMs` back from the earliest time at which the client can have sent the retry. The arrival time
    // would be too late, because the network can delay a retry for many seconds.
    if (ageMs > 0 && connectedAt - ageMs - AGE_TOLERANCE_MS <= this.#completeSince) {
      return Promise.resolve(lost("the node no longer knows whether it has handled the request"));
    }
    if (this.#retriedOn.size > 0 && connectedAt < (this.#retriedOn.get(client) ?? -Infinity)) {
      return Promise.resolve(lost("the client has a newer connection"));
    }
    if (ageMs > 0) this.#retriedOn.set(client, connectedAt);
    const frame = answer().then((result) => this.#answered(remembered, encode(number, result)));
    const remembered: Remembered = {
      id,
      at: this.#clock.now(),
      frame,
      bytes: OVERHEAD_BYTES,
      isAnswered: false,
      isForgotten: false,
      retry: undefined,
    };
    this.#replies.set(id, remembered);
    this.#byAge.pushBack(remembered);
    this.#account.add(OVERHEAD_BYTES);
    return frame;
  }

  #answered(remembered: Remembered, reply: Frame): Frame {
    remembered.isAnswered = true;
    remembered.retry?.answer(reply);
    remembered.retry = undefined;
    if (remembered.isForgotten) return reply;
    remembered.bytes += sizeOf(reply);
    this.#account.add(sizeOf(reply));
    // Evicts old replies as soon as this reply's size is known. If eviction waited for the next request,
    // the replies to a burst of requests could fill gigabytes.
    this.#forgetOld();
    return reply;
  }

  #forgetOld(): void {
    const oldest = this.#clock.now() - REMEMBER_MS;
    for (let first = this.#byAge.front(); first !== undefined; first = this.#byAge.front()) {
      const { id, at, bytes } = first;
      if (at > oldest && this.#account.used <= this.#account.bytesMax) return;
      this.#byAge.popFront();
      this.#replies.delete(id);
      first.isForgotten = true;
      this.#account.give(bytes);
      this.#completeSince = at;
    }
  }
}

/**
 * Returns the reply frame for a retry. Only the latest retry on the newest connection waits for the reply, because a
 * client could otherwise fill the node's memory by repeating one slow request. The SDK has given up its older
 * connections.
 */
function frameForRetry(known: Remembered, connectedAt: number, lost: (why: string) => Frame): Promise<Frame> {
  const { isAnswered, frame, retry } = known;
  if (isAnswered) return frame;
  const replaced = lost("the client has sent the request again");
  if (retry !== undefined && retry.connectedAt > connectedAt) return Promise.resolve(replaced);
  retry?.answer(replaced);
  return new Promise((answer) => known.retry = { connectedAt, answer });
}

function lostReply(encode: RequestFrames["reply"], number: number, why: string): Frame {
  return encode(number, failed(new FlotillaError("node-lost", `cannot get a reply: ${why}`)));
}
