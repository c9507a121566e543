/** Runs the interaction scripts in test/raft/scripts. To run any other script, use `run_scripts.ts`. */
import { expect, test } from "bun:test";
import { filesUnder, textOf } from "../support/source.ts";
import { describeDifference, runScript } from "./scripting/run.ts";

const SCRIPTS = filesUnder(["test/raft/scripts"], [".txt"]);

test.each(SCRIPTS.map((file) => [file] as const))(
  "the core gives the results that the script %s expects",
  (file) => {
    const difference = runScript(textOf(file));
    expect(difference && describeDifference(difference)).toBe(undefined);
  },
);
