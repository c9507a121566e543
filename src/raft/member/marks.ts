import type { Entry } from "../core/types.ts";
import { markIn } from "../state/commands.ts";
import { type Mark, MARKS_MAX } from "../state/marks.ts";

/** Returns the marks of a log after `entries` have replaced its end. Returns `marks` itself if nothing has changed. */
export function marksAfter(marks: readonly Mark[], entries: readonly Entry[]): readonly Mark[] {
  const from = entries[0]?.index ?? Infinity;
  if ((marks.at(-1)?.index ?? 0) >= from) marks = marks.filter(({ index }) => index < from);
  for (const entry of entries) {
    const mark = entry.type === "normal" ? markIn(entry.index, entry.data) : undefined;
    // Keeps spare ones, because the list must still be full after a leader has replaced uncommitted marks.
    if (mark !== undefined) marks = [...marks, mark].slice(-2 * MARKS_MAX);
  }
  return marks;
}
