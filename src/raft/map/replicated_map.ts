/** The replicated map that applications use. */
import { type Bytes, utf8 } from "../../lib/bytes.ts";
import type { Clock } from "../../lib/clock.ts";
import { FlotillaError, restoring, shown } from "../../lib/errors.ts";
import {
  checkNames,
  checkObject,
  checkOptions,
  type Names,
  oneOf,
  type OptionRules,
} from "../../lib/option_rules.ts";
import type { Logger } from "../../lib/logger.ts";
import { WAIT_NAMES } from "../contract.ts";
import type {
  CompareResult,
  Lease,
  LeaseOptions,
  ReadOptions,
  ReplicatedMap,
  StateChange,
  StateValue,
  WaitOptions,
  WatchOptions,
} from "../contract.ts";
import { HeldLeases } from "./held_leases.ts";
import type { Proposer } from "./proposer.ts";
import type { Reads } from "./reads.ts";
import type { Command } from "../state/commands.ts";
import type { ReplicatedState } from "../state/replicated_state.ts";
import { explainTooLarge, type Result } from "../state/results.ts";
import type { Watches } from "./watches.ts";

const KEYS_PER_PAGE = 1_000;

const isText = (value: unknown): boolean => typeof value === "string";
const isWhole = (value: unknown): boolean => Number.isSafeInteger(value) && Number(value) >= 0;
const KEYS_RULES: OptionRules<{ prefix: string; after: string; limit: number }> = {
  prefix: [isText, "a string"],
  after: [isText, "a string"],
  limit: [isWhole, "a whole number"],
};
const WATCH_RULES: OptionRules<Omit<WatchOptions, "signal">> = {
  prefix: [isText, "a string"],
  afterRevision: [isWhole, "a whole number"],
};
const LEASE_RULES: OptionRules<Pick<LeaseOptions, "renew">> = {
  renew: [oneOf(true, false), "true or false"],
};

/** What is read of a node's copy of the map. */
export type MapCopy = Pick<
  ReplicatedState,
  "revision" | "clusterId" | "get" | "keys" | "entries" | "isRestoring" | "lastToken"
>;

const READ_NAMES: Names<ReadOptions> = { ...WAIT_NAMES, stale: true };

export interface MapContext {
  readonly logger: Logger;
  readonly clock: Clock;
  /** See `LeaseContext.processId`. */
  readonly processId: string;
  /** Fires when the node stops. */
  readonly stopped: AbortSignal;
  readonly proposer: Pick<Proposer, "run">;
  readonly reads: Pick<Reads, "barrier">;
  readonly watches: Pick<Watches, "watch">;
  readonly holder: { readonly member: { readonly state: MapCopy } | undefined };
  /** Throws if keys must not be written. `action` completes "cannot …" in the error. */
  readonly checkWrite?: ((action: string) => void) | undefined;
}

export class NodeReplicatedMap implements ReplicatedMap {
  readonly #context: MapContext;
  readonly #leases: HeldLeases;

