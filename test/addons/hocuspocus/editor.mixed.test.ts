/** `examples/editor` in Chromium. */
import { describe, expect, test } from "bun:test";
import { openBrowser, withoutBrowser } from "../../support/browser.ts";
import { startChild } from "../../support/child.ts";
import { openConsole } from "../../support/example_console.ts";
import { freePort } from "../../support/free_port.ts";
import { commandFor, ROOT } from "../../support/runtimes.ts";
import { until } from "../../support/until.ts";

const PATIENCE_MS = 60_000;

describe.skipIf(withoutBrowser)("examples/editor", () => {
  test(
    "two pages share text and cursors through a crash, and what was shown as saved outlasts all nodes",
    async () => {
      await using example = startChild(
        ...commandFor("node", `${ROOT}/examples/editor/start.ts`, [`${await freePort()}`]),
        // Without CI, Vite exits at the end of its standard input.
        { env: { ENGINE: undefined, CI: "true" } },
      );
      await using browser = await openBrowser();
      const [, url] = await example.waitFor(/Open ([^,]+)/, PATIENCE_MS);
      const saved = ({ page }) =>
        page.getByRole("status").getByText("Saved").waitFor({ timeout: PATIENCE_MS });
      const nodes = ({ page }) => page.getByRole("list", { name: "Nodes" });
      const textOf = ({ page }) => page.evaluate(() => document.querySelector(".tiptap").editor.getText());
      const [ann, bob] = await Promise.all([browser.open(url), browser.open(url)]);
      await Promise.all([ann, bob].map(saved));

      await ann.page.getByLabel("Your name").fill("<b>Ann</b>");
      await ann.page.getByLabel("Document").getByText("Begin a line").click();
      await ann.page.keyboard.press("Control+End");
      await ann.page.keyboard.type(" Fair");
      await bob.page.getByLabel("Document").getByText("<b>Ann</b>").waitFor();
      await bob.page.getByRole("list", { name: "Others" }).getByText("<b>Ann</b>").waitFor();
      expect([ann.complaints, bob.complaints]).toEqual([[], []]);
      {
        await using operator = await openConsole(browser, example.output, "documents/logbook");
        await operator.page.getByRole("link", { name: "guest-" }).nth(1).waitFor();
      }

      await nodes(ann).getByRole("listitem").filter({ hasText: "your node" }).getByRole("button").click();
      await ann.page.getByRole("status").getByText("Connecting").waitFor();
      await ann.page.keyboard.type(" winds.");
      await saved(ann);
      await until("Ann's words", async () => (await textOf(bob)).endsWith("Fair winds."), PATIENCE_MS);
      const text = await textOf(ann);
      expect([text.split("Ship’s log").length - 1, await textOf(bob)]).toEqual([1, text]);

      const states = async () => (await (await fetch(`${url}/platform`)).json()).map(([, state]) => state);
      const toggle = (index) => fetch(`${url}/platform/${index + 1}`, { method: "PATCH" });
      for (const [index, state] of (await states()).entries()) if (state !== "down") await toggle(index);
      await until("all nodes to be down", async () => (await states()).every((state) => state === "down"));
      await Promise.all([ann, bob].map((each) => each[Symbol.asyncDispose]()));
      await Promise.all([0, 1, 2].map(toggle));
      const late = await browser.open(url);
      await saved(late);
      expect(await textOf(late)).toBe(text);
      // Lets the example delete its folder.
      example.signal("SIGTERM");
      await example.ended();
    },
    170_000,
  );
});
