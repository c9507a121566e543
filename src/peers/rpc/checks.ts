/** Validates what requests to nodes and messages to clients have in common. Each check throws `invalid-option`. */
import { FlotillaError, shown } from "../../lib/errors.ts";
import { TIMER_MS_MAX } from "../../lib/limits.ts";

export function checkData(data: unknown): void {
  if (typeof data === "string" || data instanceof Uint8Array) return;
  throw invalid("send a message", `the message must be a string or a Uint8Array, not ${shown(data)}`);
}

export function checkSignal(signal: unknown): void {
  if (signal === undefined || signal instanceof AbortSignal) return;
  throw invalid("send a message", `signal must be an AbortSignal, not ${shown(signal)}`);
}

export function checkTimeout(timeoutMs: unknown): void {
  if (typeof timeoutMs === "number" && timeoutMs > 0 && timeoutMs <= TIMER_MS_MAX) return;
  const rule = `timeoutMs must be a number above 0 and at most ${TIMER_MS_MAX}`;
  throw invalid("set the deadline of a call", `${rule}, not ${shown(timeoutMs)}`);
}

export function invalid(action: string, why: string): FlotillaError {
  return new FlotillaError("invalid-option", `cannot ${action}: ${why}`);
}
