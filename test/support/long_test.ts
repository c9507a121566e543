import { test } from "bun:test";
import process from "node:process";
import { LONG_MARK } from "../../scripts/long_tests.mjs";
import { full } from "./scale.ts";

const exists = full || process.env["FLOTILLA_FULL"] === "short";

type AddTest = (title: string, ...rest: never[]) => void;

const marked = (add: AddTest): AddTest => (title, ...rest) => {
  if (exists) add(`${title} ${LONG_MARK}`, ...rest);
};

/**
 * Like `test`, for a simulation or a flood that takes a second or more and cannot be scaled down. `npm test` leaves
 * the test out. It exists in `npm test -- --long` (FLOTILLA_FULL=short), where rounds stay reduced, and in
 * `npm run verify` (FLOTILLA_FULL=1).
 */
export const longTest: typeof test = Object.assign(marked(test), {
  each: (rows: unknown[]) => marked(test.each(rows)),
}) as never;
