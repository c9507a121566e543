import type { RedisStateContext } from "./redis/state/redis_state.ts";
import type { ClusterLinks } from "../peers/link/links.ts";
import type { EmbeddedLogStore } from "./embedded/store.ts";
import type { RedisLogStore } from "./redis/logs/store.ts";
import type { Redis, RedisOptions } from "./redis/redis.ts";
import type { ActiveStore } from "./active_store.ts";
import type { KeepingOptions } from "./in_memory.ts";
import type { RedisNote } from "./move/redis_note.ts";

type ConnectionOptions = Omit<RedisOptions, "url" | "option" | "bytesMax">;

/** The part of `ResolvedOptions` that concerns stored data. */
export interface StoreOptions
  extends ConnectionOptions, Omit<RedisStateContext, "links" | "redis" | "isJoining">, KeepingOptions {
  readonly voterReplaceAfterMs: number;
  readonly dev: boolean;
}

/** The parts that open.ts has chosen, for the other files of this folder. */
export interface StoreContext extends StoreOptions {
  readonly links: ClusterLinks;
  /** Exists with a Redis, too: as a member of Raft, this node must apply all that the other members propose. */
  readonly embedded: EmbeddedLogStore;
  readonly redis: Redis | undefined;
  readonly activeStore: ActiveStore;
  /** Undefined unless this node keeps embedded logs in a folder. */
  readonly note: RedisNote | undefined;
}

export interface MoveContext extends StoreContext {
  readonly redis: Redis;
  readonly redisLogs: RedisLogStore;
  readonly locations: EmbeddedLogStore["locations"];
  /** How long an absent member holds the move back, because it may return without a Redis. */
  readonly absentMs: number;
  hasJoined(): boolean;
  leads(): boolean;
}
