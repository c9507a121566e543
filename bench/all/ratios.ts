/** Reads the ratios in the reports of the benchmarks, and compares those of two runs. */

/** By a name such as `chat: big, flotilla-bun, × NATS`. A higher ratio is better, so those of costs are inverted. */
export type Ratios = Readonly<Record<string, number>>;

const FALL_MAX = 0.1;
/** The contenders that are not this library. */
const PEER = /^(socket\.io|centrifugo|nats|bun\+redis|relay|raw|bare)/;

/** Returns the ratios of this library in the tables of a report. Their columns have a heading that begins with ×. */
export function ratiosIn(benchmark: string, report: string): Ratios {
  const ratios: Record<string, number> = {};
  for (const [table] of report.matchAll(/(^\|.*\r?\n?)+/gm)) {
    const [head = [], , ...rows] = table.trim().split("\n").map(cellsOf);
    const firstFigure = head.findIndex((heading) =>
      /\/s$|^seconds$|^ms |^servers µs$|^× (floor|usual)/.test(heading)
    );
    for (const row of rows) {
      const names = row.slice(0, firstFigure);
      if (names.some((name) => PEER.test(name))) continue;
      for (const [at, heading] of head.entries()) {
        const ratio = parseFloat(row[at] ?? "");
        if (!heading.startsWith("×") || !(ratio > 0)) continue;
        // A heading that is repeated compares processor time.
        const isCost = /p50|p99|time|floor|usual/.test(heading) || head.indexOf(heading) < at;
        ratios[`${benchmark}: ${names.join(", ")}, ${heading}${isCost ? ", inverted" : ""}`] = isCost
          ? 1 / ratio
          : ratio;
      }
    }
  }
  return ratios;
}

/** Describes each ratio that has fallen by more than a tenth. */
export function falls(before: Ratios, after: Ratios): string[] {
  return Object.entries(after).flatMap(([name, ratio]) => {
    const earlier = before[name];
    if (earlier === undefined || ratio / earlier >= 1 - FALL_MAX - 1e-9) return [];
    return [
      `${name}: ${earlier.toFixed(2)} → ${ratio.toFixed(2)} (−${Math.round(100 * (1 - ratio / earlier))} %)`,
    ];
  });
}

function cellsOf(line: string): string[] {
  return line.trim().split("|").slice(1, -1).map((cell) => cell.trim());
}
