/** Drives the examples for Next.js, SvelteKit and Nuxt in Chromium, as their READMEs start them. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Page } from "playwright-core";
import { type BrowserPage, openBrowser, type TestBrowser } from "../support/browser.ts";
import { type Child, startChild } from "../support/child.ts";
import { freePort } from "../support/free_port.ts";
import type { Folder } from "../support/getting.ts";
import { startNginx } from "../support/nginx.ts";
import { startRedis } from "../support/redis.ts";
import { ROOT } from "../support/runtimes.ts";
import { textOf } from "../support/source.ts";
import { until } from "../support/until.ts";
import { ENV, folderWithPackage, npm, TIMEOUT_MS } from "./project.ts";

/** How long one step may take. A development server compiles during the first request. */
const STEP_MS = 90_000;

interface Example {
  readonly name: string;
  /** The file with the page's heading. */
  readonly component: string;
  /** A file, and a text in it whose change restarts the development server. Without one, the test restarts the process. */
  readonly config?: readonly [file: string, text: string];
  readonly hasSignIn?: true;
  /** Whether the server renders messages into the page. */
  readonly renders: boolean;
  /** Returns what a page shows after these messages. */
  shown(sent: readonly string[]): readonly string[];
}

const EXAMPLES: readonly Example[] = [
  { name: "next_chat", component: "app/room.jsx", hasSignIn: true, renders: true, shown: (sent) => sent },
  {
    name: "svelte_dashboard",
    component: "src/routes/+page.svelte",
    config: ["realtime.js", "Stands in"],
    renders: true,
    shown: (sent) => sent.slice(-1),
  },
  {
    name: "nuxt_page",
    component: "app/board.vue",
    config: ["nuxt.config.js", "Pinboard"],
    renders: false,
    shown: (sent) => sent.toReversed(),
  },
];

/** The open pages of one example, and the messages that they have sent. */
class Visitors implements AsyncDisposable {
  readonly pages: BrowserPage[] = [];
  readonly sent: string[] = [];
  readonly #example: Example;
  readonly #url: string;

  constructor(example: Example, url: string) {
    this.#example = example;
    this.#url = url;
  }

  async add(name: string): Promise<Page> {
    const opened = await browser.open(this.#url), { page } = opened;
    this.pages.push(opened);
    page.setDefaultTimeout(STEP_MS);
    if (this.#example.hasSignIn) {
      await page.fill("[name=name]", name);
      await page.click("[type=submit]");
    }
    await page.waitForSelector("[data-status=connected]");
    return page;
  }

  /** Sends a message through a page's form, and waits until each page shows exactly what was sent. */
  async send(): Promise<void> {
    const { page } = this.pages[this.sent.length % this.pages.length] as BrowserPage;
    const text = `message ${this.sent.length + 1}.`, input = page.locator("[name=text]");
    this.sent.push(text);
    await input.fill(text);
    await input.press("Enter");
    await this.settled();
    await until("the form is empty", async () => await input.inputValue() === "", STEP_MS);
  }

  async settled(): Promise<void> {
    const wanted = this.#example.shown(this.sent);
    for (const { page } of this.pages) {
      const texts = () => page.locator(":not(.pending) > [data-message]").allTextContents().catch(() => []);
      await until("the page has all messages", async () => `${await texts()}` === `${wanted}`, STEP_MS)
        .catch(async () => expect(await texts()).toEqual(wanted));
    }
  }

  /** Marks each document. A reload removes the mark. */
  async mark(): Promise<void> {
    for (const { page } of this.pages) await page.evaluate("globalThis.isMarked = true");
  }

  async expectNoReload(): Promise<void> {
    for (const { page } of this.pages) expect(await page.evaluate("globalThis.isMarked")).toBe(true);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const page of this.pages) await page[Symbol.asyncDispose]();
  }
}

async function started(cwd: string, port: number, args: string[], env = {}): Promise<Child> {
  const child = startChild("npm", args, { cwd, env: { ...ENV, HOST: "127.0.0.1", PORT: `${port}`, ...env } });
  const answers = () =>
    fetch(`http://127.0.0.1:${port}`).then(async (page) => await page.text() && page.ok, () => false);
  await until("the server answers", async () => await answers() === true, STEP_MS).catch(async (error) => {
    await child.kill();
    throw new Error(`${error.message}\n${child.output}`);
  });
  return child;
}

let browser: TestBrowser, clone: Folder;
beforeAll(async () => {
  [browser, clone] = [await openBrowser(), await folderWithPackage()];
}, TIMEOUT_MS);
afterAll(async () => {
  await browser[Symbol.asyncDispose]();
  await clone[Symbol.asyncDispose]();
}, TIMEOUT_MS);

