/** Decides which store has the logs when a node with a Redis starts. README.md has the same rules as a table. */
import type { LogLocation } from "../embedded/locations.ts";

/** The facts that take a call to Redis or to a peer. They are undefined until `choose()` asks for them. */
export type Question =
  | "redisHasLogs"
  /** Like `redisHasLogs`, but asked only once a second, and false in between. */
  | "redisHadLogsLately"
  /** Whether Redis has a write at least as late as the latest in this node's copy. */
  | "redisIsNewer"
  /** Whether Redis has other logs under the names of this node's logs. */
  | "redisHasConflicts"
  /** Whether Redis has the marker of a move of this node's logs: its folder is then a copy from before the move. */
  | "redisHasMarker"
  | "clusterHasEmbeddedLogs";

export interface Facts extends Partial<Record<Question, boolean>> {
  readonly peers: readonly { location: LogLocation | undefined; hasRedis: boolean; isMember: boolean }[];
  readonly hasJoined: boolean;
  /** Whether this node has a copy of the embedded logs, and whether there are logs in it. */
  readonly hasCopy: boolean;
  readonly hasLogs: boolean;
  /** Whether this node's folder has the `RedisNote`, and whether the release that wrote its logs leaves that note. */
  readonly hasNote: boolean;
  readonly keepsNotes: boolean;
  /** Whether the copy has a move that outranks the note. */
  readonly isMoving: boolean;
  /** False if no member without a Redis has histories: it may belong to a cluster on Redis, and never use logs. */
  readonly isRollout: boolean;
  /** Whether a leader may still commit the first logs on this node's disk. */
  readonly awaitsLeader: boolean;
  /** Whether this node may not have found all its peers, because its broker was out of service. */
  readonly wasCutOff: boolean;
}

/** Returns the location, or the fact on which it depends. `unsure` and `empty` mean that it is too early to tell. */
export function choose(facts: Facts): LogLocation | { readonly needs: Question } {
  const { peers, hasLogs } = facts;
  const peersIn = (location: LogLocation, hasRedis: boolean): boolean =>
    peers.some((peer) => peer.location === location && peer.hasRedis === hasRedis);
  const redisIf = (needs: Question, otherwise: LogLocation = "embedded"): ReturnType<typeof choose> =>
    facts[needs] === undefined ? { needs } : facts[needs] ? "redis" : otherwise;
  const onEmbedded = peers.filter(({ location, isMember }) => isMember && location === "embedded");

  if (facts.isMoving) return "embedded";
  if (!facts.hasJoined) return facts.hasCopy ? "unsure" : "empty";
  if (facts.hasNote && !hasLogs && onEmbedded.length === 0) return "redis";
  if (facts.hasNote && facts.redisHasLogs !== false) return redisIf("redisHasLogs");
  if (onEmbedded.some(({ hasRedis }) => hasRedis)) return "embedded";
  if (peersIn("embedded", false) && !peersIn("redis", true)) {
    if (!facts.isRollout || facts.clusterHasEmbeddedLogs === false) return redisIf("redisIsNewer");
    return facts.clusterHasEmbeddedLogs ? "embedded" : { needs: "clusterHasEmbeddedLogs" };
  }
  if (facts.awaitsLeader) return "unsure";
  if (hasLogs && facts.keepsNotes) {
    return redisIf(peersIn("redis", true) ? "redisHasConflicts" : "redisHasMarker");
  }
  // Release 0.3 changed stores without a note, and left the embedded logs in their files.
  if (hasLogs) return redisIf(peersIn("redis", true) ? "redisHasLogs" : "redisIsNewer");
  if (peersIn("redis", true)) return "redis";
  if (peersIn("unsure", true)) return "empty";
  return facts.wasCutOff ? redisIf("redisHadLogsLately", "empty") : "redis";
}
