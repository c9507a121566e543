import type { ClusterManager } from "../../node/manager.ts";
import type { Clock } from "../../lib/clock.ts";
import { within } from "../../lib/within.ts";
import type { Budget } from "./budget.ts";
import type { HocuspocusAdapter } from "./hocuspocus_adapter.ts";
import { refusal } from "./reasons.ts";
import type { Stamps } from "./stamps.ts";

/** What the hooks of Hocuspocus have returned for one client of one document. */
export type HookContext = Readonly<Record<string, unknown>>;

export interface Context {
  readonly cluster: ClusterManager;
  readonly hocuspocus: HocuspocusAdapter;
  readonly budget: Budget;
  readonly stamps: Stamps;
  readonly keepMs: number | undefined;
  readonly documentBytesMax: number;
  readonly hookTimeoutMs: number;
  /** Finds the user in what `onAuthenticate` has returned. Undefined for the usual places. */
  readonly userIdOf: ((context: HookContext) => unknown) | undefined;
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
