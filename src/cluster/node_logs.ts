import { ERA_FLOOR } from "../link/capabilities.ts";
import type { Links } from "../link/contract.ts";
import { EmbeddedLogStore } from "../log/embedded/store.ts";
import { StoreHealth } from "../log/health.ts";
import { Logs } from "../log/logs.ts";
import { logMemoryBytes, type ResolvedLogsOptions, resolveLogsOptions } from "../log/options.ts";
import { RedisLogStore } from "../log/redis/store.ts";
import type { LogStore } from "../log/store.ts";
import type { RaftPart } from "../raft/contract.ts";
import type { ResolvedOptions } from "./options.ts";

/** A node's logs, on the store that its options name. */
export class NodeLogs extends Logs {
  readonly health: StoreHealth;
  /** Exists with a Redis, too: as a member of Raft, this node must apply all that the other members propose. */
  readonly #embedded: EmbeddedLogStore;
  readonly #usesEmbedded: boolean;

  /** Must run before Raft and the links start. */
  constructor(
    links: Pick<Links, "register" | "greeting">,
    raft: RaftPart | undefined,
    options: ResolvedOptions,
  ) {
    const { clock, random, proposalTimeoutMs: timeoutMs } = options;
    const logs = resolveLogsOptions(options.logs, options.dataDir);
    const capacity = { bytesMax: logs.bytesMax, headBytesMax: logMemoryBytes() };
    const embedded = new EmbeddedLogStore({ links, raft, clock, random, capacity, timeoutMs });
    const health = new StoreHealth(logStoreOf(logs, options) ?? embedded, clock, options.logger);
    super({ ...logs, clock, random, store: health.store });
    links.greeting.capabilities.add(ERA_FLOOR);
    this.health = health;
    this.#embedded = embedded;
    this.#usesEmbedded = logs.store === "embedded";
    if (options.witness !== options.nodeId) {
      links.greeting.settings.set("logs.store", logs.store === "embedded" ? "embedded" : "Redis");
    }
  }

  override get fill(): Logs["fill"] {
    return this.#usesEmbedded ? this.#embedded.fill : undefined;
  }

  async start(): Promise<void> {
    await this.#embedded.start();
    await this.store.start();
  }

  /** Called repeatedly during a shutdown. Returns whether this node can stop without losing anything. */
  leave(): boolean {
    return this.#embedded.leave() && !this.isWriting;
  }

  override async stop(): Promise<void> {
    await super.stop();
    await this.#embedded.stop();
  }
}

/** Returns the store that `logs.store` names, or undefined for the embedded one. */
function logStoreOf(
  { store, bytesMax }: ResolvedLogsOptions,
  options: ResolvedOptions,
): LogStore | undefined {
  if (store === "embedded") return undefined;
  const { redisTls, clusterName, clock, random, logger } = options;
  return new RedisLogStore({ url: store, redisTls, clusterName, bytesMax, clock, random, logger });
}
