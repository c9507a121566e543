/** Gathers the facts for rules.ts, and warns if its choice leaves embedded logs behind. */
import { asWarning, type Warning } from "../../lib/warning.ts";
import { ALL_PREFIXES } from "../log/archive.ts";
import { exists } from "../embedded/head.ts";
import { isFrozen } from "../embedded/move.ts";
import type { LogLocation } from "../embedded/locations.ts";
import { MARKS_CAPABILITY } from "../../raft/state/marks.ts";
import type { MoveContext } from "../context.ts";
import { choose, type Facts, type Question } from "./rules.ts";

/** How long a node with a disk waits for a leader, who may commit its first logs, in ms. */
const LEADER_MS = 3_000;
/** How long a node needs to find its peers after its broker was out of service, in ms. */
const REJOIN_MS = 1_000;
const SURVEY_LOGS = 1_000;
/** Embedded logs that stay behind cause a warning until so many ms after their latest write. */
const RECENT_MS = 86_400_000;
const LEFT_BEHIND = "this cluster uses Redis already, so its embedded logs are not moved; " +
  "to use those instead, stop all nodes, and start them with an empty Redis or database";

export class Choice {
  readonly #context: MoveContext;
  #joinedAt = Infinity;
  #cutOffAt = -Infinity;
  /** When Redis may be asked again whether it has logs, while this node is cut off. */
  #askAt = 0;
  #warnsUntil = -Infinity;

  constructor(context: MoveContext) {
    this.#context = context;
  }

  get warning(): Warning | undefined {
    return this.#context.clock.wallTime() < this.#warnsUntil ? asWarning(LEFT_BEHIND) : undefined;
  }

  /** Must be repeated while it resolves with `unsure` or `empty`. Rejects if a store that it must ask does not answer. */
  async next(): Promise<LogLocation> {
    const { embedded, logger } = this.#context, answers: Partial<Record<Question, boolean>> = {};
    // The facts are read again after each answer, because peers come and go meanwhile.
    let location = choose(this.#facts());
    while (typeof location !== "string") {
      answers[location.needs] = await this.#questions[location.needs]();
      location = choose({ ...this.#facts(), ...answers });
    }
    if (location !== "redis" || !embedded.hasLogs) return location;
    logger.warn(LEFT_BEHIND);
    this.#warnsUntil = this.#latestWrite + RECENT_MS;
    return location;
  }

  #facts(): Facts {
    const { links, locations, embedded: { copy, hasLogs }, clock, note } = this.#context, now = clock.now();
    const hasJoined = this.#context.hasJoined(), hasNote = note?.exists === true, { members } = locations;
    if (links.outage !== undefined) this.#cutOffAt = now;
    if (hasJoined) this.#joinedAt = Math.min(this.#joinedAt, now);
    return {
      peers: locations.peers.map((peer) => (
        { location: locations.of(peer), hasRedis: locations.hasRedis(peer), isMember: members.includes(peer) }
      )),
      hasJoined,
      hasCopy: copy !== undefined,
      hasLogs,
      hasNote,
      keepsNotes: copy?.host.isEnabled(MARKS_CAPABILITY) === true,
      isMoving: hasNote ? isFrozen(copy?.table) : copy?.table.move !== undefined,
      isRollout: !links.greeting.settings.has("history") ||
        locations.membersWithoutRedis.some(({ settings }) => settings?.has("history")),
      awaitsLeader: copy?.table.tableFile !== undefined && copy.isInService && !copy.hasCaughtUp &&
        now < this.#joinedAt + LEADER_MS,
      wasCutOff: now < this.#cutOffAt + REJOIN_MS,
    };
  }

  readonly #questions: Record<Question, () => Promise<boolean>> = {
    redisHasLogs: () => this.#isWrittenSince(0),
    redisHadLogsLately: async () => {
      const now = this.#context.clock.now();
      if (now < this.#askAt) return false;
      this.#askAt = now + REJOIN_MS;
      return await this.#isWrittenSince(0);
    },
    redisIsNewer: () => this.#isWrittenSince(this.#latestWrite),
    redisHasConflicts: () => this.#hasConflicts(),
    redisHasMarker: () => this.#hasMovedSince(),
    clusterHasEmbeddedLogs: () => this.#hasEmbeddedLogs(),
  };

  /** When the latest entry went into this node's copy. */
  get #latestWrite(): number {
    const heads = this.#context.embedded.copy?.table.all().filter(exists) ?? [];
    return heads.reduce((latest, head) => Math.max(latest, head.appendedAt), 0);
  }

  async #hasConflicts(): Promise<boolean> {
    const { embedded, redisLogs } = this.#context;
    const heads = embedded.copy?.table.all().filter((head) => exists(head) && head.role === "log") ?? [];
    for (let at = 0; at < heads.length; at += SURVEY_LOGS) {
      const round = heads.slice(at, at + SURVEY_LOGS).map(({ name }) =>
        redisLogs.moveTarget.inspect(0, name)
      );
      if ((await Promise.all(round)).includes(undefined)) return true;
    }
    return false;
  }

  /** A Redis that does not answer must not stop the logs. */
  async #hasMovedSince(): Promise<boolean> {
    const { embedded, redisLogs } = this.#context,
      marker = await redisLogs.moveTarget.marker().catch(() => undefined);
    return marker !== undefined && marker.generation === embedded.copy?.generation &&
      marker.time >= this.#latestWrite;
  }

  async #hasEmbeddedLogs(): Promise<boolean> {
    const { hasLogs, archive } = this.#context.embedded;
    if (hasLogs) return true;
    const pages = await Promise.all(
      ALL_PREFIXES.map((prefix) => archive.survey({ prefix, after: "", limit: 1 })),
    );
    return pages.flat().length > 0;
  }

  /** Whether a cluster has used the logs in Redis at `time` or later. */
  async #isWrittenSince(time: number): Promise<boolean> {
    const { moveTarget, archive } = this.#context.redisLogs;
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
