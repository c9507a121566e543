import type { ServedCluster } from "../gateway/serving.ts";
import type { Clock } from "../lib/clock.ts";
import { type ErrorCode, FlotillaError } from "../lib/errors.ts";
import { within } from "../lib/within.ts";
import type { Hocuspocus } from "../runtime/packages/yjs.ts";

/** What the hooks of Hocuspocus have returned for one client of one document. */
export type HookContext = Readonly<Record<string, unknown>>;

export interface Context {
  readonly cluster: ServedCluster;
  readonly hocuspocus: Hocuspocus;
  readonly keepMs: number | undefined;
  readonly documentBytesMax: number;
  readonly hookTimeoutMs: number;
  /** Finds the user in what `onAuthenticate` has returned. */
  readonly userIdOf: (context: HookContext) => unknown;
}

/** Why a client's document has ended. Hocuspocus's provider gets the key, and y-websocket the close code. */
export const REASONS = {
  "malformed-update": 4400,
  "invalid-name": 4400,
  "access-revoked": 4403,
  "document-erased": 4410,
  "document-too-large": 4413,
  /** Closes the socket, because a provider opens its documents again only on a new one. */
  "try-again-later": 1013,
} as const;

export type Reason = keyof typeof REASONS;

/** Hocuspocus tells the client the `reason` of an error that a hook throws. */
export function refusal(reason: Reason, code: ErrorCode, message: string): FlotillaError {
  return Object.assign(new FlotillaError(code, message), { reason });
}

/** Like `work`, but rejects with `timeout` after `timeoutMs`. `action` completes "cannot …". */
export function inTime<Result>(
  clock: Clock,
  timeoutMs: number,
  action: string,
  work: Promise<Result>,
): Promise<Result> {
  return within(
    clock,
    timeoutMs,
    work,
    () =>
      Promise.reject(
        refusal("try-again-later", "timeout", `cannot ${action}: it takes more than ${timeoutMs} ms`),
      ),
  );
}
