/** Installs the packed package in an empty project, beside the real packages that its modules are made for. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { openBrowser } from "../support/browser.ts";
import { runChild, startChild } from "../support/child.ts";
import { freePort } from "../support/free_port.ts";
import { emptyFolder, freshClone, shareNodeModules } from "../support/getting.ts";
import { commandFor, programOf, RUNTIMES } from "../support/runtimes.ts";
import { readmeSnippet } from "../support/snippets.ts";
import { textOf } from "../support/source.ts";
import { until } from "../support/until.ts";

const TIMEOUT_MS = 600_000;
const PACKAGES = [
  "@ai-sdk/react",
  "ai",
  "react",
  "react-dom",
  "socket.io",
  "socket.io-client",
  "vite",
  "zod",
];
const VITE = "node_modules/vite/bin/vite.js";
let project;

async function succeed(command, args, cwd = project.path) {
  const { code, output } = await runChild(command, args, { cwd, timeoutMs: TIMEOUT_MS });
  expect(code === 0 ? "" : output).toBe("");
  return output.trim();
}

beforeAll(async () => {
  project = emptyFolder();
  project.write("package.json", '{ "private": true, "type": "module" }');
  await using repository = freshClone();
  shareNodeModules(repository);
  const packed = await succeed(
    "npm",
    ["pack", "--silent", "--pack-destination", project.path],
    repository.path,
  );
  const versions = JSON.parse(textOf("package.json")).devDependencies,
    others = PACKAGES.map((name) => `${name}@${versions[name]}`);
  await succeed("npm", [
    "install",
    "--no-audit",
    "--no-fund",
    "--prefer-offline",
    `./${packed.split("\n").at(-1)}`,
    ...others,
  ]);
  project.write("program.js", textOf("test/house/subpaths_program.ts"));
}, TIMEOUT_MS);
afterAll(() => project[Symbol.asyncDispose]());

test.each(RUNTIMES)("each module for applications works on %s", async (runtime) => {
  expect(await succeed(...commandFor(runtime, join(project.path, "program.js")))).toBe("all modules work");
}, TIMEOUT_MS);

test("each module works when Vite has bundled it for a server", async () => {
  project.write("server.config.js", 'export default { ssr: { noExternal: ["flotilla"] } };');
  await succeed(programOf("node"), [
    VITE,
    "build",
    "--config",
    "server.config.js",
    "--ssr",
    "program.js",
    "--outDir",
    "server",
  ]);
  expect(await succeed(...commandFor("node", join(project.path, "server/program.js")))).toBe(
    "all modules work",
  );
}, TIMEOUT_MS);

test(
  "the chat of docs/react.md is short, and works in a Vite build that has one copy of the client and nothing of the server",
  async () => {
    const port = await freePort(), pagePort = await freePort();
    const [server, page] = ["js", "jsx"].map((language) =>
      readmeSnippet(language, 0, "docs/react.md").replaceAll("8080", `${port}`)
    );
    const lines = [server, page].map((code) => code.split("\n").filter(Boolean).length);
    expect([lines[0] <= 15, lines[1] <= 30]).toEqual([true, true]);
    const more = `import { createClient } from "flotilla/client";\nimport { typed } from "flotilla/events";
window.own = (token) => typed(createClient("ws://127.0.0.1:${port}/ws?token=" + token));\n`;
    project.write("page.jsx", more + page);
    project.write("index.html", '<script type="module" src="page.jsx"></script>');
    await succeed(programOf("node"), [VITE, "build"]);
    const assets = join(project.path, "dist/assets");
    const bundle = readdirSync(assets).map((name) => readFileSync(join(assets, name), "utf8")).join("");
    expect([bundle.split("the list of URLs is empty").length - 1, bundle.includes("electionTimeoutMs")])
      .toEqual([
        1,
        false,
      ]);

    await using _node = startChild(...commandFor("node", project.write("server.mjs", server)), {
      cwd: project.path,
    });
    const preview = [VITE, "preview", "--host", "127.0.0.1", "--port", `${pagePort}`];
    await using _vite = startChild(programOf("node"), preview, { cwd: project.path });
    await until(
      "the page",
      () => fetch(`http://127.0.0.1:${pagePort}`).then((answer) => answer.text(), () => false).then(Boolean),
    );
    await using browser = await openBrowser();
    const open = async (name) => (await browser.open(`http://127.0.0.1:${pagePort}/?name=${name}`)).page;
    const ann = await open("ann");
    await ann.getByText("Here: ann").waitFor();
    await ann.getByRole("textbox").fill("hello");
    await ann.keyboard.press("Enter");
    await ann.getByText("ann: hello").waitFor();
    const bob = await open("bob");
    await bob.getByText("ann: hello").waitFor();
    for (const each of [ann, bob]) await each.getByText("Here: ann, bob").waitFor();
    const token = await (await fetch(`http://127.0.0.1:${port}/?name=cat`)).text();
    await bob.evaluate((token) => globalThis.own(token).channel("room:1").emit("wave", 1), token);
    await ann.getByText('cat: {"event":"wave","data":1}').waitFor();
  },
  TIMEOUT_MS,
);
