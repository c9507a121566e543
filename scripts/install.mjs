/**
 * Installs the packages of package-lock.json and checks that the three runtimes in node_modules start. This
 * script must work on Node 20 and later. All other scripts use the runtimes that it installs.
 */
import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { fileURLToPath } from "node:url";

export const root = fileURLToPath(new URL("..", import.meta.url)).replace(/[\\/]$/, "");

const IS_WINDOWS = process.platform === "win32";
/** On Windows, node_modules/.bin has only scripts for a shell. A signal would end that shell, and not the runtime. */
const ON_WINDOWS = { bun: "bun/bin/bun.exe", deno: "deno/deno.exe", node: "node/bin/node.exe" };

const bin = (name) => join(root, "node_modules", (IS_WINDOWS && ON_WINDOWS[name]) || `.bin/${name}`);

/**
 * The three runtimes, in the order in which reports list them. Each has its command, and the arguments that
 * make this command print its version.
 */
export const runtimes = {
  bun: { command: bin("bun"), versionArgs: ["--version"] },
  deno: { command: bin("deno"), versionArgs: ["eval", "console.log(Deno.version.deno)"] },
  node: { command: bin("node"), versionArgs: ["--version"] },
};

/** Returns the path of a command that an npm package has installed. */
export const tool = bin;

function versionIn(folder) {
  try {
    return JSON.parse(readFileSync(join(root, folder, "package.json"), "utf8")).version;
  } catch {
    return undefined;
  }
}

/**
 * Returns the packages of the lock file that are not installed, or are installed in another version. Skips
 * optional packages, because npm installs only the ones for this platform.
 */
function outdated() {
  const { packages } = JSON.parse(readFileSync(join(root, "package-lock.json"), "utf8"));
  return Object.entries(packages)
    .filter(([folder, entry]) => folder !== "" && !entry.optional && versionIn(folder) !== entry.version)
    .map(([folder]) => folder);
}

function npm(args) {
  // With NODE_ENV=production, npm would omit the runtimes, which are development packages.
  const line = ["npm", ...args, "--include=dev", "--no-audit", "--no-fund"].join(" ");
  const done = spawnSync(line, {
    shell: true, // on Windows, npm is a script
    cwd: root,
    encoding: "utf8",
    timeout: 600_000,
  });
  return { ok: done.status === 0, output: `${done.stdout ?? ""}${done.stderr ?? ""}${done.error ?? ""}` };
}

/**
 * Starts each runtime to get its version: `{ bun: "1.4.5", ... }`. Throws an Error when one does not start.
 */
export function runtimeVersions() {
  const versions = {};
  for (const [name, { command, versionArgs }] of Object.entries(runtimes)) {
    const asked = spawnSync(command, versionArgs, { encoding: "utf8", timeout: 60_000 });
    if (asked.status !== 0) {
      const why = asked.error?.message ?? (asked.stderr ?? "").trim().split("\n")[0];
      throw new Error(
        `${name} from node_modules does not start: ${why}. Its npm package needs an install script, so allow ` +
          "npm to run scripts (no --ignore-scripts) and run: npm ci",
      );
    }
    versions[name] = asked.stdout.trim().replace(/^v/, "");
  }
  return versions;
}

/**
 * Installs missing packages and returns the versions of the runtimes. Throws an Error when npm or a runtime
 * fails.
 */
export function install() {
  const missing = outdated();
  if (missing.length > 0) {
    process.stderr.write(`installing ${missing.length} npm packages ...\n`);
    const ci = npm(["ci"]);
    if (!ci.ok) {
      process.stderr.write("npm ci failed, trying npm install ...\n");
      const update = npm(["install", "--no-save"]);
      if (!update.ok) throw new Error(`npm could not install the packages:\n${ci.output}\n${update.output}`);
    }
  }
  return runtimeVersions();
}

/**
 * Runs `main` and exits with the code that it returns. If `main` throws, prints the error's message and exits
 * with 1.
 */
export async function run(main) {
  try {
    process.exitCode = await main();
  } catch (thrown) {
    process.stderr.write(`${thrown instanceof Error ? thrown.message : thrown}\n`);
    process.exit(1);
  }
}
