/**
 * Keeps a cluster away from the data of another one with the same name. Two nodes belong to one cluster if the
 * fingerprints of their secrets have one in common, and Redis remembers those of the _owner_. See ../README.md.
 */
import { hex } from "../../../lib/bytes.ts";
import { derivedBits } from "../../../lib/derived_bits.ts";
import { StoreError } from "../../../lib/errors.ts";
import type { Logger } from "../../../lib/logger.ts";
import { type Secret, secretsOf } from "../../../lib/secret.ts";
import type { Warning } from "../../../lib/warning.ts";
import type { RedisAccess, RunStep } from "./access.ts";
import { clusterPrefix } from "./keys.ts";
import { type Attendance, type Attended, TENANTS_KEYS, TENANTS_LUA } from "./script_tenants.ts";
import { plainStep } from "./step.ts";
import { FOREIGN_STORE } from "../../log/refusals.ts";
import { WRITERS_LUA } from "./writers.ts";

const FINGERPRINT_BYTES = 4;
const ADOPTED =
  "this node may take the data in Redis from any stopped cluster of its name: they belong to its own now, so " +
  "remove adoptStore (--adopt-store)";

export interface TenantsOptions {
  readonly clusterName: string;
  /** Only tells this cluster from another one with the same name. */
  readonly secret?: Secret | undefined;
  /** See `ClusterOptions.adoptStore`. Default false. */
  readonly adoptStore?: boolean | undefined;
  readonly logger: Logger;
}

export class Tenants {
  /** Whether this node may use the data. Undefined until Redis has answered. */
  isOwner: boolean | undefined;
  /** Whether nodes without a common secret have used the data since this node's start, and still do. */
  hasStrangers = false;
  readonly prefix: string;
  readonly #options: TenantsOptions;
  readonly #run: RunStep;
  #fingerprints: string | undefined;
  #attending: Promise<void> | undefined;
  /** What Redis has said. The node remembers it, because Redis may lose its records. */
  #memory: Pick<Attendance, "since" | "ownedAt"> = {};

  /** `access` must not wait for `admit()` itself. */
  constructor(access: Pick<RedisAccess, "open">, options: TenantsOptions) {
    this.prefix = `${clusterPrefix(options.clusterName)}{tenants}:`;
    this.#run = access.open({ prefix: this.prefix, keys: TENANTS_KEYS, lua: TENANTS_LUA + WRITERS_LUA });
    this.#options = options;
  }

  /** Why this node may not use the data. Anybody may see it. */
  get refusal(): Warning | undefined {
    return this.isOwner === false ? FOREIGN_STORE : undefined;
  }

  /** Runs the steps of `Writers`, so that a checkup takes one call for both. No loss check must wait for a stranger. */
  readonly runAsOwner: RunStep = async (step) => {
    if (this.isOwner !== true) await this.admit();
    return await this.#run(step);
  };

  /** Rejects with a `StoreError` unless this node may use the data. Asks Redis only if that has never answered. */
  async admit(): Promise<void> {
    if (this.isOwner === undefined) await this.attend();
    if (this.isOwner === true) return;
    throw new StoreError("unavailable", `cannot use Redis: ${FOREIGN_STORE}`, FOREIGN_STORE, "foreign-store");
  }

  /** Asks Redis who owns the data, and claims them if nobody does. Must be called regularly. */
  attend(): Promise<void> {
    this.#attending ??= this.#attend().finally(() => this.#attending = undefined);
    return this.#attending;
  }

  async #attend(): Promise<void> {
    const { adoptStore, logger } = this.#options;
    this.#fingerprints ??= await fingerprintsOf(this.#options);
    const attendance: Attendance = {
      kind: "attend",
      fingerprints: this.#fingerprints,
      adopts: adoptStore,
      wasRefused: this.isOwner === false,
      ...this.#memory,
    };
    const step = plainStep(undefined, attendance, (answer) => answer as Attended);
    const { now, isOwner, hasStrangers = false } = await this.#run(step);
    if (isOwner && this.isOwner !== true && adoptStore === true) logger.warn(ADOPTED);
    this.#memory = isOwner ? { since: this.#memory.since ?? now, ownedAt: now } : {};
    this.isOwner = isOwner;
    this.hasStrangers = hasStrangers;
  }
}

async function fingerprintsOf({ clusterName, secret }: TenantsOptions): Promise<string> {
  const digests = await Promise.all(
    secretsOf(secret).map((each) => derivedBits(clusterName, each, "tenant of Redis")),
  );
  return digests.map((digest) => hex(digest.subarray(0, FINGERPRINT_BYTES))).join(" ");
}
