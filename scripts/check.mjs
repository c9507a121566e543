/**
 * `npm run check` checks types, lint, formatting, whether JSR accepts the package, and the project's own
 * rules for imports and source files, and that the reference pages are current. `npm run format` formats the files
 * and writes these pages instead.
 */
import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { install, root, run, tool } from "./install.mjs";
import { TEST_TIMEOUT_MS } from "../test/support/patience.mjs";

/** The files and folders to format and lint. Missing ones are skipped. */
const PLACES = [
  "mod.ts",
  "src",
  "transports",
  "cli",
  "console",
  "test",
  "examples",
  "bench",
  "scripts",
  "docs",
  "entry",
];
/** The files to format but not to lint. */
const DOCUMENTS = [
  "README.md",
  "ARCHITECTURE.md",
  "CONTRIBUTING.md",
  "CHANGELOG.md",
  "SECURITY.md",
  "deno.json",
  "package.json",
  "tsconfig.json",
];

const RULES = ["./test/house/imports.test.ts", "./test/house/source.test.ts", "./test/house/manual.test.ts"];

const CONSOLE = "scripts/console_page.mjs";
const REFERENCE = "scripts/reference/main.mjs";

const existing = (names) => names.filter((name) => existsSync(join(root, name)));

function step(name, command, args) {
  process.stdout.write(`${name}\n`);
  const done = spawnSync(command, args, {
    cwd: root,
    stdio: "inherit",
    env: { ...process.env, NO_COLOR: "1" },
  });
  return { name, isGood: done.status === 0 };
}

/** Fails if git tracks a file that .gitignore names. Bun, for one, would load a committed `entry/index.js`. */
function ignoredFiles() {
  const name = "ignored files";
  const args = ["ls-files", "--cached", "--ignored", "--exclude-per-directory=.gitignore"];
  // Outside a repository, git prints no files.
  const files = (spawnSync("git", args, { cwd: root, encoding: "utf8" }).stdout ?? "").split("\n").filter(
    Boolean,
  );
  process.stdout.write(`${name}\n`);
  for (const file of files) {
    process.stdout.write(`${file} is ignored but tracked: remove it with git rm --cached\n`);
  }
  return { name, isGood: files.length === 0 };
}

await run(() => {
  install();
  const deno = tool("deno");
  if (process.argv.includes("--format")) {
    const formatted = step("format", deno, ["fmt", "--quiet", ...existing([...PLACES, ...DOCUMENTS])]);
    const written = [step("console", tool("node"), [CONSOLE]), step("reference", tool("node"), [REFERENCE])];
    return [formatted, ...written].every(({ isGood }) => isGood) ? 0 : 1;
  }
  const done = [
    step("types", tool("tsc"), []),
    step("types of pages", tool("tsc"), ["-p", "examples/react_chat/page"]),
    step("types of the editor's page", tool("tsc"), ["-p", "examples/editor/page"]),
    step("types of the game", tool("tsc"), ["-p", "examples/game/page"]),
    step("types of the tickets' page", tool("tsc"), ["-p", "examples/tickets/page"]),
    step("types of the console", tool("tsc"), ["-p", "console"]),
    step("types of the docs", tool("node"), ["scripts/docs_types.ts"]),
    step("console", tool("node"), [CONSOLE, "--check"]),
    step("lint", deno, ["lint", "--quiet", ...existing(PLACES)]),
    step("format", deno, ["fmt", "--check", "--quiet", ...existing([...PLACES, ...DOCUMENTS])]),
    step("publishing", deno, ["publish", "--dry-run", "--allow-dirty", "--quiet"]),
    step("reference", tool("node"), [REFERENCE, "--check"]),
    step("rules", tool("bun"), ["test", `--timeout=${TEST_TIMEOUT_MS}`, ...RULES]),
    ignoredFiles(),
  ];
  const failed = done.filter(({ isGood }) => !isGood).map(({ name }) => name);
  process.stdout.write(failed.length === 0 ? "all checks passed\n" : `failed checks: ${failed.join(", ")}\n`);
  return failed.length === 0 ? 0 : 1;
});
