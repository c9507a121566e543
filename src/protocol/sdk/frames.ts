/**
 * The protocol between nodes and SDK clients: the WebSocket subprotocol `flotilla.v1`. Text messages belong
 * to the application and are not changed. The first byte of a binary message is its kind. Integers are
 * big-endian.
 *
 *   message    0 | payload                               a binary message of the application, both ways
 *   hello      1 | JSON { connectionId, userId, nodeId, messageBytesMax, capabilities }
 *                                                        node → client, always the first message
 *   open       2 | stream u32 | JSON StreamHead          node → client
 *   data       3 | stream u32 | payload
 *   end        4 | stream u32 | bytes u48 | checksum u32 CRC-32 of all payloads
 *   abort      5 | stream u32 | JSON { code, message }   the stream failed
 *   goodbye    6 | JSON { redirect }                     the node is shutting down: the client waits for the
 *                                                        replies to what it has sent, closes the socket, and
 *                                                        connects to `redirect`, or, if that is null, to any
 *                                                        URL that it knows
 *   pong       7                                         node → client: answers a ping. Also sent as a
 *                                                        heartbeat when pings cannot reach the node
 *   renew      8                                         the client's authorization expires soon: the client
 *                                                        answers with a `renewal`
 *   long       9 | bytes u32                             both ways: a long message follows. The client extends
 *                                                        its heartbeat timeout; a node delays its shutdown
 *   publication 10 | format u8 | time u48 | origin u48 | number u48 | channel | connectionId | userId | payload
 *                                                        a message to many clients: see `PublicationHead`.
 *                                                        Each string has a u16 length prefix. The last two are
 *                                                        empty unless they name the sender
 *   removed   11 | channel                               the client is no longer subscribed to the channel,
 *                                                        and must not subscribe again by itself
 *   presence  12 | JSON { channel, event, member }       a member has joined or left the channel, or has changed
 *   missed    13                                         the client may have missed publications or presence
 *                                                        events, although it stayed connected
 *   skipped   14 | channel                               the node has dropped presence events of the channel,
 *                                                        because the next member list replaces them
 *   renewed   15 | 1 if the credentials are accepted     answers each `renewal`
 *   credit    16 | stream u32 | bytes u48 | chunks u48   client → node: how much of the stream was read
 *   cancel    17 | stream u32 | reason                   client → node: the client does not want the rest
 *   finished  18 | stream u32                            client → node: the stream arrived whole
 *   ping      19                                         client → node: sent when the node is silent
 *   renewal   20 | query string                          client → node: new credentials, as parameters for the
 *                                                        URL with which the client has connected
 *   capabilities 21 | names, separated by spaces         client → node: those capabilities of the hello that the
 *                                                        client has, too. Not sent if there are none
 *   token     22 | token                                 client → node: the first message, if the node has chosen
 *                                                        `TOKEN_SUBPROTOCOL`. The hello follows
 *   request   32 | number u32 | ageMs u32 | sender (12 bytes) | topic u8 | format u8 | payload
 *                                                        both ways: wants a reply. If the connection is lost
 *                                                        before the reply arrives, the client repeats the
 *                                                        request on its next connection to the same node
 *   reply     33 | number u32 | format u8 | payload      both ways
 *   move      34 | JSON { url, ticket }                  node → client: open a second connection to `url`, and
 *                                                        offer `MOVE_SUBPROTOCOL` there, too
 *   ticket    35 | ticket                                client → new node: take my old connection over
 *   moved     36                                         old node → client: go on with the new connection. Only
 *                                                        streams that have begun still arrive on this one
 *   stay      37 | ticket                                client → old node: the new connection has failed
 *   receipt   38                                         both ways: the client answers each with the same, when it
 *                                                        has handled all earlier frames
 *   cleared   39 | as a publication, without payload     the values of a channel with `latest` are deleted, up to
 *                                                        and including this version
 *   dropped   40 | channel                               the node has dropped publications of the channel, because
 *                                                        the client read too slowly
 *   probe     41 | text                                  node → client: probe your URL with this challenge (probe.ts).
 *                                                        client → node: the evidence that the probe has found
 *
 * logs.ts has the kinds from 48 and the topics from 16.
 *
 * The format is 0 for bytes, 1 for text, and 2 for an error: its code, a space, and its message. The topics are in
 * `TOPIC`.
 *
 * A request has the same `number` and `sender` when it is repeated, so that the node can recognize it. `ageMs`
 * is how long ago it was first sent; 0 if it is not repeated. Nodes never repeat their requests, and their
 * `sender` is 0.
 *
 * The node gives each stream a number that is unique on the connection. It never sends more of a
 * stream than the client's credit and the stream's window allow.
 *
 * Clients send no JSON but a member's short `state`. `JSON.parse()` keeps keys and short strings in one hash table for the whole process. On
 * Bun, Deno 2.9 and Node 22.21, a client could block a node with strings that collide in that table.
 */
