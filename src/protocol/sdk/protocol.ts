/** The node's side of the SDK's protocol. frames.ts describes the bytes. */
import type { Bytes } from "../../lib/bytes.ts";
import { offsetOf } from "../../lib/offset.ts";
import { allocate } from "../../lib/slab.ts";
import type { Result } from "../commands.ts";
import type {
  ChannelFrames,
  ClientProtocol,
  FeedFrames,
  MoveFrames,
  RequestFrames,
  SessionFrames,
} from "../contract.ts";
import { listJson, memberJson } from "../members.ts";
import { encodeReply } from "../relayed.ts";
import type { ReplyData } from "../values.ts";
import { decodeCommand } from "./to_commands.ts";
import {
  CAPABILITIES,
  CLEARED,
  decodeToken,
  DROPPED,
  encodeCleared,
  encodeDropped,
  encodeGoodbye,
  encodeHello,
  encodeLong,
  encodeMessage,
  encodeMissed,
  encodeMove,
  encodeMoved,
  encodePong,
  encodePresence,
  encodeProbe,
  encodeReceipt,
  encodeRemoved,
  encodeRenew,
  encodeRenewed,
  encodeRequest,
  encodeSkipped,
  isErrorReply,
  isLong,
  LATEST,
  LONG_BYTES,
  MOVE,
  PROBE,
  RENEW,
  sdkMessageBytesMax,
  SENDER_BYTES,
  STATE,
  TOPIC,
  withoutData,
} from "./frames.ts";
import { DELETED, encodeEntries, encodeOver, encodePosition, HAS_HISTORY, HISTORY, START } from "./logs.ts";

const NO_SENDER = new Uint8Array(SENDER_BYTES);
/** No release has this topic, so each SDK answers with an error. The reply matches no call. */
const PROBE_TOPIC = 255;

const SESSION: SessionFrames = {
  withCapabilities: sdkProtocol,
  frameBytesMax: sdkMessageBytesMax,
  hello: ({ connectionId, userId, nodeId, messageBytesMax, hasHistory, knowsRepeats }) =>
    encodeHello(connectionId, nodeId, messageBytesMax, hasHistory, userId, knowsRepeats),
  probe: encodeRequest({ number: 0, ageMs: 0, sender: NO_SENDER, topic: PROBE_TOPIC, data: "" }),
  heartbeat: encodePong(),
  renew: encodeRenew(),
  goodbye: encodeGoodbye,
  longBytes: LONG_BYTES,
  announcement: encodeLong,
  isAnnouncement: (frame) => typeof frame !== "string" && isLong(frame),
};

const REQUESTS: RequestFrames = {
  request: (number, isQuestion, data) =>
    encodeRequest({
      number,
      ageMs: 0,
      sender: NO_SENDER,
      topic: isQuestion ? TOPIC.application : TOPIC.message,
      data,
    }),
  reply: (number, result) => encodeReply(number, payloadOf(result)),
  isFailure: (reply) => isErrorReply(reply as Bytes),
  shortened: (reply) => withoutData(reply as Bytes),
};

const CHANNELS: ChannelFrames = {
  tellsUpdates: false,
  presence: (channel, event, member) => encodePresence(channel, event, memberJson(member)),
  members: listJson,
  removed: encodeRemoved,
  skipped: encodeSkipped,
  missed: encodeMissed(),
};

const FEEDS: FeedFrames = {
  entries: (feed, from, to, entries) => encodeEntries(feed, from, to, entries, allocate),
  position: encodePosition,
  over: encodeOver,
};
const MOVES: MoveFrames = { move: encodeMove, moved: encodeMoved() };

/** The protocol of an SDK that has named no capabilities. */
export const SDK: ClientProtocol = {
  decode: decodeCommand,
  signIn: { tokenIn: decodeToken },
  message: (data) => typeof data === "string" ? data : encodeMessage(data),
  publication: (publication) => publication.relayed(),
  session: SESSION,
  requests: REQUESTS,
  channels: CHANNELS,
  logs: FEEDS,
  hasStreams: true,
};

const variants = new Map<string, ClientProtocol>();

/** Returns the protocol of an SDK with these capabilities. */
export function sdkProtocol(capabilities: readonly string[]): ClientProtocol {
  const has = (name: string): boolean => capabilities.includes(name);
  const key = CAPABILITIES.filter(has).join();
  const protocol = variants.get(key) ?? {
    ...SDK,
    session: has(RENEW) ? { ...SESSION, renewed: encodeRenewed } : SESSION,
    channels: { ...CHANNELS, tellsUpdates: has(STATE), dropped: has(DROPPED) ? encodeDropped : undefined },
    histories: has(HISTORY) ? { ...FEEDS, tellsDeletions: has(DELETED), tellsStart: has(START) } : undefined,
    moves: has(MOVE) ? MOVES : undefined,
    receipt: has(LATEST) ? encodeReceipt() : undefined,
    askToProbe: has(PROBE) ? encodeProbe : undefined,
    valueDeleted: has(CLEARED) ? encodeCleared : undefined,
  };
  variants.set(key, protocol);
  return protocol;
}

/** Returns what the `reply` frame carries. */
export function payloadOf(result: Result): ReplyData {
  switch (result.kind) {
    case "done":
      return "";
    case "failed":
      return result.error;
    case "data":
      return result.data;
    case "subscribed":
      return result.hasHistory ? HAS_HISTORY : "";
    case "published":
      return JSON.stringify(result.published);
    case "members":
      return result.list;
    case "page":
      return encodeEntries(
        "",
        "",
        result.eraFloor === undefined ? "" : offsetOf(result.eraFloor, 0),
        result.entries,
      );
    case "gap":
      return encodeOver({ feed: "", code: "compacted", message: "", offset: result.offset });
    case "appended":
      return result.offset;
  }
}
