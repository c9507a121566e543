/** `examples/react_chat` in Chromium, on three nodes that are restarted and killed. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { spawn } from "node:child_process";
import process from "node:process";
import { MOCK_ANSWER } from "../../../examples/react_chat/model.ts";
import { connect } from "../../../src/client/mod.ts";
import { typed } from "../../../src/addons/events/mod.ts";
import { openBrowser, withoutBrowser } from "../../support/browser.ts";
import { codeOf } from "../../support/code_of.ts";
import { openConsole } from "../../support/example_console.ts";
import { freePort } from "../../support/free_port.ts";
import { programOf, ROOT } from "../../support/runtimes.ts";
import { until } from "../../support/until.ts";

const PATIENCE_MS = 120_000;

describe.skipIf(withoutBrowser)("examples/react_chat", () => {
  let browser, example, url, ann, bob, output = "", written = 0;

  async function signIn(url, name) {
    const { page, complaints } = await browser.open(url);
    await page.getByLabel("Your name").fill(name);
    await page.keyboard.press("Enter");
    const room = page.getByRole("region", { name: "Room" }),
      assistant = page.getByRole("region", { name: "Assistant" });
    await room.getByRole("listitem").filter({ hasText: name }).waitFor();
    // The page has learned by the status 401 that nobody was signed in, which Chromium reports.
    complaints.splice(0, Infinity, ...complaints.filter((each) => !each.includes("401")));
    return {
      page,
      complaints,
      room,
      assistant,
      messages: () => room.locator("article p").allTextContents(),
      answers: () => assistant.locator(".answer").allTextContents(),
      idle: () => assistant.getByLabel("Ask anything").waitFor({ timeout: PATIENCE_MS }),
    };
  }

  beforeAll(async () => {
    example = spawn(programOf("node"), ["examples/react_chat/start.ts", `${await freePort()}`], {
      cwd: ROOT,
      env: { ...process.env, MODEL_URL: "" },
    });
    for (const stream of [example.stdout, example.stderr]) stream.on("data", (text) => output += text);
    browser = await openBrowser();
    await until("the example to start", () => output.includes("Open "), PATIENCE_MS);
    [url] = /(?<=Open )[^,]+/.exec(output);
    ann = await signIn(url, "Ann");
    bob = await signIn(url, "Bob");
  }, 2 * PATIENCE_MS);
  afterAll(async () => {
    example.kill();
    await browser[Symbol.asyncDispose]();
  });

  /** Resolves when some words of a new answer have come. */
  async function ask() {
    const { length } = await ann.answers();
    await ann.assistant.getByLabel("Ask anything").fill("What can you do?");
    await ann.page.keyboard.press("Enter");
    await until(
      "the first words",
      async () => (await ann.answers())[length]?.includes("slowly"),
      PATIENCE_MS,
    );
    expect((await ann.answers())[length]).not.toBe(MOCK_ANSWER);
  }

  /** Presses a key in the terminal, and lets Bob write until all nodes are back. Checks what both pages show then. */
  async function whileBobWrites(key) {
    const from = output.length;
    example.stdin.write(`${key}\n`);
    while (!output.includes("Three nodes are running.", from)) {
      if (written < 900) {
        await bob.room.getByRole("textbox").fill(`${written++}`).then(() => bob.page.keyboard.press("Enter"));
      }
      await bob.page.waitForTimeout(100);
    }
    for (const each of [ann, bob]) {
      await until(
        "the last message",
        async () => (await each.messages()).at(-1) === `${written - 1}`,
      );
      expect(await each.messages()).toEqual(Array.from({ length: written }, (_, at) => `${at}`));
      expect(await each.room.getByRole("alert").allTextContents()).toEqual([]);
      await until("both users", async () => await each.room.getByRole("listitem").count() === 2);
    }
  }

  test("the page opens with hints, the three nodes, and a mark at its own", async () => {
    const nodes = ann.page.getByRole("list", { name: "Nodes" });
    await until("three nodes", async () => await nodes.locator(".up").count() === 3, PATIENCE_MS);
    await ann.room.getByText("No messages in").waitFor();
    await ann.assistant.getByRole("button", { name: "What can you do?" }).waitFor();
    expect(await nodes.getByText("you").count()).toBe(1);
  }, PATIENCE_MS);

  test("an answer survives a reload in its middle", async () => {
    await ask();
    await ann.page.reload();
    await until("the whole answer", async () => (await ann.answers())[0] === MOCK_ANSWER, PATIENCE_MS);
    await ann.idle();
    expect([await ann.answers(), ann.complaints, bob.complaints]).toEqual([[MOCK_ANSWER], [], []]);
  }, PATIENCE_MS);

  test("the stop button ends an answer for good", async () => {
    await ask();
    await ann.assistant.getByRole("button", { name: "Stop" }).click();
    await ann.idle();
    await ann.page.reload();
    // An answer that had gone on would keep the page busy until it is complete.
    await ann.page.waitForTimeout(3_000);
    await ann.idle();
    const [, stopped, ...more] = await ann.answers();
    expect([MOCK_ANSWER.startsWith(stopped), stopped.length < MOCK_ANSWER.length, more]).toEqual([
      true,
      true,
      [],
    ]);
    expect(await ann.assistant.getByRole("alert").textContent()).toContain("The answer is incomplete.");
  }, PATIENCE_MS);

  test("a rolling restart loses no word and no message", async () => {
    await ask();
    await whileBobWrites("d");
    await ann.idle();
    expect((await ann.answers()).slice(2)).toEqual([MOCK_ANSWER]);
    expect(await ann.assistant.getByRole("alert").count()).toBe(0);
  }, 2 * PATIENCE_MS);

  test("an answer whose node is killed is shown as failed, and the room goes on", async () => {
    await ask();
    await whileBobWrites("k");
    await ann.assistant.getByText("The answer has failed.").waitFor({ timeout: PATIENCE_MS });
    const [half, ...more] = (await ann.answers()).slice(3);
    expect([MOCK_ANSWER.startsWith(half), half.length < MOCK_ANSWER.length, more]).toEqual([true, true, []]);
    await ann.assistant.getByRole("button", { name: "Try again" }).click();
    await until("the new answer", async () => (await ann.answers())[3] === MOCK_ANSWER, PATIENCE_MS);
    expect((await ann.answers()).length).toBe(4);
  }, 2 * PATIENCE_MS);

  const say = ({ room }, text) =>
    room.getByRole("textbox").fill(text).then(() => room.getByRole("textbox").press("Enter"));
  const messageOf = ({ room }, text) => room.getByRole("article").filter({ hasText: text });

  test("the others see who is typing and who is away", async () => {
    await ann.room.getByRole("button", { name: "Set away" }).click();
    await bob.room.getByText("Ann (away)").waitFor();
    await ann.room.getByRole("textbox").pressSequentially("well");
    await bob.room.getByText("Ann is typing").waitFor();
    await bob.room.getByText("Ann is typing").waitFor({ state: "detached" });
    await ann.room.getByRole("button", { name: "I am back" }).click();
    await bob.room.getByText("Ann (away)").waitFor({ state: "detached" });
    expect((await bob.room.getByRole("listitem").allTextContents()).sort()).toEqual(["Ann", "Bob"]);
  }, PATIENCE_MS);

  test("a mention is unread until it is marked, and goes with its message", async () => {
    await say(bob, "<b>Lunch</b>, @Ann?");
    await ann.page.getByText("Mentions 1").click();
    expect(await ann.page.locator("details li p").allTextContents()).toEqual(["<b>Lunch</b>, @Ann?"]);
    await ann.page.getByRole("button", { name: "Mark all as read" }).click();
    await ann.page.reload();
    await ann.page.locator("details li").waitFor({ state: "attached" });
    expect(await ann.page.locator("mark").count()).toBe(0);
    await messageOf(bob, "Lunch").getByRole("button", { name: "Delete" }).click();
    await until("the deletion", async () => await ann.page.getByText("Lunch").count() === 0, PATIENCE_MS);
  }, PATIENCE_MS);

  test("erasing a user in the console takes her mentions out of other inboxes", async () => {
    const eve = await signIn(url, "Eve");
    await say(eve, "Tea, @Ann?");
    await ann.page.locator("details li").getByText("Tea").waitFor({ state: "attached" });
    await messageOf(ann, "Tea").waitFor();
    await using operator = await openConsole(browser, output, "users/Eve");
    await operator.page.getByRole("button", { name: "Erase this user" }).click();
    await operator.page.getByRole("dialog").getByRole("button", { name: "Erase this user" }).click();
    await operator.page.getByText("Erased 2 messages.").waitFor();
    await until("both to go", async () => await ann.page.getByText("Tea, @Ann").count() === 0, PATIENCE_MS);
    await eve.page.context().close();
  }, PATIENCE_MS);

  test("the server lets nobody delete another user's message, or write past the history", async () => {
    await say(ann, "Mine");
    await messageOf(bob, "Mine").waitFor();
    const { token } = await (await bob.page.request.post(`${url}/token`)).json();
    await using client = await connect(`${url.replace("http", "ws")}/ws`, { token });
    const channel = "room:harbour", [{ offset }] = await client.channel(channel).history({ last: 1 });
    const message = { id: crypto.randomUUID(), text: "@Ann" }, room = typed(client).channel(channel);
    expect(await codeOf(typed(client).call("delete", { channel, offset }))).toBe("handler-failed");
    expect(await codeOf(room.emit("message", message, { ephemeral: true }))).toBe("unauthorized");
    expect(await codeOf(room.emit("typing", null))).toBe("unauthorized");
    expect(await client.channel(channel).history({ last: 1 })).toMatchObject([{ offset }]);
  }, PATIENCE_MS);

  test("messages that are written offline wait, and are then sent or shown as failed", async () => {
    await ann.page.context().setOffline(true);
    await ann.page.getByRole("status").getByText("offline").waitFor();
    for (const text of ["From the tunnel", "x".repeat(2_001)]) await say(ann, text);
    await until("both to wait", async () => await ann.room.getByText("sending …").count() === 2);
    await ann.page.context().setOffline(false);
    await messageOf(bob, "From the tunnel").waitFor();
    await messageOf(ann, "Too long to send").getByRole("button", { name: "Discard" }).click();
    await messageOf(ann, "xxx").waitFor({ state: "detached" });
    for (const each of [ann, bob]) {
      expect((await each.messages()).slice(-2)).toEqual(["Mine", "From the tunnel"]);
    }
  }, PATIENCE_MS);

  test("a message that the server has refused can be sent again", async () => {
    // Sends the next message to a channel in which Ann may not publish.
    await ann.page.evaluate(() => {
      const { send } = WebSocket.prototype;
      WebSocket.prototype.send = function (frame) {
        const text = String.fromCharCode(...frame);
        if (!text.includes("Once more")) return send.call(this, frame);
        WebSocket.prototype.send = send;
        this.send(Uint8Array.from(text.replace("room:", "roof:"), (each) => each.charCodeAt(0)));
      };
    });
    await say(ann, "Once more");
    await messageOf(ann, "Not sent.").getByRole("button", { name: "Retry" }).click();
    await messageOf(ann, "Once more").getByRole("button", { name: "Delete" }).waitFor();
    await messageOf(bob, "Once more").waitFor();
    for (const each of [ann, bob]) {
      expect((await each.messages()).slice(-2)).toEqual(["From the tunnel", "Once more"]);
    }
  }, PATIENCE_MS);

  test("signing in as somebody else in one tab changes the user of the other tab", async () => {
    const tab = await ann.page.context().newPage();
    await tab.goto(url);
    await tab.getByRole("button", { name: "Sign out" }).click();
    await ann.page.getByLabel("Your name").waitFor();
    await tab.getByLabel("Your name").fill("Cem");
    await tab.keyboard.press("Enter");
    await ann.page.getByRole("status").getByText("Cem").waitFor();
    await bob.room.getByRole("listitem").filter({ hasText: "Ann" }).waitFor({ state: "detached" });
    expect([await ann.answers(), await ann.room.getByRole("button", { name: "Delete" }).count()]).toEqual([
      [],
      0,
    ]);
  }, PATIENCE_MS);
});