import { type Bytes, getUint32, getUint48, setUint32, setUint48, utf8 } from "../../lib/bytes.ts";
import { cutText } from "../../lib/codec/cut_text.ts";
import { mayBeLonger, utf8Length } from "../../lib/codec/utf8_length.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { CHANNEL_BYTES_MAX } from "../../lib/limits.ts";
import type { StreamReport } from "../commands.ts";
import { CREDENTIALS_BYTES_MAX } from "../contract.ts";
import {
  atLeast,
  dataIn,
  FORMAT,
  headed,
  malformed,
  numbered,
  sized,
  splitAtSpace,
  textIn,
  withData,
  withText,
} from "../fields.ts";
import {
  decodePublication,
  decodeReply,
  encodeReply,
  type PublicationFrame,
  REPLY_HEADER_BYTES,
  type ReplyFrame,
} from "../relayed.ts";
import type { Member, PresenceEvent, StreamHead } from "../values.ts";
import { decodeFeedFrame, DELETED, type FeedFrame, HISTORY, START } from "./logs.ts";

/** The name of the subprotocol. */
export const SUBPROTOCOL = "flotilla.v1";
/** A moving client offers this name after `SUBPROTOCOL`. The node then waits for a ticket before it registers it. */
export const MOVE_SUBPROTOCOL = "flotilla.move";
/**
 * A client offers this name after its own subprotocol if its token follows the handshake. A node that knows the name
 * answers with it. Older nodes answer with the first offer.
 */
export const TOKEN_SUBPROTOCOL = "flotilla.token";
/** The capability for the frame `renewed`, for renewals that the node has not asked for, and for long ones. */
export const RENEW = "renew";
/** The capability for the presence event `update`, and for the topics `ephemeral`, `state` and `subscribeWithState`. */
export const STATE = "state";
/** The capability for the frames `move`, `ticket`, `moved` and `stay`, and for the topic `fence`. */
export const MOVE = "move";
/** The capability for the frame `receipt`. Such an SDK also orders the values of channels with `latest` by their versions. */
export const LATEST = "latest";
/** The capability for the frame `cleared`. */
export const CLEARED = "cleared";
/** The capability for the frame `dropped`. */
export const DROPPED = "dropped";
/** The capability for the frame `probe`. Such a node also answers probes. */
export const PROBE = "probe";
/**
 * The requests of the topic `application` may be repeated on any socket that has this capability, even of another node.
 * Only the socket of an actor has it.
 */
export const REPEAT = "repeat";
const TICKET_BYTES_MAX = 512;

/** The first byte of a binary message. */
export const KIND = {
  message: 0,
  hello: 1,
  open: 2,
  data: 3,
  end: 4,
  abort: 5,
  goodbye: 6,
  pong: 7,
  renew: 8,
  long: 9,
  publication: 10,
  removed: 11,
  presence: 12,
  missed: 13,
  skipped: 14,
  renewed: 15,
  credit: 16,
  cancel: 17,
  finished: 18,
  ping: 19,
  renewal: 20,
  capabilities: 21,
  token: 22,
  request: 32,
  reply: 33,
  move: 34,
  ticket: 35,
  moved: 36,
  stay: 37,
  receipt: 38,
  cleared: 39,
  dropped: 40,
  probe: 41,
} as const;

/**
 * The additions to this protocol that this release knows. An unknown kind of message ends the connection, so each new
 * kind needs a name here, and may be sent only if the other side has named it. Never rename or remove one.
 */
export const CAPABILITIES: readonly string[] = [
  MOVE,
  HISTORY,
  DELETED,
  RENEW,
  STATE,
  LATEST,
  START,
  CLEARED,
  DROPPED,
  PROBE,
  REPEAT,
];
const CAPABILITIES_BYTES_MAX = 1_024;

