/** `examples/tickets` in Chromium, with a real PostgreSQL. The tests build on each other. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { openBrowser, withoutBrowser } from "../../support/browser.ts";
import { runChild, startChild } from "../../support/child.ts";
import { openConsole } from "../../support/example_console.ts";
import { freePort } from "../../support/free_port.ts";
import { Postgres } from "../../support/postgres.ts";
import { withoutBrokers } from "../../support/redis.ts";
import { commandFor, ROOT } from "../../support/runtimes.ts";
import { until } from "../../support/until.ts";

const PATIENCE_MS = 90_000;
const START = `${ROOT}/examples/tickets/start.ts`;
const EVIL = '<img src=x onerror="document.title=1">';

test("examples/tickets says what it needs if it has no database", async () => {
  const { code, output } = await runChild(...commandFor("node", START), { env: { DATABASE_URL: "" } });
  expect([code, output]).toEqual([
    1,
    expect.stringMatching(/DATABASE_URL: the variable is not set\nName an/),
  ]);
}, PATIENCE_MS);

describe.skipIf(withoutBrowser || withoutBrokers)("examples/tickets", () => {
  const stack = new AsyncDisposableStack();
  let postgres, example, browser, url, ann, bob;

  async function psql(sql) {
    const { code, output } = await runChild("psql", [postgres.url, "-XAtq", "-c", sql]);
    expect([code, output]).toEqual([0, expect.any(String)]);
    return output.trim();
  }

  async function pagesShowTheTable() {
    const table = await psql("SELECT title || ' ' || status FROM tickets ORDER BY id DESC");
    const shownBy = ({ page }) =>
      page.getByRole("listitem").evaluateAll((rows) =>
        rows.map((row) => `${row.querySelector("p").textContent} ${row.querySelector("select").value}`).join(
          "\n",
        )
      );
    for (const each of [ann, bob]) await until(table, async () => await shownBy(each) === table, PATIENCE_MS);
  }

  beforeAll(async () => {
    postgres = stack.use(await Postgres.create());
    // Without CI, Vite exits at the end of its standard input.
    const env = { CI: "true", DATABASE_URL: postgres.url };
    example = stack.use(startChild(...commandFor("node", START, [`${await freePort()}`]), { env }));
    // Lets the example delete its folder.
    stack.defer(() => (example.signal("SIGTERM"), example.ended()));
    browser = stack.use(await openBrowser());
    [, url] = await example.waitFor(/Open ([^,]+).*to quit/s, PATIENCE_MS);
    [ann, bob] = await Promise.all([browser.open(url), browser.open(url)]);
    for (const { page } of [ann, bob]) await page.getByRole("status").getByText("Live").waitFor();
  }, 2 * PATIENCE_MS);
  afterAll(() => stack.disposeAsync(), PATIENCE_MS);

  test("each command that the page suggests for psql shows its result in all pages", async () => {
    const commands = await ann.page.locator("pre").allTextContents();
    for (const sql of commands) await psql(sql).then(pagesShowTheTable);
    expect([commands.length, await bob.page.getByRole("listitem").count()]).toEqual([3, 5]);
  }, PATIENCE_MS);

  test("a change in one page shows in both, and a title stays text", async () => {
    await ann.page.getByLabel("New ticket").fill(EVIL);
    await ann.page.keyboard.press("Enter");
    await bob.page.getByRole("listitem").filter({ hasText: EVIL }).getByRole("combobox").selectOption(
      "waiting",
    );
    await ann.page.locator("li.waiting").getByText(EVIL).waitFor();
    await pagesShowTheTable();
    expect([await bob.page.locator("img").count(), ann.complaints, bob.complaints]).toEqual([0, [], []]);
  }, PATIENCE_MS);

  test("the API refuses a wrong status, and a form of another site", async () => {
    const statusOf = async (method, path, origin) =>
      (await fetch(url + path, { method, body: "lost", headers: { origin } })).status;
    expect(await statusOf("PUT", "/tickets/1/status", url)).toBe(400);
    expect(await statusOf("POST", "/tickets", "http://elsewhere.test")).toBe(403);
  }, PATIENCE_MS);

  test("the printed token opens the console", async () => {
    await using operator = await openConsole(browser, example.output, "channels/tickets");
    await operator.page.getByText("Members: 2").waitFor();
  }, PATIENCE_MS);

  test("a page catches up after it was offline", async () => {
    await ann.page.context().setOffline(true);
    await ann.page.getByRole("status").getByText("Reconnecting").waitFor();
    await psql("DELETE FROM tickets WHERE id = 1");
    await ann.page.context().setOffline(false);
    await pagesShowTheTable();
  }, PATIENCE_MS);

  test("pages follow the table through a restart of PostgreSQL and a killed node", async () => {
    await postgres.stop("immediate");
    await postgres.start();
    await psql("UPDATE tickets SET status = 'open'").then(pagesShowTheTable);
    await fetch(`${url}/platform/1`, { method: "PATCH" });
    await psql("TRUNCATE tickets").then(pagesShowTheTable);
    await ann.page.getByText("There are no tickets.").waitFor();
  }, 2 * PATIENCE_MS);

  test("a long title fits a phone", async () => {
    await ann.page.setViewportSize({ width: 360, height: 740 });
    await psql("INSERT INTO tickets (title) VALUES (repeat('x', 200))").then(pagesShowTheTable);
    expect(await ann.page.evaluate(() => document.documentElement.scrollWidth)).toBe(360);
  }, PATIENCE_MS);
});
