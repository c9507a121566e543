/** Installs the tarball with each package manager, and has the package's linters judge it. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { ENV, folderWithPackage, npm, TARBALL, TIMEOUT_MS } from "../frameworks/project.ts";
import { runChild } from "../support/child.ts";
import { emptyFolder, type Folder, programImporting } from "../support/getting.ts";
import { commandFor, programOf } from "../support/runtimes.ts";

/** What npm installs for an empty project, with the dependencies. */
const INSTALLED_BYTES_MAX = 18_000_000;
const INSTALLED_FILES_MAX = 2_500;

let tools: Folder;
beforeAll(async () => {
  tools = emptyFolder();
  tools.write("package.json", '{ "private": true }');
  const packages = ["pnpm@10", "yarn@1", "publint@0.3", "@arethetypeswrong/cli@0.18"];
  await npm(tools.path, "install", "--no-audit", "--no-fund", "--prefer-offline", ...packages);
}, TIMEOUT_MS);
afterAll(() => tools[Symbol.asyncDispose]());

const tool = (name: string): string => join(tools.path, "node_modules/.bin", name);

async function succeed(folder: Folder, command: string, args: readonly string[]): Promise<string> {
  const { code, output } = await runChild(command, args, {
    cwd: folder.path,
    env: ENV,
    timeoutMs: TIMEOUT_MS,
  });
  expect(code === 0 ? "" : output).toBe("");
  return output;
}

/** Returns a project in which `manager` has installed the tarball. */
async function projectOf(manager: "npm" | "pnpm" | "yarn" | "bun"): Promise<Folder> {
  const project = await folderWithPackage();
  project.write("package.json", '{ "private": true }');
  // Yarn does not ask npm for its registry.
  const registry = (await succeed(project, "npm", ["config", "get", "registry"])).trim();
  const [command = "", ...args] = {
    npm: ["npm", "install", "--no-audit", "--no-fund"],
    pnpm: [tool("pnpm"), "add", "--config.update-notifier=false", `--store-dir=${project.path}/store`],
    yarn: [
      tool("yarn"),
      "add",
      "--non-interactive",
      `--registry=${registry}`,
      `--cache-folder=${project.path}/cache`,
    ],
    bun: [programOf("bun"), "add"],
  }[manager];
  project.write(".yarnrc", "disable-self-update-check true\n");
  await succeed(project, command, [...args, `./${TARBALL}`]);
  return project;
}

// Deno installs no tarball, and uses the node_modules of npm.
test.each([["npm", "node"], ["pnpm", "node"], ["yarn", "node"], ["bun", "bun"], ["npm", "deno"]] as const)(
  "installed with %s, the package routes a message between two nodes on %s, and has its command",
  async (manager, runtime) => {
    await using project = await projectOf(manager);
    const program = project.write("main.mjs", programImporting("flotilla"));
    expect((await succeed(project, ...commandFor(runtime, program))).trim()).toBe("routed true hello");
    expect(await succeed(project, "node_modules/.bin/flotilla", ["serve", "--dev", "--check"])).toContain(
      '"dev": true',
    );
  },
  TIMEOUT_MS,
);

test("the installed package stays below its limits of bytes and files", async () => {
  await using project = await projectOf("npm");
  const sizes = readdirSync(join(project.path, "node_modules"), { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile()).map(({ parentPath, name }) => statSync(join(parentPath, name)).size);
  const bytes = sizes.reduce((sum, size) => sum + size, 0);
  console.log(`installed: ${bytes} bytes in ${sizes.length} files`);
  expect(bytes).toBeLessThanOrEqual(INSTALLED_BYTES_MAX);
  expect(sizes.length).toBeLessThanOrEqual(INSTALLED_FILES_MAX);
}, TIMEOUT_MS);

test.each([
  ["publint", ["run", TARBALL, "--strict"]],
  ["attw", [TARBALL, "--no-definitely-typed", "--format=ascii"]],
])("%s finds no problem in the tarball", async (name: string, args: string[]) => {
  await using folder = await folderWithPackage();
  await succeed(folder, tool(name), args);
}, TIMEOUT_MS);