/** The topics of requests. A request with another topic is answered with the error `unsupported`. */
export const TOPIC = {
  /** An application message. An empty reply acknowledges it. */
  message: 0,
  /** A request that the application answers. */
  application: 1,
  /** Subscribes to a channel: see `encodeSubscribe`. */
  subscribe: 2,
  /** Ends the subscription to a channel. The payload is the channel name. */
  unsubscribe: 3,
  /** Publishes a message in a channel: see `encodePublish`. */
  publish: 4,
  /** Asks for the members of a channel, as JSON. The payload is the channel name. */
  members: 5,
  /** Has no effect. The node replies when it has passed all earlier messages to the application. */
  fence: 6,
  /** Like `publish`, for a message that no history keeps. */
  ephemeral: 7,
  /** A `LogRequest`: sets the client's state in the channel `name` to the JSON `data`, which is `count` ms old. */
  state: 8,
  /** Like `state`, but subscribes, too. `number` is 1 to ask for presence events. */
  subscribeWithState: 9,
} as const;

/** The number of bytes before the payload of a `data` message. */
export const DATA_HEADER_BYTES = 5;
/** The maximum size of the reason in a `cancel` message, in bytes. */
export const CANCEL_REASON_BYTES_MAX = 1_024;
/** The maximum size of a `renewal` from a client whose token is in its URL, in bytes. A URL has the same limit. */
export const RENEWAL_BYTES_MAX = 16_384;
/** The maximum size of a client's `reply` that contains an error, in bytes. */
const ERROR_REPLY_BYTES_MAX = 4_096;
/** If a message to a client exceeds this many bytes, a `long` frame announces it first. */
export const LONG_BYTES = 262_144;
/** Like `LONG_BYTES`, for messages from a client. A leaving node waits only five seconds for shorter ones. */
export const LONG_UPLOAD_BYTES = 32_768;
/** The length of `Request.sender` in bytes. */
export const SENDER_BYTES = 12;
const END_BYTES = 15;
const CREDIT_BYTES = 17;
const LONG_FRAME_BYTES = 5;
const REQUEST_HEADER_BYTES = 23;
/**
 * If a client's outbox is full, replies longer than this are replaced with a `too-large` error. Error replies
 * such as `unauthorized` must fit within this size, because the SDK needs their original error code.
 */
const SHORT_REPLY_BYTES_MAX = 512;

/** The fields of a `request` frame. */
export interface Request {
  readonly number: number;
  /** For a retry, the milliseconds since the first attempt was sent. 0 for the first attempt. */
  readonly ageMs: number;
  /** `SENDER_BYTES` random bytes that identify a client. Zeros if the sender is a node. */
  readonly sender: Uint8Array;
  /** A value of `TOPIC`. */
  readonly topic: number;
  readonly data: string | Uint8Array;
}

export type RequestFrame = Request & {
  readonly kind: "request";
  readonly sender: Bytes;
  readonly data: string | Bytes;
};

export type ToClient =
  | FeedFrame
  | RequestFrame
  | ReplyFrame
  | { readonly kind: "long"; readonly bytes: number }
  | { readonly kind: "message"; readonly payload: Bytes }
  | {
    readonly kind: "hello";
    readonly connectionId: string;
    /** Undefined if the node is of a release that does not say. */
    readonly userId?: string | null;
    readonly nodeId: string;
    /**
     * The maximum size of a message, request or reply that the node accepts, in bytes. NaN if the `hello`
     * frame states no limit.
     */
    readonly messageBytesMax: number;
    /** The capabilities that both the node and this SDK have. */
    readonly capabilities: readonly string[];
  }
  | { readonly kind: "open"; readonly stream: number; readonly head: StreamHead }
  | { readonly kind: "data"; readonly stream: number; readonly payload: Bytes }
  | { readonly kind: "end"; readonly stream: number; readonly bytes: number; readonly checksum: number }
  | { readonly kind: "abort"; readonly stream: number; readonly code: string; readonly message: string }
  | { readonly kind: "goodbye"; readonly redirect: string | null }
  | { readonly kind: "move"; readonly url: string; readonly ticket: string }
  | { readonly kind: "moved" }
  | { readonly kind: "probe"; readonly challenge: string }
  | { readonly kind: "pong" }
  | { readonly kind: "receipt" }
  | { readonly kind: "renew" }
  | { readonly kind: "renewed"; readonly isAccepted: boolean }
  | { readonly kind: "missed" }
  | PublicationFrame
  | Omit<PublicationFrame, "kind"> & { readonly kind: "cleared" }
  | { readonly kind: "removed" | "skipped" | "dropped"; readonly channel: string }
  | {
    readonly kind: "presence";
    readonly channel: string;
    readonly event: PresenceEvent;
    readonly member: Member;
  };

