import type { Clock } from "../../../lib/clock.ts";
import { checkOptions, oneOf, type OptionRules, whole } from "../../../lib/option_rules.ts";
import {
  CHANNELS_PREFIX,
  type LogArchive,
  type LogSummary,
  surveyAll,
  USERS_PREFIX,
} from "../../../store/log/archive.ts";
import { PAGE_ENTRIES_MAX } from "../../../store/log/options.ts";
import type { HistoriesQuery, HistorySummary } from "./contract.ts";

const LIMIT_DEFAULT = 1_000;
const PREFIXES = { channel: CHANNELS_PREFIX, user: USERS_PREFIX };
const TEXT = [(value: unknown) => typeof value === "string" && value.isWellFormed(), "text"] as const;
const RULES: OptionRules<HistoriesQuery> = {
  kind: [oneOf("channel", "user"), '"channel" or "user"'],
  prefix: TEXT,
  after: TEXT,
  limit: [whole(1, PAGE_ENTRIES_MAX), `a whole number from 1 to ${PAGE_ENTRIES_MAX}`],
  order: [oneOf("name", "bytes"), '"name" or "bytes"'],
};

/** See `Cluster.histories()`. */
export async function listHistories(
  archive: Pick<LogArchive, "survey">,
  clock: Clock,
  query: HistoriesQuery = {},
): Promise<HistorySummary[]> {
  checkOptions<HistoriesQuery>(query, RULES);
  const { kind, prefix = "", after = "", limit = LIMIT_DEFAULT, order = "name" } = query;
  const roots = kind === undefined ? Object.values(PREFIXES) : [PREFIXES[kind]];
  const start = after === "" || roots.some((root) => after.startsWith(root)) ? after : roots[0] + after;
  let found: LogSummary[] = [];
  for await (const page of surveyAll(archive, clock, roots.map((root) => root + prefix), start)) {
    found.push(...page.filter(({ entries }) => entries > 0));
    if (order === "bytes") found = found.sort((a, b) => b.bytes - a.bytes).slice(0, limit);
    else if (found.length >= limit) break;
  }
  return found.slice(0, limit).map(({ name: cursor, entries, bytes, appendedAt }) => {
    const kind = cursor.startsWith(USERS_PREFIX) ? "user" : "channel";
    // Each entry is stored with one more byte.
    return {
      kind,
      name: cursor.slice(PREFIXES[kind].length),
      entries,
      bytes: bytes - entries,
      writtenAt: appendedAt,
      cursor,
    };
  });
}
