/** `examples/react_chat` in Chromium, on three nodes that are restarted and killed. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { spawn } from "node:child_process";
import process from "node:process";
import { MOCK_ANSWER } from "../../examples/react_chat/model.ts";
import { openBrowser, withoutBrowser } from "../support/browser.ts";
import { freePort } from "../support/free_port.ts";
import { programOf, ROOT } from "../support/runtimes.ts";
import { until } from "../support/until.ts";

const PATIENCE_MS = 120_000;

describe.skipIf(withoutBrowser)("examples/react_chat", () => {
  let browser, example, ann, bob, output = "", written = 0;

  async function signIn(url, name) {
    const { page, complaints } = await browser.open(url);
    await page.getByLabel("Your name").fill(name);
    await page.keyboard.press("Enter");
    const room = page.getByRole("region", { name: "Room" }),
      assistant = page.getByRole("region", { name: "Assistant" });
    await room.getByRole("listitem").filter({ hasText: name }).waitFor();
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
    const [url] = /(?<=Open )[^,]+/.exec(output);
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
        30_000,
      );
      expect(await each.messages()).toEqual(Array.from({ length: written }, (_, at) => `${at}`));
      expect(await each.room.getByRole("alert").allTextContents()).toEqual([]);
      await until("both users", async () => await each.room.getByRole("listitem").count() === 2, 30_000);
    }
  }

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
    expect(await ann.assistant.getByRole("alert").count()).toBe(0);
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
});
