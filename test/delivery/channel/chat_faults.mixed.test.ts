/** `examples/chat.ts` in real browsers, while its servers stop and are killed. */
import { afterAll, afterEach, beforeAll, describe, expect, test } from "bun:test";
import { emptyFolder, removeFolders } from "../../raft/storage/folders.ts";
import { type BrowserPage, openBrowser, type TestBrowser, withoutBrowser } from "../../support/browser.ts";
import { type Child, startChild } from "../../support/child.ts";
import { freePort } from "../../support/free_port.ts";
import { commandFor, ROOT } from "../../support/runtimes.ts";
import { NOTICE, shows, signInAt, write } from "./chat_page.ts";

const PATIENCE_MS = 90_000;

afterAll(removeFolders);

describe.skipIf(withoutBrowser)("the servers of examples/chat.ts", () => {
  let browser: TestBrowser;
  const servers: Child[] = [];

  beforeAll(async () => void (browser = await openBrowser()), PATIENCE_MS);
  afterEach(async () => void await Promise.all(servers.splice(0).map((server) => server.kill())));
  afterAll(() => browser[Symbol.asyncDispose]());

  const signIn = (name: string, url: string): Promise<BrowserPage> => signInAt(browser, name, url);

  /** Starts a server on Bun, and waits until it has joined the others. */
  async function startServer(port: number, ports: readonly number[]): Promise<Child> {
    const env = { PORTS: ports.join(" "), DATA_DIR: emptyFolder() };
    const server = startChild(...commandFor("bun", `${ROOT}/examples/chat.ts`, [`${port}`]), { env });
    servers.push(server);
    await server.waitFor(/Open/);
    return server;
  }

  /** Returns what users have written on this page, without the notices. */
  const messagesOf = ({ page }: BrowserPage): Promise<string[]> =>
    page.locator("ol > li:not(.notice) span").allTextContents();

  test.each(["the leader", "a follower"])(
    "pages show every message once and in order when %s of three servers is killed while users write",
    async (role) => {
      const ports = [await freePort(), await freePort(), await freePort()];
      const three: Child[] = [];
      for (const port of ports) three.push(await startServer(port, ports));
      const pages: BrowserPage[] = [];
      for (const [index, port] of ports.entries()) {
        pages.push(await signIn(`user${index}`, `http://127.0.0.1:${port}`));
      }
      await write(pages[0] as BrowserPage, "ready");
      for (const page of pages) await shows(page, "ready");
      // Each user goes on writing without waiting for confirmations.
      const count = 60;
      for (const [index, { page }] of pages.entries()) {
        await page.evaluate(`{
          const input = document.querySelector("#write input");
          let number = 0;
          const timer = setInterval(() => {
            input.value = "user${index} says " + number;
            input.form.requestSubmit();
            if (++number === ${count}) clearInterval(timer);
          }, 50);
        }`);
      }
      await shows(pages[0] as BrowserPage, "user2 says 10");
      const leaderId = three[0]?.output.match(/(?<=The leader is )\S+/g)?.at(-1);
      const victim = ports.findIndex((port) => (`server-${port}` === leaderId) === (role === "the leader"));
      const home = pages[victim] as BrowserPage;
      await three[victim]?.kill();
      expect((await messagesOf(home)).length).toBeLessThan(3 * count);
      for (const page of pages) {
        for (const index of pages.keys()) await shows(page, `user${index} says ${count - 1}`);
      }

      const messages = await messagesOf(home);
      for (const index of pages.keys()) {
        expect(messages.filter((text) => text.startsWith(`user${index}`)))
          .toEqual(Array.from({ length: count }, (_, number) => `user${index} says ${number}`));
      }
      for (const page of pages) {
        expect(await messagesOf(page)).toEqual(messages);
        expect(await page.page.getByText(/may be missing|Not confirmed|has left/).allTextContents()).toEqual(
          [],
        );
      }

      await startServer(ports[victim] as number, ports);
      await home.page.reload();
      await shows(home, messages.at(-1) as string);
      expect(await messagesOf(home)).toEqual(messages.slice(-50));
      expect(await home.page.getByText(NOTICE).count()).toBe(0);
      for (const { page } of pages) await page.context().close();
    },
    PATIENCE_MS,
  );

  test(
    "one of two servers goes on with all messages when the other shuts down, and when it is killed",
    async () => {
      const ports: [number, number] = [await freePort(), await freePort()];
      const first = await startServer(ports[0], ports);
      await using lea = await signIn("lea", `http://127.0.0.1:${ports[0]}`);
      await write(lea, "one server");
      await shows(lea, "one server");
      const second = await startServer(ports[1], ports);
      first.signal("SIGTERM");
      await first.ended();
      await write(lea, "after the shutdown");
      await shows(lea, "after the shutdown");
      expect(await lea.page.getByText(NOTICE).count()).toBe(0);

      await startServer(ports[0], ports);
      await using leo = await signIn("leo", `http://127.0.0.1:${ports[0]}`);
      await shows(leo, "after the shutdown");
      await second.kill();
      await write(lea, "after the crash");
      for (const page of [lea, leo]) {
        await shows(page, "after the crash");
        await page.page.getByText(NOTICE).first().waitFor();
        expect(await messagesOf(page)).toEqual(["one server", "after the shutdown", "after the crash"]);
      }
    },
    PATIENCE_MS,
  );

  test("a page says that messages may be missing when its only server has lost its data", async () => {
    const port = await freePort();
    const server = await startServer(port, [port]);
    await using liv = await signIn("liv", `http://127.0.0.1:${port}`);
    await write(liv, "before the restart");
    await shows(liv, "before the restart");
    await server.kill();
    await startServer(port, [port]);
    await shows(liv, NOTICE);
    await write(liv, "after the restart");
    await shows(liv, "after the restart");
  }, PATIENCE_MS);
});
