import { expect, test } from "bun:test";
import { execFileSync } from "node:child_process";
import { commandFor, ROOT } from "../support/runtimes.ts";

test("the package has no more entry points, values and options than were decided on", () => {
  const [program, args] = commandFor("node", "scripts/reference/size.mjs");
  const size = JSON.parse(execFileSync(program, args, { cwd: ROOT, encoding: "utf8" }));
  expect(size).toEqual({ entryPoints: 21, values: 99, options: 240 });
}, 120_000);
