/** The HTTP statuses and bodies of all errors that the server answers with. */
import { describeThrown, type ErrorCode, type ErrorReason, FlotillaError } from "../../lib/errors.ts";
import type { Logger } from "../../lib/logger.ts";
import type { Outcome } from "../../lib/outcome.ts";

const STATUS_OF_CODE: Readonly<Record<ErrorCode, number>> = {
  "invalid-option": 400,
  "malformed": 400,
  "unauthorized": 401,
  "not-found": 404,
  "id-in-use": 409,
  "too-large": 413,
  "unsupported": 501,
  "not-running": 503,
  "no-leader": 503,
  "compacted": 410,
  "closed": 410,
  "node-lost": 503,
  "backpressure": 503,
  "aborted": 503,
  conflict: 409,
  "producer-failed": 502,
  "store-full": 507,
  unavailable: 503,
  "storage-failed": 503,
  "handler-failed": 502,
  "timeout": 504,
};

/** The HTTP status for each delivery outcome. */
export const STATUS_OF_OUTCOME: Readonly<Record<Outcome, 200 | 403 | 404 | 410 | 413 | 503 | 504>> = {
  "delivered": 200,
  "acknowledged": 200,
  "unauthorized": 403,
  "not-found": 404,
  "closed": 410,
  "too-large": 413,
  "backpressure": 503,
  "node-lost": 503,
  "timeout": 504,
};

/** Returns a response with the body `{"error":{"code","message"}}`. */
export function errorResponse(
  status: number,
  code: string,
  message: string,
  headers: Record<string, string> = {},
): Response {
  return Response.json(errorBody(code, message), { status, headers });
}

export function errorBody(code: string, message: string, reason?: ErrorReason): { readonly error: object } {
  return { error: { code, reason, message } };
}

/**
 * Returns the response to a request whose route has thrown. The response contains the message of a
 * FlotillaError. Other errors may contain secrets, so they are only logged.
 */
export function thrownResponse(thrown: unknown, logger: Logger): Response {
  if (thrown instanceof FlotillaError) {
    const { code, message, reason } = thrown;
    return Response.json(errorBody(code, message, reason), { status: STATUS_OF_CODE[code] });
  }
  logger.error("a route failed", describeThrown(thrown));
  return errorResponse(500, "internal", "the server failed to answer");
}