  constructor(context: MapContext) {
    this.#context = context;
    const { clock, logger, processId } = context;
    const run = async (action: string, command: Command, options?: WaitOptions): Promise<Result> => {
      const result = await this.#run(command, options);
      const isRefused = command.kind === "acquire-lease" && result.kind !== "leased" &&
        result.kind !== "held";
      if (isRefused) throw this.#refused(action, result);
      return result;
    };
    this.#leases = new HeldLeases({ clock, logger, processId, run });
    context.stopped.addEventListener("abort", () => this.#leases.stop());
  }

  get revision(): number {
    return this.#context.holder.member?.state.revision ?? 0;
  }

  get clusterId(): string | null {
    return this.#context.holder.member?.state.clusterId ?? null;
  }

  async get(key: string, options: ReadOptions = {}): Promise<StateValue | undefined> {
    checkNames("get", options, READ_NAMES);
    const found = (await this.#look(options)).get(key);
    return found && { value: new Uint8Array(found.value), revision: found.revision };
  }

  async keys(
    options: ReadOptions & { prefix?: string; after?: string; limit?: number } = {},
  ): Promise<string[]> {
    const { prefix = "", after = "", limit = KEYS_PER_PAGE } = options;
    checkNames("keys", options, { ...READ_NAMES, prefix: true, after: true, limit: true });
    checkOptions({ prefix, after, limit }, KEYS_RULES);
    return (await this.#look(options)).keys(prefix, after, limit);
  }

  async set(key: string, value: string | Uint8Array, options?: WaitOptions): Promise<number> {
    checkNames("set", options, WAIT_NAMES);
    const result = await this.#run({ kind: "set", key, value: bytesOf(value) }, options);
    if (result.kind === "done") return result.revision;
    throw this.#refused(`set ${shown(key)}`, result);
  }

  async delete(key: string, options?: WaitOptions): Promise<number | undefined> {
    checkNames("delete", options, WAIT_NAMES);
    const result = await this.#run({ kind: "delete", key }, options);
    if (result.kind === "done") return result.revision;
    if (result.kind === "not-found") return undefined;
    throw this.#refused(`delete ${shown(key)}`, result);
  }

  async compareAndSet(
    key: string,
    expected: number,
    value: string | Uint8Array | null,
    options?: WaitOptions,
  ): Promise<CompareResult> {
    checkNames("compareAndSet", options, WAIT_NAMES);
    const bytes = value === null ? null : bytesOf(value);
    const result = await this.#run({ kind: "compare-and-set", key, expected, value: bytes }, options);
    if (result.kind === "done") return { done: true, revision: result.revision };
    if (result.kind === "conflict") return { done: false, revision: result.revision };
    throw this.#refused(`compare and set ${shown(key)}`, result);
  }

  watch(options: WatchOptions = {}): AsyncIterableIterator<StateChange> {
    checkNames("watch", options, { prefix: true, afterRevision: true, signal: true });
    checkOptions({ prefix: options.prefix, afterRevision: options.afterRevision }, WATCH_RULES);
    return this.#context.watches.watch(options, this.revision);
  }

  async acquireLease(name: string, options: LeaseOptions): Promise<Lease | undefined> {
    checkObject(options);
    checkNames("acquireLease", options, { ...WAIT_NAMES, ttlMs: true, holder: true, renew: true });
    checkOptions({ renew: options.renew }, LEASE_RULES);
    return await this.#leases.acquire(name, options);
  }

  /**
   * Returns this node's state. Unless `options.stale` is set, first waits until the state contains all
   * acknowledged writes.
   */
  async #look(options: ReadOptions): Promise<MapCopy> {
    if (options.stale !== true) await this.#context.reads.barrier(options);
    const state = this.#context.holder.member?.state;
    if (state === undefined) {
      throw new FlotillaError("no-leader", "cannot read the replicated map: this node belongs to no cluster");
    }
    return state;
  }

  async #run(command: Command, options: WaitOptions | undefined): Promise<Result> {
    const [what, name] = "key" in command
      ? ["a key", command.key]
      : ["the name of a lease", "name" in command ? command.name : ""];
    if (typeof name !== "string" || name === "" || !name.isWellFormed()) {
      throw new FlotillaError(
        "malformed",
        `cannot use ${shown(name)}: ${what} must be well-formed text of at least one character`,
      );
    }
    if ("key" in command) this.#context.checkWrite?.(`write ${shown(name)}`);
    return await this.#context.proposer.run(command, options);
  }

  #refused(action: string, result: Result): FlotillaError {
    if (result.kind === "restoring") return restoring(action);
    if (result.kind === "too-large") {
      return new FlotillaError("too-large", `cannot ${action}: ${explainTooLarge(result)}`);
    }
    return new FlotillaError("malformed", `cannot ${action}: unexpected command result ${result.kind}`);
  }
}

/** Returns a copy of the value, because the caller may modify its bytes after the call. */
function bytesOf(value: string | Uint8Array): Bytes {
  if (typeof value === "string") return utf8(value);
  if (value instanceof Uint8Array) return new Uint8Array(value);
  throw new FlotillaError(
    "malformed",
    `the value of a key must be a string or a Uint8Array, not ${shown(value)}`,
  );
}