export type FromClient =
  | RequestFrame
  | ReplyFrame
  | StreamReport
  | { readonly kind: "message"; readonly payload: Bytes };

/**
 * Returns the maximum size of a WebSocket message from an SDK client, in bytes: the application's limit
 * (`messageBytesMax`) plus a request header, but at least enough for a `renewal` message.
 */
export function sdkMessageBytesMax(messageBytesMax: number): number {
  return Math.max(REQUEST_HEADER_BYTES + messageBytesMax, RENEWAL_BYTES_MAX);
}

// --- In both directions ---

export function encodeMessage(payload: Uint8Array): Bytes {
  const frame = new Uint8Array(1 + payload.byteLength);
  frame.set(payload, 1);
  return frame;
}

export function encodeProbe(text: string): Bytes {
  return withText(headed(KIND.probe), text);
}

export function encodeRequest({ number, ageMs, sender, topic, data }: Request): Bytes {
  const frame = withData(KIND.request, REQUEST_HEADER_BYTES, number, data);
  setUint32(frame, 5, ageMs);
  frame.set(sender, 9);
  frame[21] = topic;
  return frame;
}

/**
 * Replaces a long reply with a `too-large` error, to save memory while a client's outbox is full. Returns a
 * short reply unchanged.
 */
export function withoutData(reply: Bytes): Bytes {
  if (reply.byteLength <= SHORT_REPLY_BYTES_MAX) return reply;
  const why = "the request was handled, but the reply is too long while so much data waits for this client";
  const error = new FlotillaError("too-large", `cannot get a reply: ${why}`);
  return encodeReply(getUint32(reply, 1), error);
}

/** Decodes a `request` or a `reply`. Returns undefined for all other frames. @throws FlotillaError `malformed` */
function decodeExchange(frame: Bytes): RequestFrame | ReplyFrame | undefined {
  if (frame[0] === KIND.reply) return decodeReply(frame);
  if (frame[0] !== KIND.request) return undefined;
  atLeast(frame, REQUEST_HEADER_BYTES);
  return {
    kind: "request",
    number: getUint32(frame, 1),
    ageMs: getUint32(frame, 5),
    sender: frame.subarray(9, 9 + SENDER_BYTES),
    topic: frame[21] as number,
    data: dataIn(frame, REQUEST_HEADER_BYTES),
  };
}

// --- To the client ---

export function encodeHello(
  connectionId: string,
  nodeId: string,
  messageBytesMax?: number,
  hasHistory = false,
  userId?: string | null,
  knowsRepeats = false,
): Bytes {
  const capabilities = CAPABILITIES.filter((name) =>
    name === REPEAT ? knowsRepeats : hasHistory || ![HISTORY, DELETED, START].includes(name)
  );
  return withText(
    headed(KIND.hello),
    JSON.stringify({ connectionId, userId, nodeId, messageBytesMax, capabilities }),
  );
}

export function encodeOpen(stream: number, head: StreamHead): Bytes {
  return withText(numbered(KIND.open, stream), JSON.stringify(head));
}

export function encodeData(stream: number, payload: Uint8Array): Bytes {
  const frame = new Uint8Array(DATA_HEADER_BYTES + payload.byteLength);
  frame.set(payload, DATA_HEADER_BYTES);
  return stampData(frame, stream);
}

/** Writes the header of a `data` message into `frame`, whose payload begins at `DATA_HEADER_BYTES`. */
export function stampData(frame: Bytes, stream: number): Bytes {
  frame[0] = KIND.data;
  setUint32(frame, 1, stream);
  return frame;
}

export function encodeEnd(stream: number, bytes: number, checksum: number): Bytes {
  const frame = numbered(KIND.end, stream, END_BYTES);
  setUint48(frame, 5, bytes);
  setUint32(frame, 11, checksum);
  return frame;
}

export function encodeAbort(stream: number, code: string, message: string): Bytes {
  return withText(numbered(KIND.abort, stream), JSON.stringify({ code, message }));
}

export function encodeGoodbye(redirect: string | null): Bytes {
  return withText(headed(KIND.goodbye), JSON.stringify({ redirect }));
}

