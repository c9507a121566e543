/** Reads a short request body at once. That takes a fraction of the time that a stream would. */
import type { Bytes } from "../../lib/bytes.ts";
import type { Clock } from "../../lib/clock.ts";
import { within } from "../../lib/within.ts";

/** So few bytes need no checks of their own while they arrive. */
const SHORT_BODY_BYTES_MAX = 16_384;

/** Returns the length that a request has declared for its body, or undefined if that is long or unknown. */
export function shortLengthOf({ headers }: Request): number | undefined {
  const length = Number(headers.get("content-length") ?? NaN);
  return length <= SHORT_BODY_BYTES_MAX && !headers.has("transfer-encoding") ? length : undefined;
}

/** Resolves with undefined if the body has not arrived after `limitMs`. Rejects if it breaks off. */
export function readShortBody(request: Request, clock: Clock, limitMs: number): Promise<Bytes | undefined> {
  return within(clock, limitMs, request.arrayBuffer().then((body) => new Uint8Array(body)), () => undefined);
}
