/** Starts Debian's `python3`. */
import process from "node:process";
import { type Child, type ChildOptions, startChild } from "./child.ts";

/** `npm test -- --without-brokers` installs no servers, and so skips the tests that need Python. */
export const withoutPython: boolean = process.env["FLOTILLA_WITHOUT_BROKERS"] === "1";

export function startPython(args: readonly string[], options: ChildOptions = {}): Child {
  return startChild("python3", args, options);
}