export function encodeMove(url: string, ticket: string): Bytes {
  return withText(headed(KIND.move), JSON.stringify({ url, ticket }));
}

export function encodeReceipt(): Bytes {
  return headed(KIND.receipt);
}

/** `head` is that of a `publication`. */
export function encodeCleared(head: Bytes): Bytes {
  return head.with(0, KIND.cleared);
}

export function encodeMoved(): Bytes {
  return headed(KIND.moved);
}

export function encodePong(): Bytes {
  return headed(KIND.pong);
}

export function encodeMissed(): Bytes {
  return headed(KIND.missed);
}

export function encodeRenew(): Bytes {
  return headed(KIND.renew);
}

export function encodeRenewed(isAccepted: boolean): Bytes {
  return Uint8Array.of(KIND.renewed, Number(isAccepted));
}

export function encodeLong(bytes: number): Bytes {
  const frame = headed(KIND.long, LONG_FRAME_BYTES);
  setUint32(frame, 1, bytes);
  return frame;
}

/** Returns the `long` frame that announces `data`, or undefined if `data` has at most `bytesMax` bytes. */
export function announcementOf(data: string | Bytes, bytesMax: number): Bytes | undefined {
  // Avoids `isLonger()`, after which some texts would have to be measured again.
  const bytes = typeof data === "string" && mayBeLonger(data, bytesMax) ? utf8Length(data) : data.length;
  return bytes > bytesMax ? encodeLong(bytes) : undefined;
}

/** Encodes the payload of a subscribe request: `presence` or nothing, a space, and the channel name. */
export function encodeSubscribe(channel: string, presence = false): string {
  return `${presence ? "presence" : ""} ${channel}`;
}

/** Decodes the payload of a subscribe request. @throws FlotillaError `malformed` */
export function decodeSubscribe(text: string): { readonly channel: string; readonly presence: boolean } {
  const [option, channel] = splitAtSpace(text);
  if (option !== "" && option !== "presence") throw malformed(`its option ${shown(option)} is unknown`);
  return { channel, presence: option !== "" };
}

/**
 * Encodes the payload of a publish request: format u8 | name length u8 | channel name | message. Throws
 * `invalid-option` if the name is longer than `CHANNEL_BYTES_MAX` bytes.
 */
export function encodePublish(channel: string, data: string | Uint8Array): Bytes {
  const [name, payload] = [utf8(channel), typeof data === "string" ? utf8(data) : data];
  if (name.byteLength > CHANNEL_BYTES_MAX) {
    const rule = `its name may have at most ${CHANNEL_BYTES_MAX} bytes`;
    throw new FlotillaError("invalid-option", `cannot publish in channel ${shown(channel)}: ${rule}`);
  }
  const bytes = new Uint8Array(2 + name.byteLength + payload.byteLength);
  bytes[0] = typeof data === "string" ? FORMAT.text : FORMAT.bytes;
  bytes[1] = name.byteLength;
  bytes.set(name, 2);
  bytes.set(payload, 2 + name.byteLength);
  return bytes;
}

/** Decodes the payload of a publish request. @throws FlotillaError `malformed` */
export function decodePublish(bytes: Bytes): { readonly channel: string; readonly data: string | Bytes } {
  const at = 2 + (atLeast(bytes, 2)[1] as number);
  return { channel: textIn(atLeast(bytes, at).subarray(0, at), 2), data: dataIn(bytes, at, 0) };
}

export function encodeRemoved(channel: string): Bytes {
  return withText(headed(KIND.removed), channel);
}

export function encodeSkipped(channel: string): Bytes {
  return withText(headed(KIND.skipped), channel);
}

export function encodeDropped(channel: string): Bytes {
  return withText(headed(KIND.dropped), channel);
}

/** `member` is the JSON text of a `Member`. */
export function encodePresence(channel: string, event: PresenceEvent, member: string): Bytes {
  const json = `{"channel":${JSON.stringify(channel)},"event":"${event}","member":${member}}`;
  return withText(headed(KIND.presence), json);
}

