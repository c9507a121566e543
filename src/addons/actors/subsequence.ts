/** Finds what two lists have in common, as in Myers, "An O(ND) Difference Algorithm and Its Variations" (1986). */

/** The search may take so many steps, and so many more for each item. Lists that need more have little in common. */
const STEPS_MIN = 4_096;
const STEPS_PER_ITEM = 32;

/** Calls `found` with the two positions of each item of a longest common subsequence, or returns false and gives up. */
export function findCommon(
  one: readonly unknown[],
  other: readonly unknown[],
  found: (inOne: number, inOther: number) => void,
): boolean {
  /** `rounds[edits][removals]` is how far in `one` so many edits lead, if so many of them are removals. */
  const rounds: number[][] = [];
  let steps = STEPS_MIN + STEPS_PER_ITEM * (one.length + other.length);
  for (let edits = 0; steps > 0; edits++) {
    const round: number[] = [];
    for (let removals = 0; removals <= edits; removals++) {
      const start = startOf(rounds[edits - 1], removals);
      const lead = edits - 2 * removals;
      let at = start;
      while (at < one.length && at + lead < other.length && one[at] === other[at + lead]) at++;
      round.push(at);
      steps -= 1 + at - start;
      if (at < one.length || at + lead < other.length) continue;
      walkBack([...rounds, round], removals, found);
      return true;
    }
    rounds.push(round);
  }
  return false;
}

/** Where one more edit leads: an insertion or a removal, whichever comes further. */
function startOf(earlier: readonly number[] | undefined, removals: number): number {
  if (earlier === undefined) return 0;
  const afterRemoval = removals === 0 ? 0 : (earlier[removals - 1] as number) + 1;
  return Math.max(earlier[removals] ?? 0, afterRemoval);
}

function walkBack(
  rounds: readonly (readonly number[])[],
  removals: number,
  found: (inOne: number, inOther: number) => void,
): void {
  for (let edits = rounds.length - 1; edits >= 0; edits--) {
    const earlier = rounds[edits - 1];
    const start = startOf(earlier, removals);
    const end = rounds[edits]?.[removals] as number;
    for (let at = start; at < end; at++) found(at, at + edits - 2 * removals);
    if (earlier?.[removals] !== start) removals--;
  }
}
