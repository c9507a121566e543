/** Turns the frames of an SDK client into commands. */
import type { Bytes } from "../../lib/bytes.ts";
import { FlotillaError, reasonOf } from "../../lib/errors.ts";
import { CHANNEL_BYTES_MAX } from "../../lib/limits.ts";
import type { Call, Command } from "../commands.ts";
import type { Frame } from "../contract.ts";
import { textIn } from "../fields.ts";
import { noHandler } from "../values.ts";
import {
  checkErrorLength,
  decodeCapabilities,
  decodeFromClient,
  decodePublish,
  decodeRenewal,
  decodeSubscribe,
  decodeTicket,
  isLong,
  isPing,
  KIND,
  TOPIC,
} from "./frames.ts";
import { AS_SUBSCRIBER, decodeLogRequest, FORWARD, LOG_TOPIC, type LogRequest } from "./logs.ts";

/** The maximum length of a request that names a channel. A longer one is refused before its name is examined. */
const REQUEST_CHARACTERS_MAX = 4_096;

/** @throws FlotillaError `malformed` */
export function decodeCommand(frame: Frame): Command {
  if (typeof frame === "string") return { kind: "message", data: frame };
  switch (frame[0]) {
    case KIND.capabilities:
      return { kind: "capabilities", names: decodeCapabilities(frame) };
    case KIND.renewal:
      return { kind: "renewal", query: decodeRenewal(frame) };
    case KIND.ticket:
      return { kind: "ticket", ticket: decodeTicket(frame) };
    case KIND.receipt:
      return { kind: "receipt" };
    case KIND.probe:
      return { kind: "probed", evidence: textIn(frame, 1) };
    case KIND.stay:
      return { kind: "stay", ticket: decodeTicket(frame) };
  }
  if (isPing(frame)) return { kind: "ping" };
  if (isLong(frame)) return { kind: "upload" };
  checkErrorLength(frame);
  const said = decodeFromClient(frame);
  if (said.kind === "message") return { kind: "message", data: said.payload };
  if (said.kind !== "request") return said;
  const { number, ageMs, sender, topic, data } = said;
  return { kind: "request", number, ageMs, sender, payload: data, call: decodeCall(topic, data) };
}

/** Never throws: a request that cannot be read gets an error as its reply. */
export function decodeCall(topic: number, payload: Frame): Call {
  try {
    return callOf(topic, payload);
  } catch (thrown) {
    const error = thrown instanceof FlotillaError
      ? thrown
      : new FlotillaError("malformed", `cannot read a request: ${reasonOf(thrown)}`);
    return { kind: "invalid", error };
  }
}

function callOf(topic: number, data: Frame): Call {
  switch (topic) {
    case TOPIC.message:
      return { kind: "message", data };
    case TOPIC.application:
      return { kind: "application", data };
    case TOPIC.subscribe:
      return { kind: "subscribe", ...decodeSubscribe(textOf(data)) };
    case TOPIC.unsubscribe:
      return { kind: "unsubscribe", channel: textOf(data) };
    case TOPIC.publish: {
      const { channel, data: published } = decodePublish(bytesOf(data));
      return { kind: "publish", channel, data: published };
    }
    case TOPIC.ephemeral:
      return { kind: "publish", ...decodePublish(bytesOf(data)), isEphemeral: true };
    case TOPIC.state:
    case TOPIC.subscribeWithState: {
      const { name: channel, number, count, data: json } = decodeLogRequest(data);
      const state = { json: typeof json === "string" ? json : "", ageMs: count };
      if (topic === TOPIC.state) return { kind: "state", channel, state };
      return { kind: "subscribe", channel, presence: number === 1, state };
    }
    case TOPIC.members:
      return { kind: "members", channel: textOf(data) };
    case TOPIC.fence:
      return { kind: "fence" };
  }
  if (topic < LOG_TOPIC.resume || topic > LOG_TOPIC.stop) return { kind: "invalid", error: noHandler() };
  return logCallOf(topic, decodeLogRequest(data));
}

/** `LOG_TOPIC` says what the fields mean for each topic. */
function logCallOf(topic: number, { name, offset, number, count, data }: LogRequest): Call {
  const at = offset === "" ? undefined : offset;
  switch (topic) {
    case LOG_TOPIC.publishOnce: {
      const once = { sequence: number, previous: count - 1, isRetry: at !== undefined };
      return { kind: "publish", channel: name, data: data as Frame, once };
    }
    case LOG_TOPIC.resume:
      return {
        kind: "resume",
        feed: name,
        after: at,
        last: count,
        token: number,
        start: typeof data === "string" ? data : "",
      };
    case LOG_TOPIC.history: {
      if ((number & FORWARD) !== 0) {
        return {
          kind: "later",
          name,
          after: offset,
          limit: count,
          asSubscriber: (number & AS_SUBSCRIBER) !== 0,
        };
      }
      const asSubscriber = number === AS_SUBSCRIBER && at === undefined;
      return { kind: "history", name, last: count, before: at, asSubscriber };
    }
    case LOG_TOPIC.read:
      return { kind: "read", name, reader: number, after: at, isLive: count === 0 };
    case LOG_TOPIC.credit:
      return { kind: "credit", name, reader: number, bytes: count };
    case LOG_TOPIC.last:
      return { kind: "last", name, last: count, before: at };
    case LOG_TOPIC.append:
      return { kind: "append", name, data };
    default:
      return { kind: "stop", name };
  }
}

function bytesOf(data: Frame): Bytes {
  if (typeof data !== "string") return data;
  throw new FlotillaError("malformed", "cannot publish: the request must be binary, not text");
}

function textOf(data: string | Bytes): string {
  if (typeof data !== "string") {
    throw new FlotillaError("malformed", "cannot answer a channel request: its payload must be text");
  }
  if (data.length <= REQUEST_CHARACTERS_MAX) return data;
  const rule = `its name may have at most ${CHANNEL_BYTES_MAX} bytes`;
  throw new FlotillaError(
    "invalid-option",
    `cannot use a channel: ${rule}, and the request has ${data.length} characters`,
  );
}
