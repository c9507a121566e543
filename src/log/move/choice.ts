/** Finds out where a node with a Redis in its options must keep the logs when it starts. README.md gives the reasons. */
import type { Clock } from "../../lib/clock.ts";
import { hasCode } from "../../lib/errors.ts";
import type { Logger } from "../../lib/logger.ts";
import type { Links } from "../../link/contract.ts";
import { ALL_PREFIXES } from "../archive.ts";
import { exists } from "../embedded/head.ts";
import { isFrozen } from "../embedded/move.ts";
import type { Place } from "../embedded/places.ts";
import type { EmbeddedLogStore } from "../embedded/store.ts";
import type { RedisLogStore } from "../redis/store.ts";

/** How long a node with a disk waits for a leader, who may commit its first logs, in ms. */
const LEADER_MS = 3_000;
/** How long a node needs to find its peers after its broker was out of service, in ms. */
const REJOIN_MS = 1_000;
const SURVEY_LOGS = 1_000;
/** Embedded logs that stay behind cause a warning until so many ms after their latest write. */
const RECENT_MS = 86_400_000;
const LEFT_BEHIND = "this cluster uses Redis already, so its embedded logs are not moved; " +
  "to use those instead, stop all nodes, and start them with an empty Redis or database";

export interface ChoiceContext {
  readonly links: Pick<Links, "greeting"> & { readonly outage?: string | undefined };
  readonly embedded: EmbeddedLogStore;
  readonly redis: RedisLogStore;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Whether this node's folder says that its cluster uses Redis. Undefined without a folder. */
  readonly note: { readonly exists: boolean; set(exists: boolean): void } | undefined;
  /** Whether the embedded logs were written by a release that leaves that note. */
  keepsNotes(): boolean;
  hasJoined(): boolean;
}

export class Choice {
  readonly #context: ChoiceContext;
  #joinedAt = Infinity;
  #cutOffAt = -Infinity;
  /** When Redis may be asked again whether it has logs, while this node is cut off. */
  #askAt = 0;
  #warnsUntil = -Infinity;

  constructor(context: ChoiceContext) {
    this.#context = context;
  }

  get warning(): string | undefined {
    return this.#context.clock.wallTime() < this.#warnsUntil ? LEFT_BEHIND : undefined;
  }

  /** Must be repeated while it resolves with `unsure` or `empty`. Rejects if a store that it must ask does not answer. */
  async next(): Promise<Place> {
    const { links, embedded, clock, note, keepsNotes, hasJoined } = this.#context,
      { places, copy } = embedded,
      now = clock.now();
    const mayHaveLogs = copy?.table.shelf !== undefined;
    if (links.outage !== undefined) this.#cutOffAt = now;
    if (note?.exists === true ? isFrozen(copy?.table) : copy?.table.move !== undefined) return "embedded";
    if (!hasJoined()) return copy === undefined ? "empty" : "unsure";
    this.#joinedAt = Math.min(this.#joinedAt, now);
    const peersIn = (place: Place, hasRedis: boolean): boolean =>
      places.peers.some((peer) => places.of(peer) === place && places.hasRedis(peer) === hasRedis);
    if (peersIn("redis", false)) return this.#inRedis();
    const seesEmbedded = embedded.hasLogs || places.members.some((peer) => places.of(peer) === "embedded");
    if (note?.exists === true && (!seesEmbedded || await this.#isWrittenSince(0))) return this.#inRedis();
    if (places.members.some((peer) => places.of(peer) === "embedded" && places.hasRedis(peer))) {
      return "embedded";
    }
    if (peersIn("embedded", false) && !peersIn("redis", true)) {
      // A member without histories may belong to a cluster on Redis, and never use logs.
      const isRollout = !links.greeting.settings.has("history") ||
        places.membersWithoutRedis.some(({ settings }) => settings?.has("history"));
      return isRollout && await this.#hasEmbeddedLogs()
        ? "embedded"
        : await this.#byLatestWrite(this.#latestWrite);
    }
    if (mayHaveLogs && copy.isInService && !copy.hasCaughtUp && now < this.#joinedAt + LEADER_MS) {
      return "unsure";
    }
    if (embedded.hasLogs && keepsNotes()) {
      return await (peersIn("redis", true) ? this.#hasConflicts() : this.#hasMovedSince())
        ? this.#inRedis()
        : "embedded";
    }
    if (embedded.hasLogs) return await this.#byLatestWrite(peersIn("redis", true) ? 0 : this.#latestWrite);
    if (peersIn("redis", true)) return "redis";
    if (peersIn("unsure", true)) return "empty";
    if (now >= this.#cutOffAt + REJOIN_MS) return "redis";
    if (now < this.#askAt) return "empty";
    this.#askAt = now + REJOIN_MS;
    return await this.#isWrittenSince(0) ? "redis" : "empty";
  }

  /** When the latest entry went into this node's copy. */
  get #latestWrite(): number {
    const heads = this.#context.embedded.copy?.table.all().filter(exists) ?? [];
    return heads.reduce((latest, head) => Math.max(latest, head.appendedAt), 0);
  }

  async #byLatestWrite(embeddedAt: number): Promise<Place> {
    return await this.#isWrittenSince(embeddedAt) ? this.#inRedis() : "embedded";
  }

  #inRedis(): Place {
    const { embedded, logger } = this.#context;
    if (embedded.hasLogs) {
      logger.warn(LEFT_BEHIND);
      this.#warnsUntil = this.#latestWrite + RECENT_MS;
    }
    return "redis";
  }

  async #hasConflicts(): Promise<boolean> {
    const { embedded, redis } = this.#context;
    const heads = embedded.copy?.table.all().filter((head) => exists(head) && head.role === "log") ?? [];
    for (let at = 0; at < heads.length; at += SURVEY_LOGS) {
      const round = heads.slice(at, at + SURVEY_LOGS).map(({ name }) => redis.moveTarget.inspect(0, name));
      if ((await Promise.all(round)).includes(undefined)) return true;
    }
    return false;
  }

  /** Whether the folder is a copy from before its cluster's move. A Redis that does not answer must not stop the logs. */
  async #hasMovedSince(): Promise<boolean> {
    const { embedded, redis } = this.#context,
      marker = await redis.moveTarget.marker().catch(() => undefined);
    return marker !== undefined && marker.generation === embedded.copy?.generation &&
      marker.time >= this.#latestWrite;
  }

  async #hasEmbeddedLogs(): Promise<boolean> {
    const { hasLogs, archive } = this.#context.embedded;
    if (hasLogs) return true;
    try {
      const pages = await Promise.all(
        ALL_PREFIXES.map((prefix) => archive.survey({ prefix, after: "", limit: 1 })),
      );
      return pages.flat().length > 0;
    } catch (thrown) {
      // A host of release 0.3 cannot tell.
      if (hasCode(thrown, "unsupported")) return true;
      throw thrown;
    }
  }

  /** Whether a cluster has used the logs in Redis at `time` or later. */
  async #isWrittenSince(time: number): Promise<boolean> {
    const { moveTarget, archive } = this.#context.redis;
    if (((await moveTarget.marker())?.time ?? -1) >= time) return true;
    for (const prefix of ALL_PREFIXES) {
      for (let after: string | undefined = ""; after !== undefined;) {
        const page = await archive.survey({ prefix, after, limit: SURVEY_LOGS });
        if (page.some(({ appendedAt }) => appendedAt >= time)) return true;
        after = page[SURVEY_LOGS - 1]?.name;
      }
    }
    return false;
  }
}
