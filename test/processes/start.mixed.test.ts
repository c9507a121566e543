import { describe, expect, test } from "bun:test";
import { cpSync, existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import process from "node:process";
import { freePort as demoPort } from "../../examples/start_nodes.ts";
import { runChild, startChild } from "../support/child.ts";
import { freePort } from "../support/free_port.ts";
import { commandFor, ROOT } from "../support/runtimes.ts";
import { scale } from "../support/scale.ts";
import { until } from "../support/until.ts";

/** The timeout for `npm start`. A normal run takes about half a minute on two idle processors. */
const LIMIT_MS = 160_000;

async function start(...flags: string[]): Promise<{ code: number | null; output: string }> {
  const [command, args] = commandFor("node", `${ROOT}/examples/start.ts`, ["--once", ...flags]);
  return await runChild(command, args, { timeoutMs: LIMIT_MS });
}

describe("npm start", () => {
  test("npm start exits with code 0 when all checks of the cluster succeed", async () => {
    // 8.1 MiB is not a whole number of bytes.
    const { code, output } = await start("--stream-mib", String(scale(8.1, 64)));
    expect(output).toContain("it got all 100, each once and in order");
    expect(output).toContain("All of it held.");
    expect(code).toBe(0);
  }, LIMIT_MS);

  test("npm start exits with code 1 and names the failed check when two nodes cannot connect", async () => {
    const { code, output } = await start("--block", "deno,node");
    expect(output).toContain("This did not hold: every node is up for every other");
    expect(code).toBe(1);
  }, LIMIT_MS);

  test.each<[string, number]>([["--help", 0], ["--onec", 2], ["--stream-mib", 2]])(
    "npm start -- %s lists the options without a stack trace, and exits with code %d",
    async (flag, expected) => {
      const { code, output } = await start(flag);
      expect(output).toContain("npm start -- --once");
      expect(output).not.toContain("    at ");
      expect(code).toBe(expected);
    },
    LIMIT_MS,
  );

  test.each(["deno,nod", "deno", "deno,deno", "bun,deno,node"])(
    "npm start refuses --block %s, which does not name two nodes",
    async (names) => {
      const { code, output } = await start("--block", names);
      expect(output).toContain(`--block must name two of the nodes bun,deno,node, not "${names}"`);
      expect(code).toBe(2);
    },
    LIMIT_MS,
  );

  test("npm start installs the development packages even if NODE_ENV is production", async () => {
    const cwd = mkdtempSync(`${tmpdir()}/flotilla-start-`);
    using _folder = { [Symbol.dispose]: () => rmSync(cwd, { recursive: true }) };
    cpSync(`${ROOT}/scripts`, `${cwd}/scripts`, { recursive: true });
    // A local package takes the place of the runtimes, so the test needs no registry.
    mkdirSync(`${cwd}/tool`);
    writeFileSync(`${cwd}/tool/package.json`, JSON.stringify({ name: "tool", version: "1.0.0" }));
    writeFileSync(`${cwd}/package.json`, JSON.stringify({ devDependencies: { tool: "file:tool" } }));
    const options = {
      cwd,
      env: { NODE_ENV: "production", npm_config_install_links: "true" },
      timeoutMs: LIMIT_MS,
    };
    await runChild("npm", ["install", "--package-lock-only", "--offline"], options);
    await runChild(process.execPath, ["scripts/start.mjs"], options);
    expect(existsSync(`${cwd}/node_modules/tool`)).toBe(true);
  }, LIMIT_MS);

  test("npm start needs no registry once npm has installed the packages", async () => {
    const cache = mkdtempSync(`${tmpdir()}/flotilla-start-`);
    using _folder = { [Symbol.dispose]: () => rmSync(cache, { recursive: true }) };
    const env = { DENO_DIR: cache, NPM_CONFIG_REGISTRY: `http://127.0.0.1:${await freePort()}` };
    await using demo = startChild(...commandFor("node", `${ROOT}/examples/start.ts`, []), { env });
    await demo.waitFor(/one cluster after/);
    demo.signal("SIGTERM");
    expect((await demo.ended()).code).toBe(0);
  }, LIMIT_MS);

  test("npm start ignores the environment variables that configure the user's own nodes", async () => {
    const env = { FLOTILLA_API_TOKEN: "the-token-of-another-cluster-of-this-user" };
    const cwd = mkdtempSync(`${tmpdir()}/flotilla-start-`);
    using _folder = { [Symbol.dispose]: () => rmSync(cwd, { recursive: true }) };
    // Bun reads this file by default.
    writeFileSync(`${cwd}/.env`, `FLOTILLA_API_TOKEN=${env.FLOTILLA_API_TOKEN}`);
    await using demo = startChild(...commandFor("node", `${ROOT}/examples/start.ts`, []), { env, cwd });
    await demo.waitFor(/one cluster after/);
    demo.signal("SIGTERM");
    expect((await demo.ended()).code).toBe(0);
  }, LIMIT_MS);

  test("npm start stops its nodes if only npm gets SIGTERM", async () => {
    await using npm = startChild("npm", ["start", "--no-update-notifier"], { cwd: ROOT });
    await npm.waitFor(/one cluster after/);
    process.kill(npm.pid, "SIGTERM");
    const urls = [...(await npm.ended()).output.matchAll(/http:\S+/g)];
    expect(urls.length).toBeGreaterThan(0);
    for (const [url] of urls) {
      await until(`${url} has stopped`, () => fetch(url).then(() => false, () => true));
    }
  }, LIMIT_MS);

  test("npm start never chooses the same port for two nodes", async () => {
    const ports: number[] = [];
    while (ports.length < 500) ports.push(await demoPort(ports));
    expect(new Set(ports).size).toBe(ports.length);
  });

  test.each(["SIGINT", "SIGHUP"])(
    "npm start stops its nodes and reports no failure if it gets %s",
    async (signal) => {
      await using demo = startChild(...commandFor("node", `${ROOT}/examples/start.ts`, []));
      await demo.waitFor(/one cluster after/);
      process.kill(demo.pid, signal);
      const { output } = await demo.ended();
      expect(output).not.toContain("This did not hold");
      for (const [url] of output.matchAll(/http:\S+/g)) {
        await until(`${url} has stopped`, () => fetch(url).then(() => false, () => true));
      }
    },
    LIMIT_MS,
  );
});
