/** One message in an outbox. */
import type { Bytes } from "../../lib/bytes.ts";
import type { Timer } from "../../lib/clock.ts";

/** The outcome of one `send()`. A subset of `Outcome` in `lib/outcome.ts`. */
export type SendOutcome =
  /** The socket has passed the whole message to the kernel. */
  | "delivered"
  /** The socket was closed before it had passed the whole message to the kernel. */
  | "closed"
  /**
   * The message was rejected because the client's queue was full, or the node's memory budget was used up.
   */
  | "backpressure"
  /** The deadline passed while the message was still in the queue. The message was not sent. */
  | "timeout";

/** A fixed overhead counted for each queued message, so that empty messages also count towards the limit. */
export const MESSAGE_OVERHEAD_BYTES = 64;

export interface Entry {
  /** The content of the message. Cleared once the socket has buffered it, to avoid keeping two copies. */
  data: string | Bytes;
  readonly bytes: number;
  /**
   * How many bytes of the message count towards `outboxBytesMax`. 0 for a message sent with `bounded: false`,
   * and for one with a `channel`.
   */
  readonly weight: number;
  readonly done: (outcome: SendOutcome) => void;
  /** When the message expires, in `Clock.now()` milliseconds. Ignored once the socket has the message. */
  expiresAt: number;
  /** The value of the outbox's `#handedBytes` right after this message was handed to the socket. */
  end: number;
  /** See `Outbox.discard`. */
  readonly audience: string | undefined;
  /** Set for a publication that may be dropped: see `Outbox.publish`. */
  readonly channel: string | undefined;
  /** Whether the message is in the queue or held. */
  isWaiting: boolean;
  /** Fires when a waiting message has used up half of its time behind publications. */
  patience: Timer | undefined;
}

export function entryOf(
  data: string | Bytes,
  bytes: number,
  weight: number,
  done: Entry["done"],
  audience?: string,
  channel?: string,
): Entry {
  return {
    data,
    bytes,
    weight,
    done,
    expiresAt: Infinity,
    end: 0,
    audience,
    channel,
    isWaiting: false,
    patience: undefined,
  };
}
