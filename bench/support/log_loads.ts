/** What the benchmarks of logs write. */

/** The entries with the numbers from `from` to before `to`: in the log `name`, or each in a log of its own. */
export interface Fill {
  readonly name: string;
  readonly isOneLog: boolean;
  readonly from: number;
  readonly to: number;
  readonly bytes: number;
}

/** Returns a text of `bytes` bytes, from which `parseInt()` reads `number`. */
export function numbered(number: number, bytes: number): string {
  return `${number} `.padEnd(bytes, "x");
}
