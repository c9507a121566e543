/** `examples/chat.ts` in real browsers, with a server on each runtime. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import type { Page } from "playwright-core";
import { WebSocket } from "ws";
import { emptyFolder, removeFolders } from "../../raft/storage/folders.ts";
import { type BrowserPage, openBrowser, type TestBrowser, withoutBrowser } from "../../support/browser.ts";
import { type Child, startChild } from "../../support/child.ts";
import { openConsole } from "../../support/example_console.ts";
import { freePort } from "../../support/free_port.ts";
import { commandFor, ROOT, RUNTIMES } from "../../support/runtimes.ts";
import { until } from "../../support/until.ts";
import { NOTICE, shows, signInAt, write } from "./chat_page.ts";

const PATIENCE_MS = 60_000;

afterAll(removeFolders);

describe.skipIf(withoutBrowser)("the chat in examples/chat.ts", () => {
  let browser: TestBrowser;
  const servers: Child[] = [];
  const urls: string[] = [];
  let ann: BrowserPage;
  let bob: BrowserPage;
  let carl: BrowserPage;

  beforeAll(async () => {
    const ports = [await freePort(), await freePort(), await freePort()];
    const env = { PORTS: ports.join(" "), DATA_DIR: emptyFolder() };
    for (const [index, runtime] of RUNTIMES.entries()) {
      const command = commandFor(runtime, `${ROOT}/examples/chat.ts`, [`${ports[index]}`]);
      servers.push(startChild(...command, { env }));
    }
    browser = await openBrowser();
    for (const server of servers) urls.push((await server.waitFor(/Open (\S+)/))[1] as string);
    ann = await signIn("ann", urls[0]);
    [bob, carl] = await Promise.all([signIn("bob", urls[2]), signIn("carl", urls[0])]);
  }, PATIENCE_MS);
  afterAll(async () => {
    await browser[Symbol.asyncDispose]();
    for (const server of servers) await server.kill();
  });

  const signIn = (name: string, url = ""): Promise<BrowserPage> => signInAt(browser, name, url);

  const choose = ({ page }: BrowserPage, name: string): Promise<void> =>
    page.getByRole("button", { name, exact: true }).click();

  /** Opens a WebSocket from the page, waits until the server closes it, and returns the close code. */
  const closeCode = (page: Page): Promise<number> =>
    page.evaluate<number>(
      "new Promise((resolve) => new WebSocket(`ws://${location.host}/ws`).onclose = (event) => resolve(event.code))",
    );

  test("a page shows who joins, who is typing, and what the users of other servers write", async () => {
    await shows(ann, "bob has joined");
    await bob.page.locator("#write input").pressSequentially("a");
    await shows(ann, "bob is typing …");
    await write(bob, "<img src=x onerror=alert(1)>");
    await shows(ann, "<img src=x onerror=alert(1)>");
    await write(ann, "hello, bob");
    await shows(bob, "hello, bob");
  }, PATIENCE_MS);

  test("a private message appears only on the pages of its sender and its receiver", async () => {
    await choose(bob, "ann");
    await write(bob, "only for ann");
    await shows(ann, "only for ann");
    await shows(bob, "only for ann");
    await choose(bob, "everybody");
    await write(bob, "for everybody");
    await shows(carl, "for everybody");
    expect(await carl.page.getByText("only for ann").count()).toBe(0);
  }, PATIENCE_MS);

  test(
    "the server refuses a private message that is JSON, or that is addressed to its sender",
    async () => {
      const replies = await bob.page.evaluate(`import("/client.js").then(async ({ connect }) => {
      const client = await connect("ws://" + location.host + "/ws");
      const messages = [JSON.stringify({ to: "ann", text: "hi" }), "bob me"];
      return Promise.all(messages.map((each) => client.request(each)))
        .finally(() => client.close());
    })`);
      expect(replies).toEqual(["refused", "refused"]);
    },
    PATIENCE_MS,
  );

  test("a user cannot publish a message that is long enough to freeze the pages of others", async () => {
    // Publishes in an empty room, because a page that received this text would freeze for over 40 seconds.
    const outcome = await bob.page.evaluate(`import("/client.js").then(async ({ connect }) => {
      const client = await connect("ws://" + location.host + "/ws");
      return client.channel("room:cellar").publish("a\u05d0".repeat(330_000))
        .then(() => "sent", ({ code }) => code).finally(() => client.close());
    })`);
    expect(outcome).toBe("too-large");
  }, PATIENCE_MS);

  test("a user who chooses the current room again does not leave it", async () => {
    await choose(bob, "lobby");
    await write(bob, "I am staying");
    await shows(ann, "I am staying");
    expect(await ann.page.getByText("bob has left").count()).toBe(0);
  }, PATIENCE_MS);

  test("users see who leaves their room, and get no messages from other rooms", async () => {
    await choose(carl, "kitchen");
    await shows(ann, "carl has left");
    await ann.page.getByRole("button", { name: "carl" }).waitFor({ state: "detached" });
    expect(await ann.page.locator("#people button").allTextContents()).toEqual(["everybody", "bob"]);
    await write(carl, "is there any tea?");
    await shows(carl, "is there any tea?");
    await choose(carl, "lobby");
    await write(carl, "no tea");
    await shows(ann, "no tea");
    await ann.page.getByRole("button", { name: "carl" }).waitFor();
    expect(await ann.page.getByText("is there any tea?").count()).toBe(0);
    expect([ann, bob, carl].flatMap(({ complaints }) => complaints)).toEqual([]);
  }, PATIENCE_MS);

  test("a user sees the earlier messages of a room, and after a return only the new ones", async () => {
    await using uma = await signIn("uma", urls[1]);
    await shows(uma, "no tea");
    await choose(uma, "kitchen");
    await shows(uma, "is there any tea?");
    await write(carl, "where is uma?");
    await shows(ann, "where is uma?");
    await choose(uma, "lobby");
    await shows(uma, "where is uma?");
    for (const text of ["no tea", "hello, bob"]) expect(await uma.page.getByText(text).count()).toBe(1);
    expect(await uma.page.getByText(NOTICE).count()).toBe(0);
  }, PATIENCE_MS);

  test("a page on a slow network does not show late messages of the room that it has left", async () => {
    // Holds back what the page sends, so that its server learns of the change late.
    await bob.page.evaluate(`{
      const { send } = WebSocket.prototype, held = [];
      WebSocket.prototype.send = function (data) { held.push(() => send.call(this, data)); };
      globalThis.release = () => { WebSocket.prototype.send = send; for (const each of held) each(); };
    }`);
    await choose(bob, "garden");
    await write(ann, "only for the lobby");
    await shows(carl, "only for the lobby");
    await bob.page.evaluate("release()");
    await write(bob, "nice flowers");
    await shows(bob, "nice flowers");
    expect(await bob.page.getByText("only for the lobby").count()).toBe(0);
    await choose(bob, "lobby");
    await bob.page.getByRole("button", { name: "ann" }).waitFor();
  }, PATIENCE_MS);

  test(
    "a page on a slow network does not show the late member list of the room that it has left",
    async () => {
      await choose(bob, "garden");
      await write(bob, "back in a moment");
      await shows(bob, "back in a moment");
      // Bob enters the lobby, and moves on as soon as the page has asked for its members. The page's later
      // requests are held back, so the member list of the kitchen does not arrive.
      await bob.page.evaluate(`{
      const { send } = WebSocket.prototype, held = [];
      const choose = (name) => [...document.querySelectorAll("#rooms button")].find((each) => each.textContent === name).click();
      globalThis.release = () => { WebSocket.prototype.send = send; for (const each of held) each(); };
      choose("lobby");
      new Promise((resolve) => WebSocket.prototype.send = function (data) {
        send.call(this, data);
        if (!new TextDecoder().decode(data).endsWith("room:lobby")) return;
        WebSocket.prototype.send = function (data) { held.push(() => send.call(this, data)); };
        queueMicrotask(() => choose("kitchen"));
        this.addEventListener("message", ({ data }) => new TextDecoder().decode(data).includes('"ann"') && resolve());
      });
    }`);
      // This message arrives after the member list.
      await choose(ann, "bob");
      await write(ann, "where are you?");
      await shows(bob, "where are you?");
      await bob.page.evaluate("new Promise(requestAnimationFrame)");
      const people = await bob.page.locator("#people button").allTextContents();
      await bob.page.evaluate("release()");
      await choose(ann, "everybody");
      await choose(bob, "lobby");
      await bob.page.getByRole("button", { name: "ann" }).waitFor();
      expect(people).toEqual(["everybody"]);
    },
    PATIENCE_MS,
  );

  test(
    "a visitor cannot impersonate a user by entering the same name or forging a cookie",
    async () => {
      const { page } = await browser.open(urls[1] as string);
      await page.getByPlaceholder("Your name").fill("ann");
      await page.keyboard.press("Enter");
      await page.getByText("ann is already here").waitFor();
      await page.context().addCookies([{
        name: "user",
        value: `ann.${"00".repeat(32)}`,
        url: urls[1] as string,
      }]);
      expect(await closeCode(page)).toBe(4001);
      await page.context().close();
    },
    PATIENCE_MS,
  );

  test(
    "a page shows a message that was written offline, even if its user has changed rooms since",
    async () => {
      const gus = await signIn("gus", urls[1]);
      await gus.page.evaluate(`{
      const { send } = WebSocket.prototype;
      const input = document.querySelector("#write input");
      const choose = (name) => [...document.querySelectorAll("#rooms button")].find((each) => each.textContent === name).click();
      const write = (text) => { input.value = text; input.form.requestSubmit(); };
      WebSocket.prototype.send = function () {
        WebSocket.prototype.send = send;
        this.addEventListener("close", () => {
          write("off to the garden");
          choose("garden");
          write("here I am");
        });
        this.close(4000);
      };
      input.oninput();
    }`);
      await shows(ann, "off to the garden");
      await shows(gus, "here I am");
      await shows(gus, "Sent to the lobby: off to the garden");
      await gus.page.context().close();
    },
    PATIENCE_MS,
  );

  test("after a second tab signs in as another user, the first tab does not send as that user", async () => {
    await using ida = await signIn("ida", urls[1]);
    // All tabs share the cookie, so this request has the same effect as the sign-in form of another tab.
    await ida.page.evaluate(`fetch("/sign-in/joe", { method: "POST" }).then(() => {
      const { send } = WebSocket.prototype;
      const input = document.querySelector("#write input");
      WebSocket.prototype.send = function () {
        WebSocket.prototype.send = send;
        this.addEventListener("close", () => { input.value = "I am ida"; input.form.requestSubmit(); });
        this.close(4000);
      };
      input.oninput();
    })`);
    await shows(ann, "joe has joined");
    await write(ida, "who am I?");
    await shows(ann, "who am I?");
    expect(await ann.page.getByText("I am ida").count()).toBe(0);
    expect(await ida.page.locator("footer").textContent()).toContain("joe at");
  }, PATIENCE_MS);

  test("a page keeps only the last 500 lines of a burst of messages", async () => {
    const hal = await signIn("hal", urls[1]);
    await choose(hal, "kitchen");
    await write(hal, "quiet here");
    await shows(hal, "quiet here");
    await bob.page.evaluate(`import("/client.js").then(async ({ connect }) => {
      const client = await connect("ws://" + location.host + "/ws");
      const room = client.channel("room:kitchen");
      const patient = { timeoutMs: ${PATIENCE_MS} }; // the server throttles this client
      await Promise.all(Array.from({ length: 600 }, () => room.publish("x", patient)));
      await room.publish("that is all", patient).finally(() => client.close());
    })`);
    await shows(hal, "that is all");
    expect(await hal.page.locator("ol > li").count()).toBe(500);
    await hal.page.context().close();
  }, PATIENCE_MS);

  test("a page redraws its member list at most once per frame when many users join at once", async () => {
    await using kim = await signIn("kim", urls[1]);
    await choose(kim, "garden");
    await write(kim, "nobody here");
    await shows(kim, "nobody here");
    const cookies = await Promise.all(Array.from({ length: 100 }, async (_, index) => {
      const { headers } = await fetch(`${urls[1]}/sign-in/guest${index}`, { method: "POST" });
      return headers.get("set-cookie") ?? "";
    }));
    // Each redraw also replaces the text of the footer.
    await kim.page.evaluate(`{
      globalThis.draws = [0];
      const nextFrame = () => { draws.unshift(0); requestAnimationFrame(nextFrame); };
      nextFrame();
      new MutationObserver(({ length }) => draws[0] += length).observe(document.querySelector("footer"), { childList: true });
    }`);
    const url = `${urls[1]}/ws?channel=room:garden`;
    const guests = cookies.map((cookie) => new WebSocket(url, { headers: { cookie } }));
    await kim.page.locator("#people button", { hasText: "guest" }).nth(guests.length - 1).waitFor();
    for (const guest of guests) guest.close();
    expect(await kim.page.evaluate("Math.max(...draws)")).toBe(1);
  }, PATIENCE_MS);

  test("the server throttles a user who floods a room with long messages", async () => {
    // Counts how many long messages one client publishes while another client publishes 100 short ones.
    const flooded = await bob.page.evaluate(`import("/client.js").then(async ({ connect }) => {
      const url = "ws://" + location.host + "/ws";
      const [flooder, other] = [await connect(url), await connect(url)];
      let flooded = 0;
      const flood = async () => { for (;; flooded++) await flooder.channel("room:cellar").publish("x".repeat(4_000)); };
      flood().catch(() => {});
      for (let count = 0; count < 100; count++) await other.channel("room:cellar").publish("x");
      for (const client of [flooder, other]) client.close();
      return flooded;
    })`);
    expect(flooded).toBeLessThan(50);
  }, PATIENCE_MS);

  test("a click on a name starts a private message even if somebody joins during the click", async () => {
    await ann.page.getByRole("button", { name: "bob" }).hover();
    await ann.page.mouse.down();
    await using _abe = await signIn("abe", urls[1]);
    await ann.page.getByRole("button", { name: "abe" }).waitFor();
    await ann.page.mouse.up();
    const placeholder = await ann.page.locator("#write input").getAttribute("placeholder");
    await choose(ann, "everybody");
    expect(placeholder).toBe("Write only to bob");
  }, PATIENCE_MS);

  test("a user who goes to another page is disconnected, and returns with the back button", async () => {
    const fay = await signIn("fay", urls[1]);
    await fay.page.evaluate("globalThis.isCached = true");
    await fay.page.goto(`${urls[1]}/me`);
    const isNameFree = async (): Promise<boolean> =>
      (await fetch(`${urls[1]}/sign-in/fay`, { method: "POST" })).ok;
    await until("Fay has no connection", isNameFree);
    await fay.page.goBack({ waitUntil: "commit" });
    expect(await fay.page.evaluate("globalThis.isCached")).toBe(true);
    await fay.page.evaluate(`{
      document.querySelector("#write input").value = "back again";
      document.querySelector("#write").requestSubmit();
    }`);
    await shows(bob, "back again");
    await fay.page.context().close();
  }, PATIENCE_MS);

  test(
    "a user whose server is killed stays in the room, and a private message waits for a user who is away",
    async () => {
      await choose(bob, "carl");
      // The server hangs first, so that Carl's page cannot reconnect before it is closed.
      servers[0]?.signal("SIGSTOP");
      const context = carl.page.context();
      await carl.page.close();
      await write(bob, "are you there?");
      await servers[0]?.kill();
      await choose(bob, "everybody");
      await write(bob, "anybody?");
      await write(ann, "still here");
      await shows(bob, "still here");
      await shows(ann, "anybody?");
      // Carl was connected to the killed server, too. His page is closed, so he does not reconnect, and the
      // others see that he leaves.
      await bob.page.getByText("carl has left").nth(1).waitFor();
      await write(bob, "welcome back");
      await shows(ann, "welcome back");
      expect(await bob.page.getByText("ann has left").count()).toBe(0);
      const page = await context.newPage();
      await page.goto(urls[1] as string);
      await page.getByText("welcome back").waitFor();
      await page.getByText("are you there?").waitFor();
      expect(await page.locator("ol > li").last().textContent()).toContain("bob to youare you there?");
      await context.close();
    },
    PATIENCE_MS,
  );

  test(
    "the printed token opens the console, where erasing a user also removes her private messages",
    async () => {
      const [pia, lou] = [await signIn("pia", urls[1]), await signIn("lou", urls[1])];
      await choose(pia, "lou");
      await write(pia, "a secret");
      await shows(lou, "a secret");
      await using operator = await openConsole(browser, servers[1].output, "users/pia");
      await operator.page.getByRole("button", { name: "Erase this user" }).click();
      await operator.page.getByRole("dialog").getByRole("button", { name: "Erase this user" }).click();
      await operator.page.getByText("Erased 2 messages.").waitFor();
      for (const { page } of [pia, lou]) await page.context().close();
    },
    PATIENCE_MS,
  );

  test("a server allows connections from its own origin even if its port is not in PORTS", async () => {
    const env = { PORTS: new URL(urls[1] as string).port, DATA_DIR: emptyFolder() };
    const command = commandFor("bun", `${ROOT}/examples/chat.ts`, [`${await freePort()}`]);
    const server = startChild(...command, { env });
    servers.push(server);
    const { page } = await browser.open((await server.waitFor(/Open (\S+)/))[1] as string);
    // The page has not signed in, so it gets 4001. A refused origin would cause 1006.
    expect(await closeCode(page)).toBe(4001);
    await page.context().close();
  }, PATIENCE_MS);

  test("a server finds the others while the first server is down, and also works as localhost", async () => {
    const port = await freePort();
    const env = {
      PORTS: `${await freePort()} ${new URL(urls[1] as string).port} ${port}`,
      DATA_DIR: emptyFolder(),
    };
    const server = startChild(...commandFor("bun", `${ROOT}/examples/chat.ts`, [`${port}`]), { env });
    servers.push(server);
    await server.waitFor(/Open/);
    const eve = await signIn("eve", `http://localhost:${port}`);
    await write(eve, "hello from a new server");
    await shows(bob, "hello from a new server");
    await eve.page.context().close();
  }, PATIENCE_MS);

  test("the sign-in form shows an error if its server has crashed", async () => {
    const env = { PORTS: `${await freePort()}`, DATA_DIR: emptyFolder() };
    const server = startChild(...commandFor("bun", `${ROOT}/examples/chat.ts`, []), { env });
    servers.push(server);
    await using max = await browser.open((await server.waitFor(/Open (\S+)/))[1] as string);
    await max.page.getByPlaceholder("Your name").fill("max");
    await server.kill();
    await max.page.keyboard.press("Enter");
    await shows(max, "This server is not available.");
  }, PATIENCE_MS);

  test("a page shows an error if it cannot connect to any server when it loads", async () => {
    await using ned = await browser.open(urls[1] as string);
    const json = { me: "ned", urls: [`ws://127.0.0.1:${await freePort()}/ws`] };
    await ned.page.route("**/me", (route) => route.fulfill({ json }));
    await ned.page.reload();
    await ned.page.getByText("Reload to try again").waitFor();
  }, PATIENCE_MS);

  test("a page shows an error if its server dies while the page loads", async () => {
    await using visitor = await browser.open(urls[1] as string);
    await visitor.page.route("**/me", (route) => route.abort());
    await visitor.page.reload();
    await visitor.page.getByText("Reload to try again").waitFor();
  }, PATIENCE_MS);

  test("a sign-in during shutdown does not crash the server", async () => {
    const server = servers[2] as Child;
    const isAnswered = (): Promise<boolean> =>
      fetch(`${urls[2]}/sign-in/dora`, { method: "POST" }).then(() => true, () => false);
    const signingIn = Array.from({ length: 4 }, async () => {
      while (await isAnswered()) continue;
    });
    server.signal("SIGTERM");
    await Promise.all(signingIn);
    const { code, output } = await server.ended();
    expect(output).not.toContain("not-running");
    expect(code).toBe(0);
  }, PATIENCE_MS);
});
