/**
 * Tests what a new user does: installs the npm package in an empty project and tries the documented examples.
 */
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "bun:test";
import { execFileSync } from "node:child_process";
import { existsSync, readdirSync, readFileSync, renameSync, rmSync, symlinkSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import process from "node:process";
import { pathToFileURL } from "node:url";
import { stripVTControlCharacters } from "node:util";
import { build } from "esbuild";
import { io as connectSocketIo, type Socket } from "socket.io-client";
import { listen, type ServableCluster } from "../../mod.ts";
import { type BrowserPage, openBrowser, type TestBrowser, withoutBrowser } from "../support/browser.ts";
import { type Child, runChild, startChild } from "../support/child.ts";
import {
  ALL_FUNCTIONS,
  emptyFolder,
  type Folder,
  packedTarball,
  programImporting,
  programImportingAll,
} from "../support/getting.ts";
import { freePort } from "../support/free_port.ts";
import { commandFor, programOf, ROOT, RUNTIMES } from "../support/runtimes.ts";
import { readmeSnippet, SNIPPET_NAMES, userSnippets } from "../support/snippets.ts";
import { textOf } from "../support/source.ts";
import { TcpProxy } from "../support/tcp_proxy.ts";
import { until } from "../support/until.ts";
import { answer, WORDS } from "../support/words.ts";
import { startWorker } from "../support/workerd.ts";

const TEST_TIMEOUT_MS = 60_000;
/** Long enough to build this package and download other packages, even on a busy machine. */
const INSTALL_TIMEOUT_MS = 170_000;

/**
 * How long a browser test may take. This must be less than the default `heartbeatTimeoutMs` of 25 s. After
 * that time, a page replaces a dead connection anyway, so a test could pass for the wrong reason.
 */
const PAGE_TIMEOUT_MS = 15_000;
/** A page whose scripts can use the SDK. */
const PAGE = `<!doctype html>
<link rel="icon" href="data:,">
<script type="module">
  import { connect } from "/client.js";
  window.connect = connect;
</script>`;

const APPLICATION_PACKAGES = [
  "@ai-sdk",
  "@tanstack",
  "@trpc",
  "@types",
  "ai",
  "graphql-ws",
  "graphql-yoga",
  "jose",
  "react",
  "valibot",
  "zod",
];

/** The smoke test program, followed by the files that it imports. */
const FIRST_DAY = [
  "test/house/first_day.ts",
  "test/server/own_server.ts",
  "test/support/tcp_proxy.ts",
  "test/support/patience.mjs",
  "test/support/until.ts",
  "test/support/words.ts",
] as const;
/** The titles of the checks in `first_day.ts`. */
const CHECKS = [...textOf(FIRST_DAY[0]).matchAll(/^check\(\s*"(.+)",/gm)].map(([, title = ""]) => title);

describe("the npm package", () => {
  let project: Folder;
  let script: string;
  let tarball: string;
  let installOutput: string;
  // Without `--loglevel`, npm would inherit the log level of the test run, and might print less.
  const npm = ["install", "--loglevel=notice", "--no-audit", "--no-fund", "--prefer-offline"];

  beforeAll(async () => {
    project = emptyFolder();
    tarball = await packedTarball();
    project.write("package.json", JSON.stringify({ name: "project", private: true, type: "module" }));
    const packages = [tarball, "oldest-hono@npm:hono@4.8.0"];
    const installed = await runChild("npm", [...npm, ...packages], {
      cwd: project.path,
      timeoutMs: INSTALL_TIMEOUT_MS,
    });
    expect(installed.output).toContain("added");
    installOutput = installed.output;
    script = project.write("script.mjs", programImporting("flotilla"));
  }, INSTALL_TIMEOUT_MS);
  afterAll(() => project[Symbol.asyncDispose]());

  test.each(RUNTIMES)(
    "the npm package is importable on %s and delivers a message between two nodes",
    async (runtime) => {
      const ran = await runChild(...commandFor(runtime, script), {
        cwd: project.path,
        timeoutMs: TEST_TIMEOUT_MS,
      });
      expect(ran.output.trim()).toBe("routed true hello");
      expect(ran.code).toBe(0);
    },
    TEST_TIMEOUT_MS,
  );

  test("the npm package has no script that npm counts as an install script, so npm does not warn of one", () => {
    expect(installOutput).not.toMatch(/npm warn.*script/i);
    // Older versions of npm print no warning.
    const { scripts } = JSON.parse(
      readFileSync(join(project.path, "node_modules/flotilla/package.json"), "utf8"),
    );
    expect(["preinstall", "install", "postinstall", "prepare"].filter((name) => name in scripts)).toEqual([]);
  });

  test("allowScripts allows or denies each development package that has an install script", () => {
    const { packages } = JSON.parse(textOf("package-lock.json"));
    const { allowScripts } = JSON.parse(textOf("package.json"));
    const names = Object.keys(packages).filter((path) =>
      packages[path].hasInstallScript && !packages[path].os
    )
      .map((path) => path.split("node_modules/").at(-1));
    expect(names.filter((name) => !(name in allowScripts))).toEqual([]);
  });

  test("the npm package does not install broker clients or native addons", () => {
    const installed = readdirSync(join(project.path, "node_modules")).filter((name) => !name.startsWith("."));
    expect(installed.sort()).toEqual([
      "@bufbuild",
      "@hono",
      "@opentelemetry",
      "@prometheus-io",
      "bintrees",
      "commander",
      "fastest-levenshtein",
      "flotilla",
      "hono",
      "jose",
      "jsonc-parser",
      "oldest-hono",
      "tdigest",
      "ws",
    ]);
  });

  test.each(RUNTIMES)("the modules of the npm package can be imported on %s", async (runtime) => {
    const program = programImportingAll({
      "flotilla": "createCluster",
      "flotilla/client": "connect",
      "flotilla/parts": "ClusterManager",
      "flotilla/transports": "createTransport",
      "flotilla/testing": "MemoryHub",
    });
    const ran = await runChild(...commandFor(runtime, project.write("modules.mjs", program)), {
      cwd: project.path,
      timeoutMs: TEST_TIMEOUT_MS,
    });
    expect(ran.output.trim()).toBe(ALL_FUNCTIONS);
  }, TEST_TIMEOUT_MS);

  test(
    "the client and the server of the npm package share one FlotillaError class",
    async () => {
      const program = `import { FlotillaError } from "flotilla";
import { connect } from "flotilla/client";
const thrown = await connect("ws://127.0.0.1:1").catch((error) => error);
console.log(thrown instanceof FlotillaError, thrown.stack);
`;
      const ran = await runChild(...commandFor("node", project.write("error.mjs", program)), {
        cwd: project.path,
        timeoutMs: TEST_TIMEOUT_MS,
      });
      expect(ran.output).toMatch(
        /^true FlotillaError: cannot connect to ws:.*at [^\n]*\w{4} \([^\n]*chunks\/connect\.js/s,
      );
    },
    TEST_TIMEOUT_MS,
  );

  test(
    "the modules of the npm package export what their sources do, under the same names, and share each object",
    async () => {
      const { exports } = JSON.parse(textOf("deno.json")) as { exports: Record<string, string> };
      // These modules need packages that the project lacks.
      const paths = Object.keys(exports).filter((path) => !/react|vue|socket\.io|hocuspocus/.test(path));
      const exportsOf = async (specifiers: readonly string[]): Promise<string> => {
        const program = `const seen = [];
for (const specifier of ${JSON.stringify(specifiers)}) {
  for (const [key, value] of Object.entries(await import(specifier))) {
    console.log(key, value.name, seen.push(value) && seen.indexOf(value));
  }
}
`;
        return (await runChild(...commandFor("node", project.write("exports.mjs", program)))).output;
      };
      const packed = await exportsOf(paths.map((path) => join("flotilla", path)));
      expect(packed).toContain("FlotillaError FlotillaError");
      expect(packed).toBe(await exportsOf(paths.map((path) => join(ROOT, exports[path] ?? ""))));
    },
    TEST_TIMEOUT_MS,
  );

  test('the hooks of the npm package begin with "use client"', () => {
    for (const name of ["react", "ai/react"]) {
      const file = join(project.path, "node_modules/flotilla/dist/src/addons", name, "mod.js");
      expect(readFileSync(file, "utf8").split("\n")[0]).toBe('"use client";');
    }
  });

  test.each(RUNTIMES)(
    "on %s, start() rejects with an install command if the broker's client package is not installed",
    async (runtime) => {
      const program = `import { createCluster } from "flotilla";
const redisConnectionString = "redis://127.0.0.1:1", rabbitMQConnectionString = "amqp://127.0.0.1:1";
for (const options of [
  { transportType: "redis", redisConnectionString },
  { transportType: "redis", redisConnectionString: "https://:token@127.0.0.1:1" },
  { transportType: "rabbitmq", rabbitMQConnectionString },
  { witness: redisConnectionString },
]) {
  const cluster = createCluster({ nodeId: "a", secret: "only the nodes know", ...options });
  await cluster.start().catch(({ code, message }) => console.log(code, message.split(": run ")[1]));
}
`;
      const ran = await runChild(...commandFor(runtime, project.write("redis.mjs", program)), {
        cwd: project.path,
        timeoutMs: TEST_TIMEOUT_MS,
      });
      const packages = [
        "redis@^6.0.0",
        "@upstash/redis@^1.39.0",
        "@cloudamqp/amqp-client@^4.1.1",
        "redis@^6.0.0",
      ];
      expect(ran.output.trim().split("\n"))
        .toEqual(packages.map((name) => `unsupported npm install "${name}"`));
    },
    TEST_TIMEOUT_MS,
  );

  test("the npm package installs beside redis 4, and start() refuses to use that version", async () => {
    await using old = emptyFolder();
    old.write("package.json", JSON.stringify({ private: true, dependencies: { redis: "4.7.1" } }));
    const options = { cwd: old.path, timeoutMs: INSTALL_TIMEOUT_MS };
    expect((await runChild("npm", [...npm, tarball], options)).output).toContain("added");
    const program = old.write(
      "redis.mjs",
      `import { createCluster } from "flotilla";
const broker = { transportType: "redis", redisConnectionString: "redis://127.0.0.1:1" };
const cluster = createCluster({ nodeId: "a", secret: "only the nodes know", ...broker });
await cluster.start().catch(({ code, message }) => console.log(code, message));
`,
    );
    for (const runtime of RUNTIMES) {
      const ran = await runChild(...commandFor(runtime, program), options);
      expect(ran.output).toMatch(/^unsupported .*older than version 5/);
    }
  }, INSTALL_TIMEOUT_MS);

  test("the npm package can be loaded by Cloudflare Workers, which have no Node modules", async () => {
    const program = `import { createCluster } from "flotilla";
export default { fetch: () => new Response(typeof createCluster) };
`;
    await using worker = await startWorker(project.write("worker.mjs", program), "2024-01-01");
    expect(await (await fetch(worker.url)).text()).toBe("function");
  }, TEST_TIMEOUT_MS);

  test("the npm package can be loaded with require on Node", async () => {
    const names =
      `Object.keys(require("flotilla")).includes("createCluster"), typeof require("flotilla/client").connect`;
    const required = project.write("script.cjs", `console.log(${names});\n`);
    const ran = await runChild(...commandFor("node", required), {
      cwd: project.path,
      timeoutMs: TEST_TIMEOUT_MS,
    });
    expect(ran.output.trim()).toBe("true function");
  }, TEST_TIMEOUT_MS);

  test.each(RUNTIMES)("require and import give the same classes on %s", async (runtime) => {
    const program = `const { FlotillaError } = require("flotilla");
import("flotilla/client").then((client) => console.log(client.FlotillaError === FlotillaError));
`;
    const ran = await runChild(...commandFor(runtime, project.write("both.cjs", program)), {
      cwd: project.path,
    });
    expect(ran.output.trim()).toBe("true");
  }, TEST_TIMEOUT_MS);

  test("the npm package works where require cannot load ES modules", async () => {
    const [, ...lines] = programImporting("flotilla").split("\n");
    const program = `const { createCluster, serve } = require("flotilla");\n(async () => {${
      lines.join("\n")
    }})();`;
    const args = ["--no-experimental-require-module", project.write("plain.cjs", program)];
    const ran = await runChild(programOf("node"), args, { cwd: project.path });
    expect(ran.output.trim()).toBe("routed true hello");
  }, TEST_TIMEOUT_MS);

  test("a server that esbuild has bundled into one ES module runs without node_modules", async () => {
    await using deployed = emptyFolder();
    const outfile = join(deployed.path, "server.mjs");
    await build({ entryPoints: [script], outfile, bundle: true, platform: "node", format: "esm" });
    const ran = await runChild(...commandFor("node", outfile), { cwd: deployed.path });
    expect(ran.output.trim()).toBe("routed true hello");
  }, TEST_TIMEOUT_MS);

  test("the npm package includes type declarations", async () => {
    expect(await typeErrors(project, programImporting("flotilla"))).toBe("");
    const wrong = programImporting("flotilla").replace('"a"', "1");
    expect(await typeErrors(project, wrong)).toContain("Type 'number' is not assignable to type 'string'");
  }, TEST_TIMEOUT_MS);

  test.each([["flotilla/client", ""], ["flotilla", "node"]])(
    "the types of the npm package compile in a project with `lib` set to es2022: %s",
    async (entry, types) => {
      const page = project.write("page.ts", `import { connect } from "${entry}";\nvoid connect;\n`);
      const options = ["--strict", "--noEmit", "--module", "esnext", "--moduleResolution", "bundler"];
      const lib = ["--target", "es2022", "--lib", "es2022,dom,dom.iterable", "--ignoreConfig"];
      const packages = ["--typeRoots", join(ROOT, "node_modules/@types"), "--types", types];
      const ran = await runChild(programOf("tsc"), [...options, ...lib, ...packages, page], {
        cwd: project.path,
        timeoutMs: 3 * TEST_TIMEOUT_MS,
      });
      expect(ran.output).toBe("");
    },
    4 * TEST_TIMEOUT_MS,
  );

  describe.each(RUNTIMES)("the programs of docs/routing.md on %s", (runtime) => {
    async function outputOf(code: string): Promise<string> {
      const command = commandFor(runtime, project.write("routing.mjs", code));
      const ran = await runChild(...command, { cwd: project.path, timeoutMs: TEST_TIMEOUT_MS });
      expect([ran.code, ran.output.includes("flotilla: ") && ran.output]).toEqual([0, false]);
      return stripVTControlCharacters(ran.output);
    }

    test("a node routes a message and a stream to a client of another node", async () => {
      const output = await outputOf(readmeSnippet("js", 0, "docs/routing.md"));
      for (const line of ["alice got: hello", "alice read: a long story", "stream: acknowledged"]) {
        expect(output).toContain(`${line}\n`);
      }
      expect(output).toMatch(/message: Map[^}]*alice[^}]*delivered/);
      expect(output).toContain("alice is on b\n");
      expect(output).toContain("the next client should go to a\n");
      expect(output).toMatch(/ms to b: [\d.]+ quality: [1-9]/);
    }, TEST_TIMEOUT_MS);

    test("nodes that are wired by hand reach a registered socket, and elect one leader", async () => {
      expect(await outputOf(readmeSnippet("js", 0, "examples/recipes/by_hand.md"))).toBe(
        "alice got: hello\nleaders: 1\n",
      );
    }, TEST_TIMEOUT_MS);
  });

  describe("with Socket.IO", () => {
    beforeAll(() => shareSocketIo(project));

    test(
      "the example of docs/socket-io.md runs on all runtimes at once, and clients of different servers get each other's messages",
      async () => {
        const example = userSnippets().find(({ code }) => code.includes('"flotilla/socket.io"'));
        const port = await freePort();
        const program = project.write("socket_io.mjs", (example?.code ?? "").replace("8080", `${port}`));
        await using started = new AsyncDisposableStack();
        const clients: Socket[] = [];
        const heard: string[][] = [];
        for (const runtime of RUNTIMES) {
          const own = clients.length === 0 ? port : await freePort();
          started.use(startChild(...commandFor(runtime, program, [`${own}`]), { cwd: project.path }));
          const client = connectSocketIo(`http://127.0.0.1:${own}`, { reconnectionDelayMax: 200 });
          started.defer(() => void client.disconnect());
          const texts: string[] = [];
          client.on("chat", (text: string) => void texts.push(text));
          clients.push(client);
          heard.push(texts);
        }
        for (const [index, client] of clients.entries()) {
          const text = `hello from ${RUNTIMES[index]}`;
          // Repeats the message until all clients hear it, because the servers may not be connected yet.
          await until(`all clients hear "${text}"`, () => {
            if (client.connected) client.emit("chat", text);
            return heard.every((texts) => texts.includes(text));
          }, TEST_TIMEOUT_MS);
        }
      },
      TEST_TIMEOUT_MS,
    );

    test("a CommonJS application can use the Socket.IO adapter", async () => {
      const program = `const { createCluster } = require("flotilla");
const { Server } = require("socket.io");
const cluster = createCluster({ nodeId: "a", dev: true });
const io = new Server({ adapter: require("flotilla/socket.io").createAdapter(cluster) });
cluster.start().then(() => io.of("/").adapter.serverCount()).then((count) => {
  console.log("servers:", count);
  process.exit();
});
`;
      const ran = await runChild(...commandFor("node", project.write("socket_io.cjs", program)), {
        cwd: project.path,
        timeoutMs: TEST_TIMEOUT_MS,
      });
      expect(ran.output.trim()).toBe("servers: 1");
    }, TEST_TIMEOUT_MS);
  });

  test("Hocuspocus and Flotilla share one copy of Yjs, whether they are imported or required", async () => {
    share(project, OF_DOCUMENTS);
    const main =
      `const cluster = createCluster({ nodeId: "a", dev: true, logger: silentLogger }), hocuspocus = new Hocuspocus();
const all = documents(cluster, hocuspocus);
serve(cluster, { port: 0, protocols: [all] }).then(async ({ url }) => {
  await cluster.start();
  const provider = new HocuspocusProvider({ url: url.replace("http", "ws") + "/collab", name: "plan" });
  provider.document.getText("text").insert(0, "kept");
  while (!provider.synced || provider.hasUnsyncedChanges) await new Promise((done) => setTimeout(done, 10));
  console.log(hocuspocus.documents.get("plan").getText("text").toString());
  process.exit();
});
`;
    const needs = Object.entries({
      "flotilla": "createCluster, serve, silentLogger",
      "flotilla/hocuspocus": "documents",
      "@hocuspocus/server": "Hocuspocus",
      "@hocuspocus/provider": "HocuspocusProvider",
    });
    const imported = project.write(
      "documents.mjs",
      needs.map(([from, names]) => `import { ${names} } from "${from}";\n`).join("") + main,
    );
    const required = project.write(
      "documents.cjs",
      needs.map(([from, names]) => `const { ${names} } = require("${from}");\n`).join("") + main,
    );
    for (const [runtime, file] of [...RUNTIMES.map((each) => [each, imported]), ["node", required]]) {
      const ran = await runChild(...commandFor(runtime, file), {
        cwd: project.path,
        timeoutMs: TEST_TIMEOUT_MS,
      });
      expect([runtime, file, ran.output.trim()]).toEqual([runtime, file, "kept"]);
    }
  }, TEST_TIMEOUT_MS);

  test("all examples in the documentation pass the type check", async () => {
    shareSocketIo(project);
    share(project, OF_DOCUMENTS);
    share(project, APPLICATION_PACKAGES);
    const files = userSnippets().filter(({ language }) => language === "ts").map(({ file, line, code }) =>
      // The empty lines make tsc report errors with the line numbers of the Markdown file.
      project.write(`snippets/${file}/${line}.ts`, "\n".repeat(line - 1) + code)
    );
    expect(files.length).toBeGreaterThan(20);
    const names = project.write("snippets/names.ts", SNIPPET_NAMES);
    expect(await tscOutput(project, ["bun", "deno", "node"], [names, ...files])).toBe("");
  }, TEST_TIMEOUT_MS);

  test("wrong names and payloads of events and calls are compile errors, on both sides", async () => {
    share(project, APPLICATION_PACKAGES);
    const source = textOf("test/addons/events/compiled.ts");
    const output = await tscOutput(project, ["node"], [project.write("compiled.ts", source)]);
    const refused = new Set([...output.matchAll(/^compiled\.ts\((\d+),/gm)].map(([, line]) => Number(line)));
    expect([...refused]).toEqual(
      source.split("\n").flatMap((line, at) => line.includes("// Wrong") ? [at + 2] : []),
    );
  }, TEST_TIMEOUT_MS);

  describe.each(RUNTIMES)("in an empty project on %s", (runtime) => {
    let output: string;
    beforeAll(async () => {
      for (const file of FIRST_DAY) project.write(file, textOf(file));
      const command = commandFor(runtime, join(project.path, FIRST_DAY[0]));
      ({ output } = await runChild(...command, { cwd: project.path, timeoutMs: TEST_TIMEOUT_MS }));
    }, TEST_TIMEOUT_MS);

    test.each(CHECKS)("%s", (title) => {
      expect(output).toContain(`passed: ${title}\n`);
    });
  });

  describe.skipIf(withoutBrowser)("in a browser", () => {
    let browser: TestBrowser;
    beforeAll(async () => {
      browser = await openBrowser();
    }, TEST_TIMEOUT_MS);
    afterAll(() => browser[Symbol.asyncDispose]());

    test(
      "the chat example of README.md runs on all runtimes at once, and each page shows the messages of the other pages",
      async () => {
        const port = await freePort();
        const program = project.write("chat/server.mjs", readmeSnippet("js", 0).replace("8080", `${port}`));
        project.write("chat/page.html", readmeSnippet("html", 0));
        await using started = new AsyncDisposableStack();
        const servers: Child[] = [];
        for (const runtime of RUNTIMES) {
          const command = commandFor(runtime, program, [`${servers.length === 0 ? port : await freePort()}`]);
          servers.push(started.use(startChild(...command, { cwd: join(project.path, "chat") })));
        }
        const pages = await Promise.all(servers.map(async (each) => {
          const [, url = ""] = await each.waitFor(/Open (\S+)/);
          return (await browser.open(url)).page;
        }));
        for (const [index, from] of pages.entries()) {
          const text = `hello from ${RUNTIMES[index]}`;
          const hasArrived = async (): Promise<boolean> => {
            await from.getByPlaceholder("Write something").fill(text);
            await from.keyboard.press("Enter");
            const shown = await Promise.all(pages.map((each) => each.textContent("body")));
            return shown.every((body) => body?.includes(text));
          };
          // Repeats the message until all pages show it, because the servers may not be connected yet.
          await until(`all pages show "${text}"`, hasArrived, TEST_TIMEOUT_MS);
        }
      },
      TEST_TIMEOUT_MS,
    );

    test(
      "in the rooms example of docs/channels.md, a page shows who joins and what the others write",
      async () => {
        const program = readmeSnippet("js", 0, "docs/channels.md").replaceAll("8080", `${await freePort()}`);
        project.write("rooms.html", readmeSnippet("html", 0, "docs/channels.md"));
        const command = commandFor("node", project.write("rooms.mjs", program));
        await using server = startChild(...command, { cwd: project.path });
        const [, url = ""] = await server.waitFor(/Open (\S+)/);
        const ann = await browser.open(url);
        await ann.page.getByText("ann: hello, all").waitFor();
        await browser.open(url.replace("ann", "bob"));
        await ann.page.getByText("bob is here").waitFor();
        await ann.page.getByText("bob: hello, all").waitFor();
        expect(ann.complaints).toEqual([]);
      },
      TEST_TIMEOUT_MS,
    );

    test("the actor of README.md counts a vote, and shows it in each of its pages", async () => {
      share(project, [...APPLICATION_PACKAGES, "react-dom"]);
      const port = `${await freePort()}`;
      const actor = userSnippets().find(({ file, code }) =>
        file === "README.md" && code.includes("class Poll")
      );
      const program = project.write(
        "poll/poll.ts",
        `${actor?.code.replace("8080", port)}console.log("started");`,
      );
      const render =
        'import { createRoot } from "react-dom/client";\ncreateRoot(document.body).render(<App />);';
      const page = project.write("poll/page.tsx", readmeSnippet("tsx", 0).replace("8080", port) + render);
      const { outputFiles } = await build({
        entryPoints: [page],
        bundle: true,
        jsx: "automatic",
        write: false,
      });
      await using server = startChild(...commandFor("node", program), { cwd: join(project.path, "poll") });
      await server.waitFor(/started/);
      const host = await listen({
        port: 0,
        fetch: ({ url }) =>
          url.endsWith(".js")
            ? new Response(outputFiles[0]?.text)
            : new Response('<body><script src="page.js"></script>', {
              headers: { "content-type": "text/html" },
            }),
      });
      await using started = new AsyncDisposableStack();
      started.defer(() => host.close());
      const [ann, bob] = [await browser.open(host.url), await browser.open(host.url)];
      await ann.page.getByText("Tea: 0").click();
      await bob.page.getByText("Tea: 1").waitFor();
    }, TEST_TIMEOUT_MS);

    describe("a page", () => {
      const ends: (() => unknown)[] = [];
      let cluster: ServableCluster;
      let proxy: TcpProxy;
      let url: string;
      /** The messages that the server has received from the page. */
      let heard: string[];

      beforeAll(async () => {
        const folder = join(project.path, "node_modules/flotilla/dist");
        const flotilla: typeof import("../../mod.ts") = await import(
          pathToFileURL(join(folder, "index.js")).href
        );
        const server = createServer((request, response) => {
          const isScript = request.url === "/client.js";
          response.setHeader("content-type", isScript ? "text/javascript" : "text/html");
          response.end(isScript ? readFileSync(join(folder, "client.js")) : PAGE);
        });
        cluster = flotilla.createCluster({ nodeId: "a", dev: true });
        flotilla.attach(cluster, server, { onMessage: (_id, text) => heard.push(String(text)) });
        await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
        ends.push(() => server.close());
        await cluster.start();
        ends.push(() => cluster.shutdown({ force: true }));
        const { port } = server.address() as AddressInfo;
        url = `http://127.0.0.1:${port}`;
        proxy = await TcpProxy.start(port);
        ends.push(() => proxy[Symbol.asyncDispose]());
      }, TEST_TIMEOUT_MS);
      beforeEach(() => {
        heard = [];
      });
      afterAll(async () => {
        for (const end of ends.reverse()) await end();
      });

      /** Opens a page that connects to the cluster as "page", with the SDK and these options. */
      async function connected(options: string): Promise<BrowserPage> {
        const opened = await browser.open(url);
        const clientUrl = `ws://127.0.0.1:${proxy.port}/ws?id=page`;
        await opened.page.evaluate(
          `connect("${clientUrl}", ${options}).then((c) => void (window.client = c))`,
        );
        return opened;
      }

      test("a page receives a streamed answer word by word, with and without the SDK", async () => {
        await using opened = await connected("{}");
        await opened.page.evaluate(`client.on("stream", async ({ readable }) => {
          for await (const word of readable.pipeThrough(new TextDecoderStream())) client.send(word);
        })`);
        expect(await cluster.routeStream("page", answer(heard))).toBe(true);
        await until("the page has got all words", () => heard.length === WORDS.length);
        expect(heard.splice(0)).toEqual(WORDS);
        await opened.page.evaluate(`new Promise((resolve) => {
          const socket = new WebSocket("ws://" + location.host + "/ws?id=plain");
          socket.onopen = () => resolve();
          socket.onmessage = ({ data }) => socket.send(data);
        })`);
        const options = { delivery: "chunks", messageType: "text" } as const;
        expect(await cluster.routeStream("plain", answer(heard), options)).toBe(true);
        await until("the page has got all words", () => heard.length === WORDS.length);
        expect(heard).toEqual(WORDS);
      }, PAGE_TIMEOUT_MS);

      test(
        "when a page reconnects after a heartbeat timeout, messages sent in onConnect arrive before queued messages",
        async () => {
          await using opened = await connected(
            `{ heartbeatTimeoutMs: 1_000, onConnect: ({ send }) => send("join") }`,
          );
          await opened.page.evaluate(`client.on("disconnect", () => client.send("waited"))`);
          await until("the page has joined", () => heard.length === 1);
          proxy.apply("stall", 0, TEST_TIMEOUT_MS);
          await until("the page is back", () => heard.length === 3, PAGE_TIMEOUT_MS);
          expect(heard).toEqual(["join", "join", "waited"]);
          expect(opened.complaints).toEqual([]);
        },
        PAGE_TIMEOUT_MS,
      );

      test("a page replaces a dead connection at once when it calls client.reconnect()", async () => {
        await using opened = await connected("{}");
        proxy.apply("stall", 0, TEST_TIMEOUT_MS);
        await opened.page.evaluate(`new Promise((resolve) => {
          client.on("reconnect", () => resolve());
          client.reconnect();
        })`);
        expect(await cluster.routeText("page", "are you back?")).toBe(true);
      }, PAGE_TIMEOUT_MS);
    });
  });

  test(
    "the npm package throws an error on an old Node, and the error names the required version",
    async () => {
      for (const { command, args, version } of oldNodes(project)) {
        const ran = await runChild(command, [...args, script], {
          cwd: project.path,
          timeoutMs: TEST_TIMEOUT_MS,
        });
        expect(ran.code).toBe(1);
        const sentence = `flotilla needs Node ${manifest.engines.node}, and this is Node ${version}.`;
        expect(ran.output.split("\n").filter((line) => line === `Error: ${sentence}`)).toHaveLength(1);
      }
    },
    TEST_TIMEOUT_MS,
  );

  test("the npm package works in an application that has the oldest supported version of hono", async () => {
    const modules = join(project.path, "node_modules");
    rmSync(join(modules, "hono"), { recursive: true });
    renameSync(join(modules, "oldest-hono"), join(modules, "hono"));
    const ran = await runChild(...commandFor("node", script), {
      cwd: project.path,
      timeoutMs: TEST_TIMEOUT_MS,
    });
    expect(ran.output.trim()).toBe("routed true hello");
    const mounting = `import { createCluster, flotillaRoutes, type ServerBindings } from "flotilla";
import { Hono } from "hono";
new Hono<ServerBindings>().route("/", flotillaRoutes(createCluster({ nodeId: "a" })));
`;
    expect(await typeErrors(project, mounting)).toBe("");
  }, TEST_TIMEOUT_MS);
});

const manifest = JSON.parse(readFileSync(join(ROOT, "package.json"), "utf8")) as {
  engines: { node: string };
};

const OF_DOCUMENTS = ["@hocuspocus", "y-protocols", "y-websocket", "yjs"];

/** Links this repository's Socket.IO into `project`, as if the project had installed it. */
function shareSocketIo(project: Folder): void {
  share(project, ["socket.io", "socket.io-adapter"]);
}

function share(project: Folder, names: readonly string[]): void {
  for (const name of names) {
    const link = join(project.path, "node_modules", name);
    if (!existsSync(link)) symlinkSync(join(ROOT, "node_modules", name), link);
  }
}

/** Type-checks `source` inside `project` and returns the output of tsc. */
function typeErrors(project: Folder, source: string): Promise<string> {
  return tscOutput(project, [], [project.write("typed.ts", source)]);
}

/**
 * Type-checks `files` in strict mode inside `project`. `types` names the `@types` packages to load from this
 * repository.
 */
async function tscOutput(
  project: Folder,
  types: readonly string[],
  files: readonly string[],
): Promise<string> {
  const options = ["--strict", "--noEmit", "--skipLibCheck", "--target", "esnext", "--module", "nodenext"];
  const lib = ["--lib", "esnext,dom,dom.iterable", "--moduleDetection", "force"];
  const packages = ["--typeRoots", join(ROOT, "node_modules/@types"), "--types", types.join(",")];
  const ran = await runChild(
    programOf("tsc"),
    [...options, ...lib, ...packages, "--ignoreConfig", ...files],
    {
      cwd: project.path,
      timeoutMs: TEST_TIMEOUT_MS,
    },
  );
  return ran.output;
}

/**
 * Returns a command for each Node on the PATH that is older than version 22. Additional commands run the
 * current Node with a faked, unsupported version.
 */
function oldNodes(project: Folder): { command: string; args: string[]; version: string }[] {
  const old = ["20.1.0", "22.20.0", "23.11.0", "24.8.0"].map((version) => {
    const pretend = project.write(
      `pretend-${version}.mjs`,
      `Object.defineProperty(process, "versions", { value: { ...process.versions, node: "${version}" } });\n`,
    );
    return { command: programOf("node"), args: ["--import", pretend], version };
  });
  for (const folder of (process.env["PATH"] ?? "").split(":")) {
    const command = join(folder, "node");
    if (folder.includes("node_modules") || !existsSync(command)) continue;
    const version = execFileSync(command, ["--version"], { encoding: "utf8" }).trim().replace(/^v/, "");
    if (Number(version.split(".")[0]) < 22) old.push({ command, args: [], version });
  }
  return old;
}
