/** Decides from a node's options which parts it has. README.md has the table. */
import type { LogsOptions } from "./log/contract.ts";

/** The part of `ResolvedOptions` that chooses the parts. */
export interface PlanOptions {
  readonly nodeId: string;
  readonly engine?: string | undefined;
  readonly raft: boolean;
  readonly guest: boolean;
  readonly witness?: string | undefined;
  readonly logs: Pick<LogsOptions, "store">;
}

export interface Plan {
  readonly role: "member" | "guest" | "witness";
  /** With `redis`, embedded logs from an earlier time stay in use until they have moved. */
  readonly logs: "embedded" | "redis" | "peer";
  /** What keeps the shared state and elects the leader. A witness takes part in Raft, but only votes. */
  readonly state: "raft" | "redis" | "none";
  /** Whether Redis lists the nodes that care about each name. */
  readonly hasIndex: boolean;
}

export function planOf(options: PlanOptions): Plan {
  const role = roleOf(options);
  const state = stateOf(options);
  const hasIndex = options.engine !== undefined;
  const store = options.engine ?? options.logs.store ?? "embedded";
  if (store !== "embedded") return { role, logs: "redis", state, hasIndex };
  const hasCopy = role === "member" && state === "raft";
  return { role, logs: hasCopy ? "embedded" : "peer", state, hasIndex };
}

function roleOf({ nodeId, guest, witness }: PlanOptions): Plan["role"] {
  if (guest) return "guest";
  return witness === nodeId ? "witness" : "member";
}

function stateOf({ engine, raft, guest }: PlanOptions): Plan["state"] {
  if (raft) return guest ? "none" : "raft";
  return engine === undefined ? "none" : "redis";
}
