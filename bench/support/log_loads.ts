/** What the benchmarks of logs write. */

/** The entries with the numbers from `from` to before `to`: in the log `name`, or each in a log of its own. */
export interface Fill {
  readonly name: string;
  readonly isOneLog: boolean;
  readonly from: number;
  readonly to: number;
  readonly bytes: number;
}

/** Each writer appends to the log with its name, and waits for the answer before its next append. */
export interface Writers {
  readonly names: readonly string[];
  readonly bytes: number;
  readonly ms: number;
}

export interface Timed {
  readonly appends: number;
  readonly perSecond: number;
}

/** Returns a text of `bytes` bytes, from which `parseInt()` reads `number`. */
export function numbered(number: number, bytes: number): string {
  return `${number} `.padEnd(bytes, "x");
}

export async function timeWriters(
  { names, bytes, ms }: Writers,
  writerOf: (name: string) => (data: string) => Promise<unknown>,
): Promise<Timed> {
  const data = "x".repeat(bytes), began = performance.now();
  let appends = 0;
  await Promise.all(names.map(async (name) => {
    const append = writerOf(name);
    for (; performance.now() < began + ms; appends++) await append(data);
  }));
  return { appends, perSecond: appends * 1_000 / (performance.now() - began) };
}
