/** The contract between a node and the protocols of its clients: see README.md. */
import type { Bytes } from "../lib/bytes.ts";
import { utf8Length } from "../lib/codec/utf8_length.ts";
import type { Command, MembersEncoder, Result } from "./commands.ts";
import type { StoredMember } from "./members.ts";
import type { Over, Position, PresenceEvent, WireEntry } from "./values.ts";

/** One WebSocket message. */
export type Frame = string | Bytes;

/** A frame for many clients, with its size, because measuring a text takes as long as the text is. */
export interface SizedFrame {
  readonly frame: Frame;
  readonly bytes: number;
}

/** The maximum size of a frame with a token or with new credentials, in bytes. */
export const CREDENTIALS_BYTES_MAX = 65_536;
/** A protocol may add this many bytes to a client's message of the maximum size. */
export const FRAMING_BYTES_MAX = 23;

/**
 * What one kind of client understands. All such clients share the object, unless it has a `gate`. A client has a feature if
 * its protocol has the frames for it. Encoders depend neither on the client nor on `this`: the node keeps one result for each function.
 */
export interface ClientProtocol {
  /** @throws FlotillaError `malformed`, which ends the connection */
  readonly decode: (frame: Frame) => Command;
  readonly signIn: SignInFrames;
  /** Encodes a message of the application to this client alone. */
  readonly message: (data: Frame) => Frame;
  /** Encodes a message to many clients. Without it, the client gets none. */
  readonly publication?: ((publication: Publication) => Frame) | undefined;
  /** Without them, the client names its channels in its URL, and is redirected by a close reason. */
  readonly session?: SessionFrames | undefined;
  readonly requests?: RequestFrames | undefined;
  readonly channels?: ChannelFrames | undefined;
  /** Without them, the messages of a history arrive as publications, and the client cannot resume. */
  readonly histories?: HistoryFrames | undefined;
  readonly logs?: FeedFrames | undefined;
  readonly moves?: MoveFrames | undefined;
  readonly gate?: SubscriptionGate | undefined;
  /** Asks the client to say when it has read all before this frame. Without it, latest values are paced by its socket. */
  readonly receipt?: Bytes | undefined;
  /** Says that a latest value is deleted. `head` is that of a publication with the highest deleted version. */
  readonly valueDeleted?: ((head: Bytes) => Bytes) | undefined;
  /** Asks the client to show a challenge to whichever node answers its URL. */
  readonly askToProbe?: ((challenge: string) => Frame) | undefined;
  /** The close after which the client returns with new credentials. Default: the one for expired credentials. */
  readonly closeToRenew?: { readonly code: number; readonly reason: string } | undefined;
  /** Whether the client takes the stream frames of sdk/frames.ts, which nodes pass on unchanged. */
  readonly hasStreams: boolean;
}

/** A message to many clients. */
export interface Publication {
  readonly data: Frame;
  /** Like `relayed()`, without the data. Undefined for an entry of a history. */
  readonly head?: Bytes;
  /** Returns the message with its channel and sender, for `decodePublication()`. */
  relayed(): Bytes;
}

/** What a client is told when a node has accepted it. */
export interface Welcome {
  readonly connectionId: string;
  readonly userId: string | null;
  readonly nodeId: string;
  readonly messageBytesMax: number;
  /** Whether the node has any history or inbox. */
  readonly hasHistory: boolean;
  /** Whether the client may repeat its requests on another node. */
  readonly knowsRepeats: boolean;
}

/** For a client whose handshake says that its token follows in the first frame. */
export interface SignInFrames {
  /** @throws FlotillaError `malformed` */
  readonly tokenIn: (frame: Frame) => string;
  /** Says that the token is accepted. A protocol with a session says that in its `hello`. */
  readonly confirmation?: (userId: string | null) => Frame;
  /** How many messages the client may send behind its token, before the node has accepted it. Default 16. */
  readonly heldMax?: number;
  /** How long the client may take to send its token, in ms. Default 5,000. */
  readonly waitMs?: number;
}

