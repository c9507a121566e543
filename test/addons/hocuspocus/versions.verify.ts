/** Runs the tests of documents in a copy of the project that has other versions of Hocuspocus and Yjs. */
import { expect, test } from "bun:test";
import { cpSync, readdirSync, readFileSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { TEST_TIMEOUT_MS } from "../../support/patience.mjs";
import { runChild } from "../../support/child.ts";
import { emptyFolder } from "../../support/getting.ts";
import { report } from "../../support/measure.ts";
import { programOf, ROOT } from "../../support/runtimes.ts";

const TIMEOUT_MS = 1_200_000;
const TESTS = "test/addons/hocuspocus";
const PEERS = ["@hocuspocus/server", "yjs", "y-protocols"];
/** The tests use these, which must share the copy of Yjs. */
const OTHERS = ["@hocuspocus/provider", "@hocuspocus/extension-database", "y-websocket"];

const manifestIn = (folder) => JSON.parse(readFileSync(join(folder, "package.json"), "utf8"));
const { peerDependencies, devDependencies } = manifestIn(ROOT);

test.each([
  ["oldest", (range) => range.replace("^", "")],
  ["newest", (range) => range],
])("the tests of documents pass with the %s versions that the package allows", async (age, choose) => {
  await using folder = emptyFolder();
  const project = join(folder.path, "project");
  // The last release is unpacked into TMPDIR, where it finds the same packages as the project.
  const env = { FLOTILLA_FULL: "short", GIT_DIR: join(ROOT, ".git"), TMPDIR: folder.path };
  const options = { cwd: project, timeoutMs: TIMEOUT_MS, env };
  folder.write("project/package.json", "{}");
  const packages = [
    ...PEERS.map((name) => `${name}@${choose(peerDependencies[name])}`),
    ...OTHERS.map((name) => `${name}@${devDependencies[name]}`),
  ];
  const install = ["install", "--no-audit", "--no-fund", "--ignore-scripts", ...packages];
  expect(await runChild("npm", install, options)).toMatchObject({ code: 0 });
  // All other packages are found in the parent folder.
  symlinkSync(join(ROOT, "node_modules"), join(folder.path, "node_modules"));
  for (const path of ["package.json", "mod.ts", "src", "transports", "scripts", "test"]) {
    cpSync(join(ROOT, path), join(project, path), { recursive: true });
  }
  const versionOf = (name) => manifestIn(join(project, "node_modules", name)).version;
  report(`the ${age} versions`, Object.fromEntries(PEERS.map((name) => [name, versionOf(name)])));

  const files = readdirSync(join(ROOT, TESTS)).filter((name) => /^\w+\.test\.ts$/.test(name));
  const failures = [];
  for (const file of files) {
    const command = ["test", `--timeout=${TEST_TIMEOUT_MS}`, `./${TESTS}/${file}`];
    const { code, output } = await runChild(programOf("bun"), command, options);
    if (code !== 0) failures.push(output);
  }
  expect(failures.join("\n")).toBe("");
}, TIMEOUT_MS);
