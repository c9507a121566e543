import { STATE_IN_REDIS } from "./redis/state/placement.ts";
import { FlotillaError, MOVED, RESTORING } from "../lib/errors.ts";
import { asWarning, type Warning } from "../lib/warning.ts";
import type { Histogram } from "../lib/load/tally.ts";
import type { LogArchive, Unreached } from "./log/archive.ts";
import { LOGS_CAPABILITY } from "../peers/rpc/log_calls.ts";
import type { LogLocations } from "./embedded/locations.ts";
import { warningsOf } from "./log/fullness.ts";
import { Logs } from "./log/logs.ts";
import type { ResolvedLogsOptions } from "./log/options.ts";
import type { StateArchive } from "../raft/state_machine.ts";
import type { StoreContext } from "./context.ts";
import type { NodeLogs } from "./contract.ts";
import type { ActiveStore } from "./active_store.ts";
import { demandLogStore, demandStateStore } from "./in_memory.ts";

/** A store that stays near a limit is reported in the log this often at most, in ms. */
const REMIND_MS = 3_600_000;
const SPLIT_WARNING =
  "the nodes keep histories in different stores, so each has only a part of the messages: " +
  "give all the same logs.store (--logs)";

/** Answers for whichever store is in use. */
export class StoreLogs extends Logs implements NodeLogs {
  readonly archive: LogArchive;
  readonly locations: LogLocations;
  readonly writes: ActiveStore["writes"];
  readonly #context: StoreContext;
  readonly #stateInRedis: StateArchive | undefined;
  readonly #warnedAt = new Map<string, number>();

  constructor(context: StoreContext, limits: ResolvedLogsOptions, stateInRedis: StateArchive | undefined) {
    super({ ...context, ...limits, store: context.activeStore });
    this.#stateInRedis = stateInRedis;
    this.#context = context;
    this.archive = context.activeStore.inner.archive;
    this.locations = context.embedded.locations;
    this.writes = context.activeStore.writes;
  }

  get fill(): { readonly bytes: number; readonly bytesMax: number } | undefined {
    return this.locations.own === "embedded" ? this.#context.embedded.fill : undefined;
  }

  get fullness(): number | undefined {
    const shares = Object.values(this.archive.fullness);
    return shares.length === 0 ? undefined : Math.max(...shares);
  }

  get boundaries(): Readonly<Record<"clean" | "lossy", number>> | undefined {
    return this.#context.redis?.boundaries;
  }

  get roundTripMs(): Histogram | undefined {
    return this.#context.redis?.roundTripMs;
  }

  /** `ofMove` is `Selector.warning`. */
  warnings(ofMove: Warning | undefined): (Warning | undefined)[] {
    const { links, witness, embedded, redis, activeStore } = this.#context;
    const isSplit = witness !== links.nodeId &&
      this.locations.peers.some((peer) => this.locations.isApart(peer) && peer.settings?.has("history"));
    return [
      embedded.state?.isHeld === true ? asWarning(RESTORING) : redis?.outage ?? activeStore.health.warning,
      ofMove ?? this.#lackOfRedis,
      isSplit ? asWarning(SPLIT_WARNING) : undefined,
      ...redis?.warnings ?? [],
      ...warningsOf(this.archive.fullness),
    ];
  }

  get #lackOfRedis(): Warning | undefined {
    return this.#context.embedded.lacksRedis ? asWarning(MOVED) : undefined;
  }

  get former(): Pick<NodeLogs, "store" | "archive"> | undefined {
    const store = this.#context.embedded;
    if (this.locations.own !== "redis" || !store.hasLogs) return undefined;
    return { store, archive: store.archive };
  }

  /** Members that have missed a move still have the logs in their files. Redis alone needs no leader. */
  unreached(): Promise<Unreached> {
    const { embedded, redis } = this.#context;
    if (redis === undefined || this.locations.own !== "moved") return this.archive.unreached();
    return embedded.archive.unreached().catch(() => this.archive.unreached());
  }

  stateArchive(action: string): StateArchive | undefined {
    const { links, embedded } = this.#context;
    const state = this.#stateInRedis ?? embedded.state;
    const member = [...links.sessions()].find(({ capabilities }) =>
      capabilities.has(LOGS_CAPABILITY) || capabilities.has(STATE_IN_REDIS)
    );
    if (state !== undefined || member === undefined) return state;
    const why = `this node does not have the shared state; use one that does, such as ${member.nodeId}`;
    throw new FlotillaError("unsupported", `cannot ${action}: ${why}`);
  }

  demandStore(action: string): void {
    demandLogStore(this.#context, action);
  }

  demandStateStore(action: string): void {
    demandStateStore(this.#context, action);
  }

  /** Logs the warnings that no other part logs. Must be called regularly. */
  look(): void {
    const { clock, logger } = this.#context;
    for (const warning of warningsOf(this.archive.fullness).concat(this.#lackOfRedis ?? [])) {
      if (clock.now() < (this.#warnedAt.get(warning) ?? -Infinity) + REMIND_MS) continue;
      this.#warnedAt.set(warning, clock.now());
      logger.warn(warning);
    }
  }
}
