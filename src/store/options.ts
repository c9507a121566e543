/** What the options of the stores mean for the other options. */
import { FlotillaError, shown } from "../lib/errors.ts";
import type { LogsOptions } from "./log/contract.ts";
import { parseRedisUrl, REDIS_FORMS } from "../lib/net/redis/redis_url.ts";
import { hasNodeFile } from "../raft/storage/folder.ts";
import { demandLogStore, type KeepingOptions } from "./in_memory.ts";

const RAFT_OPTIONS = ["witness", "bootstrapExpect", "recoverAfterMs"] as const;

interface Written extends Partial<Record<(typeof RAFT_OPTIONS)[number], unknown>> {
  readonly engine?: string | undefined;
  readonly raft?: boolean | undefined;
  readonly dataDir?: string | undefined;
  readonly nodes?: readonly string[] | undefined;
  readonly logs?: LogsOptions | undefined;
}

interface EngineDefaults {
  readonly raft?: false;
  readonly transportType?: "ws" | "redis";
  readonly redisConnectionString?: string;
}

interface StoredDataOptions extends KeepingOptions {
  readonly transportType: unknown;
  readonly nodes: readonly string[];
  readonly channels: Readonly<
    Record<string, { readonly history?: unknown; readonly latest?: boolean | undefined }>
  >;
  readonly users: { readonly history?: unknown };
}

/** Returns the defaults that `engine` changes. */
export function engineDefaults({ engine, nodes = [] }: Written): EngineDefaults {
  if (engine === undefined) return {};
  const transportType = nodes.some((entry) => entry.trim() !== "") ? "ws" : "redis";
  return { raft: false, transportType, redisConnectionString: engine };
}

/** Throws `invalid-option` for an invalid URL, and for options that contradict `engine`. */
export function checkEngine(options: Written): void {
  const { engine, raft, dataDir } = options, store = options.logs?.store ?? engine;
  if (engine === undefined) return;
  const notHttp = /^\W*https?:/i.test(engine)
    ? ", not Redis over HTTP: use your provider's rediss:// URL"
    : "";
  parseRedisUrl(engine, "engine", REDIS_FORMS + notHttp);
  if (store !== engine) {
    throw new FlotillaError("invalid-option", "the option engine also keeps the logs: leave out logs.store");
  }
  if (raft === true) return;
  // The data of a cluster that has run with Raft would seem to be gone. An image may name a folder that is empty.
  const hasData = raft === undefined && typeof dataDir === "string" && hasNodeFile(dataDir);
  const ofRaft = hasData ? "dataDir" : RAFT_OPTIONS.find((name) => options[name] !== undefined);
  if (ofRaft === undefined || (raft === false && ofRaft !== "witness")) return;
  throw new FlotillaError(
    "invalid-option",
    `${ofRaft} has no effect with engine, which turns Raft off: to keep the data that the nodes have, ` +
      `set raft to true; to use only the data in Redis, leave out ${ofRaft}`,
  );
}

/** Throws `invalid-option` if the options ask for stored data, and name no store. */
export function checkStoredData(written: Written, resolved: StoredDataOptions): void {
  const { allowInMemory, dataDir, logs, nodes, transportType, channels, users } = resolved;
  const usesBroker = typeof transportType === "string" && transportType !== "ws";
  const isAlone = dataDir === undefined && logs.store === undefined && nodes.length === 0 && !usesBroker;
  if ("engine" in written && isAlone && !allowInMemory) {
    throw new FlotillaError(
      "invalid-option",
      "the option engine is undefined, so this node would be alone and without a store: is an environment " +
        "variable unset? If this is intended, leave the option out, or set allowInMemory",
    );
  }
  for (const [pattern, { history, latest }] of Object.entries(channels)) {
    if (history !== undefined) demandLogStore(resolved, `keep a history for ${shown(pattern)}`);
    if (latest === true) demandLogStore(resolved, `keep the latest value of ${shown(pattern)}`);
  }
  if (users.history !== undefined) demandLogStore(resolved, "keep the inboxes of users");
}