/** For clients that look after their connection: they ping, renew their credentials, and leave when they are asked. */
export interface SessionFrames {
  /** Returns the protocol of a client that has named these additions. */
  readonly withCapabilities: (names: readonly string[]) => ClientProtocol;
  /** Returns the size of the longest frame from a client whose messages may have `messageBytesMax` bytes. */
  readonly frameBytesMax: (messageBytesMax: number) => number;
  readonly hello: (welcome: Welcome) => Frame;
  /** Makes a client say something, so that the node knows whether it has capabilities. */
  readonly probe: Frame;
  /** Answers a ping, and shows that the node is alive. */
  readonly heartbeat: Bytes;
  /** Asks for new credentials. */
  readonly renew: Frame;
  /** Answers new credentials. A client that knows this frame may also send credentials unasked. */
  readonly renewed?: ((isAccepted: boolean) => Frame) | undefined;
  /** Asks the client to finish its requests, and then to connect to `redirect`, or else anywhere. */
  readonly goodbye: (redirect: string | null) => Frame;
  /** A frame of more than this many bytes needs an announcement. */
  readonly longBytes: number;
  readonly announcement: (bytes: number) => Frame;
  /** Whether `decode` would return the command `upload`. Such a frame does not count towards the rate of messages. */
  readonly isAnnouncement: (frame: Frame) => boolean;
}

export interface RequestFrames {
  /** Encodes a message that the client must acknowledge, or a request that its application must answer. */
  readonly request: (number: number, isQuestion: boolean, data: Frame) => Frame;
  readonly reply: (number: number, result: Result) => Frame;
  readonly isFailure: (reply: Frame) => boolean;
  /** Replaces a long reply with a `too-large` error. Returns a short one unchanged. */
  readonly shortened: (reply: Frame) => Frame;
}

export interface ChannelFrames {
  readonly tellsUpdates: boolean;
  /** Whether each connection joins and leaves at once, instead of each user after a grace period. */
  readonly isPerConnection?: boolean;
  readonly presence: (channel: string, event: PresenceEvent, member: StoredMember) => Frame;
  /** Encodes a list for a `Result`. May stop early once the result is longer than `bytesMax`. */
  readonly members: MembersEncoder;
  /** The client is no longer subscribed, and must not subscribe again by itself. */
  readonly removed: (channel: string) => Frame;
  /** The node has dropped presence events, because the next list of members replaces them. */
  readonly skipped?: (channel: string) => Frame;
  /** The client may have missed publications or presence events, although it stayed connected. */
  readonly missed?: Frame;
  /** The node has dropped publications of this channel, because the client read too slowly. */
  readonly dropped?: ((channel: string) => Frame) | undefined;
}

/** Without `position` and `over`, the protocol needs a `gate`. */
export interface HistoryFrames extends Pick<FeedFrames, "entries">, Partial<Omit<FeedFrames, "entries">> {
  readonly tellsDeletions: boolean;
  /** Whether a position may have a `start`. */
  readonly tellsStart?: boolean;
}

/**
 * Belongs to one connection whose client must get nothing of a subscription before it was told of it. An `audience` is
 * a channel or a user. The subscriber of a history has no position until it is given one with `begin()`.
 */
export interface SubscriptionGate {
  /** Resolves when the client has been told, unless it has asked for the subscription itself. Never rejects. */
  entered(audience: string): Promise<void> | undefined;
  left(audience: string): void;
  /** Whether publications without history, and presence events, are sent. Otherwise they are dropped. */
  isOpen(audience: string): boolean;
  /** Whether the entries between these offsets are sent. Otherwise the subscriber loses its position. */
  admits(audience: string, from: string, to: string): boolean;
  /** The history goes on after `offset`, without entries that lead there. With `isGap`, some may be missing. */
  skipped(audience: string, offset: string, isGap: boolean): void;
  /** The client, which is at `offset`, must show this signed start from now on. */
  renewStart?(audience: string, offset: string, start: string): void;
}

export interface FeedFrames {
  /** Encodes what lies between the offsets `from` and `to`. */
  readonly entries: (feed: string, from: string, to: string, entries: readonly WireEntry[]) => Frame;
  readonly position: (position: Position) => Frame;
  readonly over: (over: Over) => Frame;
}

export interface MoveFrames {
  /** Asks the client to open a second connection to `url`, and to show `ticket` there. */
  readonly move: (url: string, ticket: string) => Frame;
  /** The new node has taken the connection over. */
  readonly moved: Frame;
}

const addressedOnly = new WeakMap<ClientProtocol, ClientProtocol>();

/** Returns the protocol for a client that must get only the messages that are addressed to it. */
export function withoutPublications(protocol: ClientProtocol): ClientProtocol {
  const known = addressedOnly.get(protocol);
  if (known !== undefined) return known;
  const created = { ...protocol, publication: undefined };
  addressedOnly.set(protocol, created);
  return created;
}

export function sizeOf(frame: Frame): number {
  return typeof frame === "string" ? utf8Length(frame) : frame.byteLength;
}
