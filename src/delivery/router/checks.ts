/**
 * Validates the arguments of the router's methods. Each check throws `invalid-option` if a value is invalid.
 */
import type { Clock } from "../../lib/clock.ts";
import { reasonOf, shown } from "../../lib/errors.ts";
import { CLOSE_REASON_BYTES_MAX } from "../../lib/limits.ts";
import { checkObject } from "../../lib/option_rules.ts";
import { utf8Length } from "../../lib/codec/utf8_length.ts";
import { checkData, checkSignal, checkTimeout, invalid } from "../../peers/rpc/checks.ts";
import { type DeliverOptions, MESSAGE_ID_BYTES_MAX, type RouterOptions, type Wants } from "./contract.ts";
import { Delivery } from "./delivery.ts";
import { isCloseCode } from "./frames.ts";

/**
 * Validates a message and its options, and creates a `Delivery`. `wants` is the response expected from the
 * client. By default, that is an acknowledgement if `options.acknowledge` is true, and otherwise nothing.
 */
export function deliveryOf(
  data: string | Uint8Array,
  options: DeliverOptions,
  clock: Pick<Clock, "now">,
  { deliveryTimeoutMs }: Pick<RouterOptions, "deliveryTimeoutMs">,
  wants?: Wants,
): Delivery {
  checkObject(options);
  const { acknowledge, messageId, messageType, signal, timeoutMs = deliveryTimeoutMs } = options;
  checkData(data);
  checkMessageType(messageType);
  checkAcknowledge(acknowledge);
  checkTimeout(timeoutMs);
  checkSignal(signal);
  if (messageId !== undefined) checkMessageId(messageId);
  const wanted = wants ?? (acknowledge === true ? "acknowledge" : "nothing");
  return new Delivery(data, messageType, messageId, clock.now(), timeoutMs, wanted);
}

function checkMessageType(messageType: unknown): void {
  if (messageType === undefined || messageType === "text" || messageType === "binary") return;
  throw invalid("send a message", `messageType must be "text" or "binary", not ${shown(messageType)}`);
}

/** Checks only that the id is a string. A message to a malformed id later gets the outcome `not-found`. */
export function checkId(action: string, connectionId: unknown): void {
  if (typeof connectionId === "string") return;
  throw invalid(action, `a connectionId must be a string, not ${shown(connectionId)}`);
}

function checkAcknowledge(acknowledge: unknown): void {
  if (acknowledge === undefined || typeof acknowledge === "boolean") return;
  throw invalid("send a message", `acknowledge must be true or false, not ${shown(acknowledge)}`);
}

function checkMessageId(messageId: unknown): void {
  // Refuses lone surrogates. UTF-8 encoders replace each of them by the same character, so different ids
  // would become equal.
  const isText = typeof messageId === "string" && messageId !== "" && messageId.isWellFormed();
  if (isText && utf8Length(messageId) <= MESSAGE_ID_BYTES_MAX) return;
  throw invalid(
    "send a message",
    `messageId must be well-formed text of 1 to ${MESSAGE_ID_BYTES_MAX} bytes, not ${shown(messageId)}`,
  );
}

export function checkClose(code: number, reason: unknown): void {
  if (!isCloseCode(code)) {
    throw invalid(
      "close a connection",
      `applications may not send code ${shown(code)}; use 1000 or one from 3000 to 4999`,
    );
  }
  if (typeof reason === "string" && utf8Length(reason) <= CLOSE_REASON_BYTES_MAX) return;
  const rule = `reason must be a string of at most ${CLOSE_REASON_BYTES_MAX} bytes`;
  throw invalid("close a connection", `${rule}, not ${shown(reason)}`);
}

/** Returns `value` as JSON text. */
export function jsonOf(value: unknown): string {
  let text: string | undefined;
  try {
    text = JSON.stringify(value);
  } catch (cause) {
    throw invalid("send as JSON", reasonOf(cause));
  }
  if (text === undefined) throw invalid("send as JSON", `a value of type ${typeof value} has no JSON form`);
  return text;
}
