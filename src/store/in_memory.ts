/** Refuses data that only the memory of the nodes would keep, unless the options allow that. */
import { FlotillaError } from "../lib/errors.ts";
import type { LogsOptions } from "./log/contract.ts";
import { SOCKET_IO_PREFIX } from "./log/names.ts";
import type { Write } from "./log/store.ts";
import { planOf, type PlanOptions } from "./plan.ts";

const ALLOWING = "to lose such data when the nodes stop, set allowInMemory (--allow-in-memory)";

/** The part of `ResolvedOptions` that says whether data outlive the nodes. */
export interface KeepingOptions extends PlanOptions {
  readonly allowInMemory: boolean;
  readonly dataDir?: string | undefined;
  readonly logs: LogsOptions;
}

/** Throws `invalid-option` if this node would keep logs only in memory. `action` completes "cannot …". */
export function demandLogStore(options: KeepingOptions, action: string): void {
  if (lacksLogStore(options)) throw missingLogStore(action);
}

/** Like `demandLogStore()`, for the keys of the shared state. */
export function demandStateStore(options: KeepingOptions, action: string): void {
  if (!lacksFolder(options)) return;
  throw new FlotillaError(
    "invalid-option",
    `cannot ${action}: the shared state is only in memory. Set dataDir (--data-dir), or engine (--engine) ` +
      `without raft; ${ALLOWING}`,
  );
}

/** Returns what `EmbeddedContext.refusalOf` needs, or undefined if this node takes all writes. */
export function logRefusals(
  options: KeepingOptions,
): ((name: string, write: Write) => FlotillaError | undefined) | undefined {
  if (!lacksLogStore(options)) return undefined;
  return (name, { kind }) => {
    const addsData = kind === "create" || kind === "append";
    return addsData && !name.startsWith(SOCKET_IO_PREFIX) ? missingLogStore("write to a log") : undefined;
  };
}

function lacksLogStore(options: KeepingOptions): boolean {
  return lacksFolder(options) && planOf(options).logs === "embedded";
}

function lacksFolder(options: KeepingOptions): boolean {
  if (options.dataDir !== undefined || options.allowInMemory) return false;
  const { role, state } = planOf(options);
  return role === "member" && state === "raft";
}

function missingLogStore(action: string): FlotillaError {
  return new FlotillaError(
    "invalid-option",
    `cannot ${action}: the node has no store. Set dataDir (--data-dir) or engine (--engine); ${ALLOWING}`,
  );
}
