/** What a row of the survey is, and the parts from which rows are made. */
import { several } from "./contract.ts";
import { type CallName, fresh, type Site } from "./site.ts";

/** Rejects or never ends if a result is wrong. Resolves with a number if it has done more than one operation. */
export type Step = () => Promise<number | void>;
export type SetUp = (site: Site) => Promise<Step>;

export type Floor = Pick<Row, "name" | "setUp">;

export interface Row {
  readonly name: string;
  readonly setUp: SetUp;
  readonly floor: Floor;
  /** How many times the row is set up. All these steps run at once. */
  readonly lanes: number;
}

/** How many small operations are under way at once. */
export const LANES = 16;
/** How many calls in a row a server makes for one command, so that the command itself costs little. */
export const TIMES = 5;

export function row(name: string, setUp: SetUp, floor: Floor, lanes = 1): Row {
  return { name, setUp, floor, lanes };
}

export function expectSame(found: unknown, expected: unknown): void {
  if (found !== expected) throw new Error(`expected ${expected}, but found ${found}`);
}

/** Makes a name for a row, with the data that the row needs. */
export type Prepare = (site: Site) => Promise<string>;

/** Prepares a name by `count` calls, of which up to 250 are under way at once. */
export function filled(prefix: string, call: CallName, size: number, count = 1): Prepare {
  return async (site) => {
    const name = fresh(prefix);
    for (let left = count; left > 0; left -= 250) {
      await site.call(call, Array(Math.min(left, 250)).fill(name), size);
    }
    return name;
  };
}

/** The server `at` repeats a call for `width` names. */
export function byServer(call: CallName, size: number, prepare: Prepare, width = LANES, at = 0): SetUp {
  return async (site) => {
    const names = await several(width, () => prepare(site));
    return () => site.call(call, names, size, TIMES, at);
  };
}