describe.each(EXAMPLES.map((each) => [each.name, each] as const))("%s", (name, example) => {
  let cwd: string;
  const edit = (file: string, text: string): void =>
    writeFileSync(join(cwd, file), readFileSync(join(cwd, file), "utf8").replace(text, `${text} Edited `));
  beforeAll(async () => {
    const files = execFileSync("git", ["ls-files", `examples/${name}`], { cwd: ROOT, encoding: "utf8" });
    for (const file of files.trim().split("\n")) clone.write(file, textOf(file));
    cwd = join(clone.path, "examples", name);
    await npm(cwd, "install", "--no-audit", "--no-fund");
  }, TIMEOUT_MS);

  test("in development, pages show each message once through a hot reload and a restart", async () => {
    const port = await freePort();
    const start = () => started(cwd, port, ["run", "dev", "--", "--host", "127.0.0.1", "--port", `${port}`]);
    await using servers = new AsyncDisposableStack();
    const server = servers.use(await start());
    await using visitors = new Visitors(example, `http://127.0.0.1:${port}`);
    for (const user of ["ann", "bob"]) await visitors.add(user);
    await visitors.send();

    const [, token] = await server.waitFor(/its token is (\S+)/);
    const headers = { authorization: `Bearer ${token}` }, operators = `http://127.0.0.1:${port}/flotilla`;
    expect(await (await fetch(`${operators}/console`)).text()).toContain("<title>Flotilla</title>");
    expect(await (await fetch(`${operators}/api/overview`, { headers })).json()).toMatchObject({
      right: "all",
    });

    const database = readdirSync(join(cwd, ".data")).find((file) => file.endsWith(".db")) as string;
    for (const folder of ["", `/@fs${cwd}`, `/_nuxt/@fs${cwd}`]) {
      const response = await fetch(`http://127.0.0.1:${port}${folder}/.data/${database}`);
      expect([database, (await response.text()).startsWith("SQLite")]).toEqual([expect.any(String), false]);
    }

    await visitors.mark();
    edit(example.component, "<h1>");
    for (const { page } of visitors.pages) await page.waitForSelector("h1:has-text('Edited')");
    await visitors.send();
    await visitors.expectNoReload();
    expect(visitors.pages.flatMap(({ complaints }) => complaints)).toEqual([]);

    // Each framework reloads its pages when its development server is back.
    const reloads = Promise.all(visitors.pages.map(({ page }) => page.waitForEvent("load")));
    if (example.config !== undefined) edit(...example.config);
    else await server.kill().then(async () => servers.use(await start()));
    await reloads;
    for (const { page } of visitors.pages) await page.waitForSelector("[data-status=connected]");
    await visitors.settled();
    await visitors.send();
    expect(server.output).not.toContain("flotilla: ");
  }, TIMEOUT_MS);

  test(
    "built, on two replicas, pages stay connected and show each message once through a SIGTERM",
    async () => {
      await npm(cwd, "run", "build");
      await using redis = await startRedis(undefined, ["--appendonly", "yes", "--dir", cwd]);
      const [port, first, second] = [await freePort(), await freePort(), await freePort()];
      const url = `http://127.0.0.1:${port}`;
      const env = {
        REDIS_URL: redis.url,
        CLUSTER_SECRET: "a secret that is long enough for a test",
        PUBLIC_URL: `ws://127.0.0.1:${port}`,
        ORIGIN: url,
      };
      await using leaving = await started(cwd, first, ["start"], env);
      await using _balancer = await startNginx(port, {
        http:
          `upstream app { server 127.0.0.1:${first} max_fails=0; server 127.0.0.1:${second} max_fails=0; }`,
        server:
          "location / { proxy_pass http://app; proxy_http_version 1.1; proxy_set_header Host $http_host; " +
          "proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection $http_connection; }",
      });
      await using visitors = new Visitors(example, url);
      // So far there is one replica, so this page is on the one that will stop.
      const moving = await visitors.add("ann");
      await visitors.send();
      await using staying = await started(cwd, second, ["start"], env);
      const late = await visitors.add("bob");
      await visitors.settled();
      expect((await (await late.request.get(url)).text()).includes("message 1.")).toBe(example.renders);
      await visitors.send();

      await visitors.mark();
      await moving.evaluate(`{
      const status = document.querySelector("[data-status]");
      globalThis.statuses = [];
      new MutationObserver(() => statuses.push(status.dataset.status)).observe(status, { attributes: true });
    }`);
      let hasEnded = false;
      const ending = leaving.ended(STEP_MS).finally(() => hasEnded = true);
      leaving.signal("SIGTERM");
      while (!hasEnded) await visitors.send();
      for (const _ of visitors.pages) await visitors.send();
      expect([(await ending).code, await moving.evaluate("statuses")]).toEqual([0, []]);
      await visitors.expectNoReload();
      expect(visitors.pages.flatMap(({ complaints }) => complaints)).toEqual([]);
      expect(leaving.output + staying.output).not.toContain("flotilla: ");

      if (example.hasSignIn) {
        expect((await late.locator("li b").allTextContents()).slice(0, 2)).toEqual(["ann", "bob"]);
      }
      if (name !== "svelte_dashboard") {
        return;
      }
      const power = () => moving.locator("output").first().textContent(), before = await power();
      await until("the new leader publishes", async () => await power() !== before, STEP_MS);
    },
    TIMEOUT_MS,
  );
});
