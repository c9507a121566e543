import { expect, test } from "bun:test";
import { spawnSync } from "node:child_process";
import { programOf, ROOT } from "../support/runtimes.ts";

test("wrong names and payloads of events and calls are compile errors, on both sides", () => {
  const flags =
    "--ignoreConfig --noEmit --strict --skipLibCheck --allowImportingTsExtensions --module nodenext";
  const args = [
    ...flags.split(" "),
    "--target",
    "esnext",
    "--lib",
    "esnext",
    "--types",
    "bun,deno",
    "test/events/compiled.ts",
  ];
  const { stdout, status } = spawnSync(programOf("node"), ["node_modules/typescript/bin/tsc", ...args], {
    cwd: ROOT,
    encoding: "utf8",
  });
  expect({ stdout, status }).toEqual({ stdout: "", status: 0 });
}, 60_000);