/** Decodes a frame from a node. Payloads are views of `frame`. @throws FlotillaError `malformed` */
export function decodeToClient(frame: Bytes): ToClient {
  const exchange = decodeExchange(frame) ?? decodeFeedFrame(frame);
  if (exchange !== undefined) return exchange;
  const kind = frame[0];
  if (kind === KIND.message) return { kind: "message", payload: frame.subarray(1) };
  if (kind === KIND.hello) {
    const { connectionId, userId, nodeId, messageBytesMax, capabilities } = jsonIn(frame, 1);
    return {
      kind: "hello",
      connectionId: text("connectionId", connectionId),
      ...userId !== undefined && { userId: userId as string | null },
      nodeId: text("nodeId", nodeId),
      messageBytesMax: Number(messageBytesMax),
      capabilities: CAPABILITIES.filter((name) => Array.isArray(capabilities) && capabilities.includes(name)),
    };
  }
  if (kind === KIND.goodbye) {
    const { redirect } = jsonIn(frame, 1);
    return { kind: "goodbye", redirect: typeof redirect === "string" ? redirect : null };
  }
  if (kind === KIND.move) {
    const { url, ticket } = jsonIn(frame, 1);
    return { kind: "move", url: text("url", url), ticket: text("ticket", ticket) };
  }
  if (kind === KIND.moved) return { kind: "moved" };
  if (kind === KIND.probe) return { kind: "probe", challenge: textIn(frame, 1) };
  if (kind === KIND.receipt) return { kind: "receipt" };
  if (kind === KIND.pong) return { kind: "pong" };
  if (kind === KIND.publication) return decodePublication(frame);
  if (kind === KIND.cleared) return { ...decodePublication(frame), kind: "cleared" };
  if (kind === KIND.removed) return { kind: "removed", channel: textIn(frame, 1) };
  if (kind === KIND.skipped) return { kind: "skipped", channel: textIn(frame, 1) };
  if (kind === KIND.dropped) return { kind: "dropped", channel: textIn(frame, 1) };
  if (kind === KIND.presence) {
    const { channel, event, member } = jsonIn(frame, 1);
    return {
      kind: "presence",
      channel: text("channel", channel),
      event: event === "join" || event === "update" ? event : "leave",
      member: member as Member,
    };
  }
  if (kind === KIND.renew) return { kind: "renew" };
  if (kind === KIND.renewed) return { kind: "renewed", isAccepted: frame[1] === 1 };
  if (kind === KIND.missed) return { kind: "missed" };
  if (kind === KIND.long) {
    return { kind: "long", bytes: getUint32(sized(frame, LONG_FRAME_BYTES), 1) };
  }
  const stream = streamOf(frame);
  switch (kind) {
    case KIND.data:
      return { kind: "data", stream, payload: frame.subarray(DATA_HEADER_BYTES) };
    case KIND.open:
      return { kind: "open", stream, head: headIn(jsonIn(frame, 5)) };
    case KIND.end: {
      sized(frame, END_BYTES);
      return { kind: "end", stream, bytes: getUint48(frame, 5), checksum: getUint32(frame, 11) };
    }
    case KIND.abort: {
      const { code, message } = jsonIn(frame, 5);
      return { kind: "abort", stream, code: text("code", code), message: text("message", message) };
    }
    default:
      throw malformed(`its kind ${kind} is unknown`);
  }
}

// --- From the client ---

export function encodeCredit(stream: number, bytes: number, chunks: number): Bytes {
  const frame = numbered(KIND.credit, stream, CREDIT_BYTES);
  setUint48(frame, 5, bytes);
  setUint48(frame, 11, chunks);
  return frame;
}

/** Encodes a `cancel` frame. Truncates `reason` to `CANCEL_REASON_BYTES_MAX` bytes. */
export function encodeCancel(stream: number, reason: string): Bytes {
  return withText(numbered(KIND.cancel, stream), cutText(reason, CANCEL_REASON_BYTES_MAX));
}

export function encodeFinished(stream: number): Bytes {
  return numbered(KIND.finished, stream);
}

export function encodePing(): Bytes {
  return headed(KIND.ping);
}

/** Whether `frame` is a ping. Check this first, because `decodeFromClient` rejects pings. */
export function isPing(frame: Bytes): boolean {
  return frame[0] === KIND.ping && frame.byteLength === 1;
}

/** Whether `frame` announces a long message. Check this first, because `decodeFromClient` rejects such frames. */
export function isLong(frame: Bytes): boolean {
  return frame[0] === KIND.long && frame.byteLength === LONG_FRAME_BYTES;
}

export function encodeCapabilities(names: readonly string[]): Bytes {
  return withText(headed(KIND.capabilities), names.join(" "));
}

