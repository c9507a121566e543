import { type ErrorCode, FlotillaError } from "../../lib/errors.ts";

/** Why a client's document has ended. Hocuspocus's provider gets the key, and y-websocket the close code. */
export const REASONS = {
  "malformed-update": 4400,
  "invalid-name": 4400,
  "access-revoked": 4403,
  "document-erased": 4410,
  "document-too-large": 4413,
  "cursor-too-large": 4413,
  "memory-limit": 4429,
  "hourly-limit": 4429,
  /** Closes the socket, because a provider opens its documents again only on a new one. */
  "try-again-later": 1013,
} as const;

export type Reason = keyof typeof REASONS;

/** Hocuspocus tells the client the `reason` of an error that a hook throws. */
export function refusal(reason: Reason, code: ErrorCode, message: string): FlotillaError {
  return Object.assign(new FlotillaError(code, message), { reason });
}
