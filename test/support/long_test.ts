import { test } from "bun:test";
import { full } from "./scale.ts";

const leaveOut = (): void => {};

/**
 * Like `test`, for a simulation or a flood that takes a second or more and cannot be scaled down. The test exists only with the full number of
 * rounds: in `npm run verify`, or with FLOTILLA_FULL=1.
 */
export const longTest: typeof test = full ? test : Object.assign(leaveOut, { each: () => leaveOut }) as never;
