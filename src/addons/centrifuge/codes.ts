/** Translates errors and close codes into those of the protocol, on which its SDKs decide whether to try again. */
import { type ErrorCode, FlotillaError, hasCode, reasonOf } from "../../lib/errors.ts";
import { withoutDetails } from "../../store/log/refusals.ts";
import { CLOSE, EXPIRED } from "../../lib/net/close_codes.ts";
import { isJson } from "../../lib/codec/json_scanner.ts";
import type { Failure } from "./schema.ts";

export const ERROR = {
  internal: 100,
  permissionDenied: 103,
  methodNotFound: 104,
  alreadySubscribed: 105,
  limitExceeded: 106,
  badRequest: 107,
  notAvailable: 108,
  tokenExpired: 109,
  tooManyRequests: 111,
  unrecoverablePosition: 112,
} as const;

/** From 2500 on, the client subscribes again. */
export const UNSUBSCRIBE = { byServer: 2000, insufficientState: 2500, expired: 2501 } as const;

/** The close code after which a client connects again, and asks whether the subscriptions of the server recover. */
export const INSUFFICIENT_STATE = 3010;

/** After this close, an SDK fetches new tokens for its connection and its subscriptions. */
export const STATE_INVALIDATED = { code: 3014, reason: "state invalidated" } as const;

/** An error for which the protocol has a code of its own. */
class Refusal extends FlotillaError {
  readonly number: number;

  constructor(number: number, message: string) {
    super("conflict", message);
    this.number = number;
  }
}

export function refusal(code: keyof typeof ERROR, message: string): FlotillaError {
  return new Refusal(ERROR[code], message);
}

/** The other errors pass by themselves. */
const LASTING: Partial<Record<ErrorCode, number>> = {
  "unauthorized": ERROR.permissionDenied,
  "invalid-option": ERROR.badRequest,
  "malformed": ERROR.badRequest,
  "conflict": ERROR.badRequest,
  "too-large": ERROR.limitExceeded,
  "unsupported": ERROR.notAvailable,
};

/** Throws any error again that is not the library's. */
export function failureOf(thrown: unknown): Failure {
  if (thrown instanceof Refusal) return { code: thrown.number, message: thrown.message };
  if (!(thrown instanceof FlotillaError)) throw thrown;
  const { code, message } = thrown, lasting = LASTING[code];
  if (lasting !== undefined) return { code: lasting, message };
  return { code: code === "backpressure" ? ERROR.tooManyRequests : ERROR.internal, message, temporary: true };
}

/** For `catch` after a read of a store. An operator can mend what that refuses, so the client must try again. */
export function hide(thrown: unknown): never {
  const hidden = withoutDetails(thrown);
  throw hasCode(hidden, "unsupported") ? new FlotillaError("unavailable", reasonOf(hidden)) : hidden;
}

/** The SDKs do not return after a code from 3500 to 3999, or from 4500 on. */
const CLOSES: Readonly<Record<number, readonly [number, string]>> = {
  [CLOSE.normal]: [3503, "force disconnect"],
  [CLOSE.leaving]: [3001, "shutdown"],
  [CLOSE.protocolError]: [3501, "bad request"],
  [CLOSE.unfinished]: [3013, "too many requests"],
  [CLOSE.internal]: [3004, "internal server error"],
  [CLOSE.tryAgainLater]: [3004, "try again later"],
  [CLOSE.unauthorized]: [3500, "invalid token"],
  [CLOSE.slowConsumer]: [3008, "slow"],
  [CLOSE.replaced]: [3503, "replaced"],
};
const CONNECTION_EXPIRED = 3005;
/** Stands for a connection that has ended without a word. */
const CONNECTION_CLOSED = 3000;

/** See `UpgradeOptions.translateClose`. The SDK for JavaScript obeys a code only with a reason, and only if that is no JSON. */
export function translateClose(code: number, reason: string): readonly [number, string] | undefined {
  if (code === CONNECTION_CLOSED) return undefined;
  if (code === CLOSE.unauthorized && reason === EXPIRED) return [CONNECTION_EXPIRED, "connection expired"];
  const [told, usual] = CLOSES[code] ?? [code, "closed"];
  if (reason === "" || code === CLOSE.leaving) return [told, usual];
  return [told, isJson(reason) ? `${usual}: ${reason}` : reason];
}
