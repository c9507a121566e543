/** Statistics and tables for the results of benchmarks. */

/**
 * Returns a percentile (nearest rank). `share` is between 0 and 1: 0.99 for p99. Returns NaN for an empty
 * list.
 */
export function percentile(values: readonly number[], share: number): number {
  const sorted = Float64Array.from(values).sort();
  return sorted[Math.min(sorted.length - 1, Math.floor(share * sorted.length))] ?? NaN;
}

/** Returns the median, or NaN for an empty list. */
export function median(values: readonly number[]): number {
  const sorted = Float64Array.from(values).sort();
  const middle = Math.floor(sorted.length / 2);
  const upper = sorted[middle] ?? NaN;
  return sorted.length % 2 === 1 ? upper : ((sorted[middle - 1] ?? NaN) + upper) / 2;
}

/** Rounds to `digits` decimal places. */
export function rounded(value: number, digits: number): number {
  return Number(value.toFixed(digits));
}

export function medianOf<Item>(items: readonly Item[], of: (item: Item) => number): number {
  return median(items.map(of));
}

/**
 * Divides each measurement in `items` by the one from the same round in `others`, and returns the median
 * ratio.
 */
export function medianRatio<Item>(
  items: readonly Item[],
  others: readonly Item[],
  of: (item: Item) => number,
): number {
  return median(items.flatMap((item, index) => {
    const beside = others[index];
    return beside === undefined ? [] : [of(item) / of(beside)];
  }));
}

/**
 * Makes a Markdown table. The first `texts` columns are aligned left, like text, and all others right, like
 * numbers.
 */
export function markdownTable(
  head: readonly string[],
  rows: readonly (readonly string[])[],
  texts = 1,
): string {
  return [head, head.map((_, index) => index < texts ? "---" : "---:"), ...rows]
    .map((cells) => `| ${cells.join(" | ")} |`).join("\n");
}

/** Returns "met" or "missed", to report whether a benchmark reached its target. */
export function met(yes: boolean): string {
  return yes ? "met" : "missed";
}
