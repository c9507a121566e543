/** `examples/game` in Chromium. */
import { describe, expect, test } from "bun:test";
import { openBrowser, withoutBrowser } from "../../support/browser.ts";
import { runChild, startChild } from "../../support/child.ts";
import { freePort } from "../../support/free_port.ts";
import { commandFor, programOf, ROOT } from "../../support/runtimes.ts";

const PATIENCE_MS = 60_000;

test("the unit tests of examples/game pass", async () => {
  const { code, output } = await runChild(programOf("bun"), ["test", "./examples/game/actors.test.ts"], {
    cwd: ROOT,
  });
  expect(code === 0 || output).toBe(true);
}, PATIENCE_MS);

const API_TOKEN = "a-token-for-the-operator-of-the-game";

const sees = ({ page }, text) => page.getByRole("status").getByText(text).waitFor({ timeout: PATIENCE_MS });
const move = ({ page }, column) => page.getByRole("button", { name: `Column ${column}` }).click();
const host = ({ page }) =>
  page.getByRole("list", { name: "Nodes" }).getByRole("listitem").filter({ hasText: "host" });

async function enter({ page }, label, text) {
  await page.getByLabel(label).fill(text);
  await page.keyboard.press("Enter");
}

/** Starts the example, and opens its page twice. */
async function startGame() {
  await using stack = new AsyncDisposableStack();
  const example = stack.use(startChild(
    ...commandFor("node", `${ROOT}/examples/game/start.ts`, [`${await freePort()}`]),
    // Without CI, Vite exits at the end of its standard input.
    { env: { CI: "true", API_TOKEN } },
  ));
  // Lets the example delete its folder.
  stack.defer(() => (example.signal("SIGTERM"), example.ended()));
  const browser = stack.use(await openBrowser());
  const [, url] = await example.waitFor(/Open ([^,]+)/, PATIENCE_MS);
  const [ann, bob] = await Promise.all([browser.open(url), browser.open(url)]);
  const ports = (await (await fetch(`${url}/platform`)).json()).map(([port]) => port);
  return Object.assign(stack.move(), { url, ports, ann, bob });
}

/** Runs in the page. `table` has the socket of the game and its node's port, and can lose what it sends or gets. */
function tapSockets() {
  globalThis.WebSocket = class extends WebSocket {
    loses = undefined;
    constructor(url, protocols) {
      super(url, protocols);
      if (!String(url).includes("/parties/game/")) return;
      this.addEventListener("message", (event) => {
        const text = typeof event.data === "string" ? event.data : new TextDecoder().decode(event.data);
        const port = /"nodeId":"node-(\d+)"/.exec(text)?.[1];
        if (port !== undefined) globalThis.table = Object.assign(this, { port: Number(port) });
        if (this.loses === "replies") event.stopImmediatePropagation();
      });
    }
    send(data) {
      if (this.loses !== "calls") super.send(data);
    }
  };
}

describe.skipIf(withoutBrowser)("examples/game", () => {
  test(
    "the board and the timer of a turn and the coach's answer outlast the host, and names stay text",
    async () => {
      await using game = await startGame();
      const { ann, bob } = game;
      await enter(ann, "Your name", "  ");
      await ann.page.getByText("A name has 1 to 24 characters").waitFor();
      await enter(ann, "Your name", "<b>Ann</b>");
      await enter(ann, "A new table", "<i>Hafen/1");
      await sees(ann, "Waiting for an opponent");
      expect(await ann.page.getByRole("button", { name: "Column 1" }).isDisabled()).toBe(true);
      await enter(bob, "Your name", "Bob");
      await bob.page.getByRole("link", { name: "<i>Hafen/1" }).click();
      await sees(bob, "<b>Ann</b>’s turn");
      await ann.page.getByRole("button", { name: "Ask the coach" }).click();
      for (const column of [1, 2, 3]) {
        await move(ann, column);
        if (column < 3) await move(bob, column);
      }
      await sees(bob, "Your turn");
      expect([ann.complaints, bob.complaints]).toEqual([[], []]);

      const first = await host(bob).locator("b").textContent();
      await host(bob).getByRole("button").click();
      // Bob lets his turn run out, which only the alarm on the next host can notice.
      await sees(ann, "Your turn");
      expect(await host(ann).locator("b").textContent()).not.toBe(first);
      await move(ann, 4);
      await Promise.all([sees(ann, "You win!"), sees(bob, "<b>Ann</b> wins!")]);
      expect(await bob.page.locator(".disc").count()).toBe(6);
      const answer = ann.page.getByRole("complementary").getByText("holes for later.");
      expect((await answer.textContent({ timeout: PATIENCE_MS })).trim().split(" ").length).toBe(88);
    },
    170_000,
  );

  test.each([["before", "calls"], ["after", "replies"]])(
    "a move counts once if the player's own node dies %s it has passed the move on",
    async (_, loses) => {
      await using game = await startGame();
      const { ann, bob, url, ports } = game;
      await ann.page.addInitScript(tapSockets);
      await ann.page.goto(`${url}/?name=Ann&table=harbour`);
      await sees(ann, "Waiting for an opponent");
      await bob.page.goto(`${url}/?name=Bob&table=harbour`);
      await sees(ann, "Your turn");
      const port = await ann.page.evaluate((loses) => Object.assign(globalThis.table, { loses }).port, loses);
      await move(ann, 1);
      await (loses === "calls" ? sees(ann, "Sending your move") : sees(bob, "Your turn"));
      await fetch(`${url}/platform/${ports.indexOf(port) + 1}`, { method: "PATCH" });

      await Promise.all([sees(ann, "Bob’s turn"), sees(bob, "Your turn")]);
      // A second effect would be refused, because it is no longer her turn.
      expect(await ann.page.locator("#note").textContent()).toBe("");
      expect([await ann.page.locator(".disc").count(), await bob.page.locator(".disc").count()]).toEqual([
        1,
        1,
      ]);
    },
    170_000,
  );

  test("an erased table leaves the lobby, to which its players find back", async () => {
    await using game = await startGame();
    const { ann, bob, ports } = game;
    const emptyLobby = ({ page }) =>
      page.getByText("Nobody is playing yet.").waitFor({ timeout: PATIENCE_MS });
    await enter(ann, "Your name", "Ann");
    await emptyLobby(ann);
    await enter(ann, "A new table", "..");
    await ann.page.getByText("not only dots").waitFor();
    await enter(ann, "A new table", "harbour");
    await enter(bob, "Your name", "Bob");
    await bob.page.getByRole("link", { name: "harbour" }).waitFor();

    const { ok } = await fetch(`http://127.0.0.1:${ports[0]}/api/actors/game%2Fharbour`, {
      method: "DELETE",
      headers: { authorization: `Bearer ${API_TOKEN}` },
    });
    expect(ok).toBe(true);
    await emptyLobby(bob);
    await ann.page.getByText("This table was closed").waitFor();
    await ann.page.getByRole("link", { name: "Back to the lobby" }).click();
    await emptyLobby(ann);
    expect([ann.complaints, bob.complaints]).toEqual([[], []]);
  }, 170_000);
});