/** Returns the capabilities that both the client and this node have. @throws FlotillaError `malformed` */
export function decodeCapabilities(frame: Bytes): readonly string[] {
  if (frame.byteLength > CAPABILITIES_BYTES_MAX) throw malformed("its list of capabilities is too long");
  const names = textIn(frame, 1).split(" ");
  return CAPABILITIES.filter((name) => names.includes(name));
}

export function encodeTicket(ticket: string): Bytes {
  return withText(headed(KIND.ticket), ticket);
}

export function encodeStay(ticket: string): Bytes {
  return withText(headed(KIND.stay), ticket);
}

/** Returns the ticket in a `ticket` or `stay` frame. @throws FlotillaError `malformed` */
export function decodeTicket(frame: Bytes): string {
  if (frame.byteLength > TICKET_BYTES_MAX) throw malformed("its ticket is too long");
  return textIn(frame, 1);
}

export function encodeToken(token: string): Bytes {
  return withText(headed(KIND.token), token);
}

/** @throws FlotillaError `malformed` */
export function decodeToken(frame: string | Bytes): string {
  if (typeof frame === "string" || frame[0] !== KIND.token) {
    throw malformed("the first message must be the token");
  }
  return textIn(frame, 1);
}

export function encodeRenewal(query: Readonly<Record<string, string>>): Bytes {
  // JavaScript callers may pass numbers or null. They become text, as they do in the URL of a handshake.
  return withText(headed(KIND.renewal), new URLSearchParams(query).toString());
}

/** Returns the query string in a `renewal` message. @throws FlotillaError `malformed` */
export function decodeRenewal(frame: Bytes): string {
  if (frame.byteLength > CREDENTIALS_BYTES_MAX) throw malformed("its credentials are too long");
  return textIn(frame, 1);
}

/**
 * Throws `malformed` if `frame` is a reply with an oversized error. The error's message may be logged, or sent
 * to another node.
 */
export function checkErrorLength(frame: Bytes): void {
  if (isErrorReply(frame) && frame.byteLength > ERROR_REPLY_BYTES_MAX) {
    throw malformed("its error is too long");
  }
}

export function isErrorReply(frame: Bytes): boolean {
  return frame[0] === KIND.reply && frame[REPLY_HEADER_BYTES - 1] === FORMAT.error;
}

/** Decodes a frame from a client. Payloads are views of `frame`. @throws FlotillaError `malformed` */
export function decodeFromClient(frame: Bytes): FromClient {
  const exchange = decodeExchange(frame);
  if (exchange !== undefined) return exchange;
  const kind = frame[0];
  if (kind === KIND.message) return { kind: "message", payload: frame.subarray(1) };
  const stream = streamOf(frame);
  switch (kind) {
    case KIND.credit:
      sized(frame, CREDIT_BYTES);
      return { kind: "credit", stream, bytes: getUint48(frame, 5), chunks: getUint48(frame, 11) };
    case KIND.cancel:
      if (frame.byteLength > 5 + CANCEL_REASON_BYTES_MAX) throw malformed("its reason is too long");
      return { kind: "cancel", stream, reason: textIn(frame, 5) };
    case KIND.finished:
      sized(frame, 5);
      return { kind: "finished", stream };
    default:
      throw malformed(`its kind ${kind} is unknown`);
  }
}

function streamOf(frame: Bytes): number {
  return getUint32(atLeast(frame, 5), 1);
}

function jsonIn(frame: Bytes, at: number): Readonly<Record<string, unknown>> {
  const text = textIn(frame, at);
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch (cause) {
    throw malformed(`${shown(text)} is not JSON`, cause);
  }
  if (typeof value !== "object" || value === null) throw malformed(`${shown(text)} is not a JSON object`);
  return value as Record<string, unknown>;
}

function headIn({ text, totalBytes, metadata }: Readonly<Record<string, unknown>>): StreamHead {
  if (typeof text !== "boolean") throw malformed(`its text is ${shown(text)}, not true or false`);
  if (totalBytes !== null && !(Number.isSafeInteger(totalBytes) && (totalBytes as number) >= 0)) {
    throw malformed(`its totalBytes is ${shown(totalBytes)}`);
  }
  return { text, totalBytes: totalBytes as number | null, metadata: metadata ?? null };
}

function text(name: string, value: unknown): string {
  if (typeof value !== "string") throw malformed(`its ${name} is ${shown(value)}, not a string`);
  return value;
}
