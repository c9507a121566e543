/** What an operator is told about a store that fills up. */
import { asWarning, type Warning } from "../../lib/warning.ts";

/** A store warns above this share of any of its limits. */
export const WARNING_SHARE = 0.8;

/** Above this share, it says that it is full. It refuses writes, or drops entries for them, before the last byte is used. */
const FULL_SHARE = 0.98;

export const REMEDIES = {
  bytes: "clear histories or delete logs, give them an age or a size, or raise logs.bytesMax (--config)",
  count: "clear histories or delete logs, give them an age, or raise logs.countMax (--config)",
  maxmemory: "clear histories or delete logs, give them an age or a size, or raise maxmemory of Redis",
} as const;

const LIMITS = {
  bytes: "its size",
  count: "the number of logs that it can have",
  maxmemory: "its memory",
} as const;

/** For each limit that a store has, the share that is used. */
export type Fullness = { readonly [Limit in keyof typeof REMEDIES]?: number };

export function warningsOf(fullness: Fullness): Warning[] {
  return (Object.keys(fullness) as (keyof Fullness)[])
    .filter((limit) => (fullness[limit] ?? 0) > WARNING_SHARE)
    .map((limit) => warningOf(LIMITS[limit], REMEDIES[limit], fullness[limit] ?? 0));
}

function warningOf(limit: string, remedy: string, share: number): Warning {
  return share > FULL_SHARE
    ? asWarning(`the store of logs and histories is full, and has used up ${limit}: ${remedy}`)
    : asWarning(`the store of logs and histories is above ${100 * WARNING_SHARE}% of ${limit}: ${remedy}`);
}
