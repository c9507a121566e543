/** Checks the types of the examples in README.md, SECURITY.md and docs/ against the source. */
import { spawnSync } from "node:child_process";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import process from "node:process";
import manifest from "../deno.json" with { type: "json" };
import { programOf, ROOT } from "../test/support/runtimes.ts";
import { SNIPPET_NAMES, userSnippets } from "../test/support/snippets.ts";

const folder = join(ROOT, ".cache", "snippets");

function write(name: string, text: string): string {
  mkdirSync(dirname(join(folder, name)), { recursive: true });
  writeFileSync(join(folder, name), text);
  return name;
}

rmSync(folder, { recursive: true, force: true });
const files = userSnippets().filter(({ language }) => language === "ts").map(({ file, line, code }) =>
  // The empty lines make tsc report errors with the line numbers of the Markdown file.
  write(`${file}/${line}.ts`, "\n".repeat(line - 1) + code)
);
const compilerOptions = {
  strict: true,
  noEmit: true,
  skipLibCheck: true,
  allowImportingTsExtensions: true,
  target: "esnext",
  module: "nodenext",
  moduleDetection: "force",
  lib: ["esnext", "dom", "dom.iterable"],
  types: ["bun", "deno", "node"],
  paths: Object.fromEntries(
    Object.entries(manifest.exports).map(([name, file]) => [`flotilla${name.slice(1)}`, [join(ROOT, file)]]),
  ),
};
write(
  "tsconfig.json",
  JSON.stringify({ compilerOptions, files: [write("names.ts", SNIPPET_NAMES), ...files] }),
);
const { stdout, stderr } = spawnSync(programOf("tsc"), ["--pretty", "false"], {
  cwd: folder,
  encoding: "utf8",
});
// The source has a check of its own, without the types of browsers.
const errors = stdout.split(/^(?=\S)/m).filter((error) => !error.startsWith("../")).join("") + stderr;
process.stdout.write(errors);
process.exitCode = errors === "" ? 0 : 1;
