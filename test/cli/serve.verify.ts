import { expect, test } from "bun:test";
import { SignJWT } from "jose";
import { openBrowser } from "../support/browser.ts";
import { runChild, startChild } from "../support/child.ts";
import { freePort } from "../support/free_port.ts";
import { emptyFolder, freshClone, serveFolder, shareNodeModules } from "../support/getting.ts";
import { programOf, ROOT } from "../support/runtimes.ts";
import process from "node:process";

const TIMEOUT_MS = 300_000;

test(
  "in an empty folder, flotilla serve twice and curl let a browser with a token get a publication through the other node",
  async () => {
    await using project = emptyFolder();
    await using repository = freshClone();
    shareNodeModules(repository);
    const options = { cwd: project.path, timeoutMs: TIMEOUT_MS };
    const packed = await runChild("npm", ["pack", "--silent", "--pack-destination", project.path], {
      ...options,
      cwd: repository.path,
    });
    project.write("package.json", "{}");
    const installed = await runChild("npm", [
      "install",
      "--no-audit",
      "--prefer-offline",
      `./${packed.output.trim().split("\n").at(-1)}`,
    ], options);
    expect(installed.code).toBe(0);

    await using pages = await serveFolder(project.path);
    const ports = [await freePort(), await freePort()], secret = "0123456789abcdef0123456789abcdef";
    const env = {
      PATH: `${ROOT}/node_modules/.bin:${process.env.PATH}`,
      FLOTILLA_SECRET: "only the nodes know",
      FLOTILLA_JWT_SECRET: secret,
      FLOTILLA_API_TOKEN: "token",
    };
    await using started = new AsyncDisposableStack();
    const flags = [
      "--allow-in-memory",
      "--nodes",
      ports.map((port) => `ws://127.0.0.1:${port}`).join(),
      "--origins",
      `http://${pages.host}`,
    ];
    const servers = ports.map((port) =>
      started.use(
        startChild("npx", [
          "--no",
          "flotilla",
          "serve",
          "--port",
          `${port}`,
          "--presence",
          "room:*",
          "--history",
          "room:*=10",
          ...flags,
        ], { ...options, env }),
      )
    );
    for (const server of servers) await server.waitFor(/the console is at http:.*\/console/, TIMEOUT_MS);

    const token = await new SignJWT({ sub: "ann", channels: { "room:*": ["subscribe", "presence"] } })
      .setProtectedHeader({ alg: "HS256" })
      .sign(new TextEncoder().encode(secret));
    await using browser = await openBrowser();
    const { page } = await browser.open(`http://${pages.host}/package.json`);
    await page.evaluate(async (url) => {
      const { createClient } = await import(`${location.origin}/node_modules/flotilla/dist/client.js`);
      await createClient(url).subscribe("room:1", { onMessage: (text) => document.title = text, onJoin() {} })
        .ready;
    }, `ws://127.0.0.1:${ports[0]}/ws?token=${token}`);
    const headers = ["-H", "authorization: Bearer token", "-H", "content-type: text/plain"];
    await runChild("curl", [
      "--noproxy",
      "*",
      "-sf",
      "-d",
      "hello",
      ...headers,
      `http://127.0.0.1:${ports[1]}/api/channels/room:1`,
    ]);
    await page.waitForFunction(() => document.title === "hello");

    const args = ["status", "--json", "--url", `127.0.0.1:${ports[0]}`];
    for (
      const [runtime, before] of [["bun", ["x", "--bun", "flotilla"]], ["deno", [
        "run",
        "-A",
        "npm:flotilla",
      ]]]
    ) {
      const { output } = await runChild(programOf(runtime), [...before, ...args], { ...options, env });
      expect(JSON.parse(output).connections.total).toBe(1);
    }
    const metrics = await runChild("curl", [
      "--noproxy",
      "*",
      "-sf",
      ...headers,
      `http://127.0.0.1:${ports[1]}/metrics`,
    ]);
    expect(metrics.output).toContain("\nflotilla_publications_total 1\n");
  },
  TIMEOUT_MS,
);
