/**
 * Validates the arguments of stream calls. Each function throws an `invalid-option` error that shows the
 * invalid value.
 */
import { utf8 } from "../../lib/bytes.ts";
import { FlotillaError, reasonOf, shown } from "../../lib/errors.ts";
import { TIMER_MS_MAX } from "../../lib/limits.ts";
import { checkObject, whole } from "../../lib/option_rules.ts";
import { METADATA_BYTES_MAX, type StreamOptions, TOTAL_BYTES_MAX } from "./contract.ts";

export function checkStreamOptions(options: StreamOptions): void {
  checkObject(options);
  const { messageType, totalBytes, delivery, onProgress, signal, timeoutMs, idleTimeoutMs, stallTimeoutMs } =
    options;
  checkOneOf("messageType", messageType, ["text", "binary"]);
  checkOneOf("delivery", delivery, ["message", "chunks", "framed"]);
  if (totalBytes !== undefined && !whole(0, TOTAL_BYTES_MAX)(totalBytes)) {
    throw invalid(`totalBytes must be a whole number from 0 to ${TOTAL_BYTES_MAX}, not ${shown(totalBytes)}`);
  }
  if (onProgress !== undefined && typeof onProgress !== "function") {
    throw invalid(`onProgress must be a function, not ${shown(onProgress)}`);
  }
  if (signal !== undefined && !(signal instanceof AbortSignal)) {
    throw invalid(`signal must be an AbortSignal, not ${shown(signal)}`);
  }
  for (const [name, ms] of Object.entries({ timeoutMs, idleTimeoutMs, stallTimeoutMs })) {
    if (ms === undefined || (typeof ms === "number" && ms > 0 && ms <= TIMER_MS_MAX)) continue;
    throw invalid(`${name} must be above 0 and at most ${TIMER_MS_MAX} ms, not ${shown(ms)}`);
  }
}

function checkOneOf(name: string, value: unknown, allowed: readonly unknown[]): void {
  if (value === undefined || allowed.includes(value)) return;
  throw invalid(`${name} must be one of ${allowed.join(", ")}, not ${shown(value)}`);
}

/**
 * Returns a copy of the metadata, made through JSON. A copy is needed, because the application may change
 * its own object before the stream is open.
 */
export function copyMetadata(metadata: unknown): unknown {
  let text: string | undefined;
  try {
    text = JSON.stringify(metadata ?? null);
  } catch (cause) {
    throw invalid(`metadata must have a JSON form: ${reasonOf(cause)}`);
  }
  if (text === undefined) {
    throw invalid(`metadata must have a JSON form, which a ${typeof metadata} does not have`);
  }
  const { byteLength } = utf8(text);
  if (byteLength <= METADATA_BYTES_MAX) return JSON.parse(text);
  throw invalid(`metadata may have ${METADATA_BYTES_MAX} bytes as JSON, not ${byteLength}`);
}

/** Creates the error for an invalid argument of a call. */
export function invalid(why: string): FlotillaError {
  return new FlotillaError("invalid-option", `cannot open a stream: ${why}`);
}
