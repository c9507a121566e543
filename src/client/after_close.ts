/** Decides what a client does after its connection has closed. Pure functions. */
import { type ErrorCode, FlotillaError } from "../lib/errors.ts";
import { CLOSE, EXPIRED, REFUSED } from "../lib/net/close_codes.ts";
import type { ClientClose } from "./contract.ts";

/**
 * The client does not reconnect after these close codes. Either somebody closed the connection on purpose, or
 * the next connection would be closed for the same reason.
 */
const FINAL: ReadonlySet<number> = new Set([
  CLOSE.normal,
  CLOSE.protocolError,
  CLOSE.unauthorized,
  CLOSE.notFound,
  CLOSE.replaced,
  CLOSE.overLimit,
]);

export type NextStep =
  | { readonly kind: "end" }
  /** The node is draining and has redirected the client to `url`. */
  | { readonly kind: "redirect"; readonly url: URL }
  | { readonly kind: "retry" };

/**
 * Decides whether the client ends, retries or follows a redirect after its connection to `from` has closed.
 * The client retries if its credentials have expired. It never follows a redirect from `wss:` to `ws:`.
 */
export function afterClose({ code, reason, redirect }: ClientClose, from: URL): NextStep {
  const hasExpired = code === CLOSE.unauthorized && reason === EXPIRED;
  if (FINAL.has(code) && !hasExpired) return { kind: "end" };
  const url = code === CLOSE.leaving ? socketUrl(redirect ?? redirectIn(reason)) : undefined;
  if (url === undefined || (from.protocol === "wss:" && url.protocol === "ws:")) return { kind: "retry" };
  return { kind: "redirect", url };
}

/** Returns the text with which `authenticate` has refused the client, if it has given one. */
export function refusalIn({ code, reason }: ClientClose): string | undefined {
  return code === CLOSE.unauthorized && reason.startsWith(REFUSED) ? reason.slice(REFUSED.length) : undefined;
}

/** Returns the error for what a client cannot do because it has ended. It has `code`, unless a node has refused the client. */
export function endedBy(close: ClientClose, action: string, code: ErrorCode): FlotillaError {
  return new FlotillaError(
    close.code === CLOSE.unauthorized ? "unauthorized" : code,
    `cannot ${action}: the client has ended with ${`${close.code} ${close.reason}`.trim()}`,
    { reason: "client-ended" },
  );
}

/** Parses a `ws:` or `wss:` URL. Returns undefined for anything else. */
export function socketUrl(given: string | URL | undefined): URL | undefined {
  try {
    const url = new URL(String(given));
    return url.protocol === "ws:" || url.protocol === "wss:" ? url : undefined;
  } catch {
    // Safari has `URL.canParse` only from version 17.
    return undefined;
  }
}

/** Reads the URL in the close reason of a leaving node: `{"redirect":"ws://…"}`. */
function redirectIn(reason: string): string | undefined {
  try {
    const parsed: { readonly redirect?: unknown } | null = JSON.parse(reason);
    return typeof parsed?.redirect === "string" ? parsed.redirect : undefined;
  } catch {
    return undefined;
  }
}
