/** What clients say, whatever protocol has carried it, and what the node answers. */
import type { Bytes } from "../lib/bytes.ts";
import type { FlotillaError } from "../lib/errors.ts";
import type { StoredMember } from "./members.ts";
import type { Published, ReplyData, WireEntry } from "./values.ts";

/** One decoded WebSocket message of a client. Payloads may be views of that message. */
export type Command =
  | { readonly kind: "message"; readonly data: string | Bytes }
  | Request
  | Report
  /** A long message follows. */
  | { readonly kind: "upload" }
  /** The client names the additions to its protocol that it knows. */
  | { readonly kind: "capabilities"; readonly names: readonly string[] }
  /** New credentials, as parameters for the URL of the handshake. */
  | { readonly kind: "renewal"; readonly query: string }
  /** A moving client asks its new node to take the old connection over. */
  | { readonly kind: "ticket"; readonly ticket: string };

/** A command that the cluster handles, without the application. */
export type Report =
  | StreamReport
  | { readonly kind: "ping" }
  /** Answers `ClientProtocol.receipt`. */
  | { readonly kind: "receipt" }
  /** Answers `ClientProtocol.askToProbe`. */
  | { readonly kind: "probed"; readonly evidence: string }
  | { readonly kind: "reply"; readonly number: number; readonly data: ReplyData }
  /** The client could not move with this ticket. */
  | { readonly kind: "stay"; readonly ticket: string };

export type StreamReport =
  /** How much of the stream the client's application has read. */
  | { readonly kind: "credit"; readonly stream: number; readonly bytes: number; readonly chunks: number }
  | { readonly kind: "cancel"; readonly stream: number; readonly reason: string }
  | { readonly kind: "finished"; readonly stream: number };

/** A command that wants a reply. A repeated request has the same `number` and `sender`. */
export interface Request {
  readonly kind: "request";
  readonly number: number;
  /** For a retry, the milliseconds since the first attempt was sent. 0 for the first attempt. */
  readonly ageMs: number;
  /** Identifies the client on all its connections. */
  readonly sender: Bytes;
  /** The encoded call, which counts towards the limits. */
  readonly payload: string | Bytes;
  readonly call: Call;
}

export type Call =
  | ChannelCall
  | LogCall
  /** A message that the client wants acknowledged, or a request for the application's `onRequest`. */
  | { readonly kind: "message" | "application"; readonly data: string | Bytes; readonly method?: string }
  /** Is answered when the application has all earlier messages. */
  | { readonly kind: "fence" }
  /** The protocol could not read the call. The client gets the error, and stays connected. */
  | { readonly kind: "invalid"; readonly error: FlotillaError };

export type ChannelCall =
  /** A client that returns brings its `state`, so that nobody sees it without. */
  | {
    readonly kind: "subscribe";
    readonly channel: string;
    readonly presence: boolean;
    readonly state?: StateChange;
  }
  | { readonly kind: "state"; readonly channel: string; readonly state: StateChange }
  | { readonly kind: "unsubscribe"; readonly channel: string }
  /** `encode` takes the place of `ChannelFrames.members`. */
  | { readonly kind: "members"; readonly channel: string; readonly encode?: MembersEncoder }
  | PublishCall;

export type MembersEncoder = (members: readonly StoredMember[], bytesMax: number) => string | Bytes;

export interface StateChange {
  /** JSON text, not checked yet. */
  readonly json: string;
  /** How long ago the client's application has set it, in milliseconds. */
  readonly ageMs: number;
}

export interface PublishCall {
  readonly kind: "publish";
  readonly channel: string;
  readonly data: string | Bytes;
  readonly isEphemeral?: boolean;
  /** Lets a history recognize a repeated publication. */
  readonly once?: {
    readonly sequence: number;
    /** The sequence that the history must have before this one, or -1. */
    readonly previous: number;
    /** Whether an earlier attempt may have succeeded. */
    readonly isRetry: boolean;
  };
}

/** Offsets and counts are as the client has sent them, and not checked yet. */
export type LogCall =
  /** Makes a history go on after an offset, or else with its last entries. The `Position` repeats the `token`. */
  | {
    readonly kind: "resume";
    readonly feed: string;
    readonly after: string | undefined;
    readonly last: number;
    readonly token: number;
    /** That of an earlier `Position`, or empty. */
    readonly start: string;
  }
  /** `asSubscriber` asks for the newest page. Without the right `history`, it is cut instead of refused. */
  | PageCall & { readonly kind: "history"; readonly asSubscriber: boolean }
  | PageCall & { readonly kind: "last" }
  /** The messages of a history after a position. With `asSubscriber`, also its notices, and a gap in place of a refusal. */
  | {
    readonly kind: "later";
    readonly name: string;
    readonly after: string;
    readonly limit: number;
    readonly asSubscriber: boolean;
  }
  /** A page of a history that the protocol selects itself. `asSubscriber` is for what a subscriber has missed, and for its inbox. */
  | {
    readonly kind: "select";
    readonly name: string;
    readonly asSubscriber: boolean;
    readonly read: () => Promise<readonly WireEntry[]>;
  }
  | {
    readonly kind: "read";
    readonly name: string;
    readonly reader: number;
    readonly after: string | undefined;
    readonly isLive: boolean;
  }
  /** Lets a reader have more bytes of frames. 0 ends the reader. */
  | { readonly kind: "credit"; readonly name: string; readonly reader: number; readonly bytes: number }
  | { readonly kind: "append"; readonly name: string; readonly data: string | Uint8Array }
  | { readonly kind: "stop"; readonly name: string };

interface PageCall {
  readonly name: string;
  readonly last: number;
  readonly before: string | undefined;
}

/** The answer to a `Call`. */
export type Result =
  | { readonly kind: "done" }
  | { readonly kind: "failed"; readonly error: FlotillaError }
  | { readonly kind: "data"; readonly data: string | Bytes }
  | { readonly kind: "subscribed"; readonly hasHistory: boolean }
  | { readonly kind: "published"; readonly published: Published }
  /** `list` comes from `ChannelFrames.members`, because a long list must be encoded within its share of time. */
  | { readonly kind: "members"; readonly list: string | Bytes }
  /** The offsets of a history become positions if they are raised to `eraFloor`. */
  | { readonly kind: "page"; readonly entries: readonly WireEntry[]; readonly eraFloor?: number | undefined }
  /** Answers `later` if something is missing. The reader can go on after `offset`. */
  | { readonly kind: "gap"; readonly offset: string }
  | { readonly kind: "appended"; readonly offset: string };

export const DONE: Result = { kind: "done" };

export function failed(error: FlotillaError): Result {
  return { kind: "failed", error };
}
