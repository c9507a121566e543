/** The console in Chromium, on three real nodes. The tests build on each other. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { Hocuspocus } from "@hocuspocus/server";
import { Actor } from "../../../src/addons/actors/mod.ts";
import { documents } from "../../../src/addons/hocuspocus/mod.ts";
import { Site } from "../../addons/actors/site.ts";
import { Site as DocumentSite } from "../../addons/hocuspocus/site.ts";
import { openBrowser, withoutBrowser } from "../../support/browser.ts";
import { LogNodes } from "../../support/log_nodes.ts";
import { until } from "../../support/until.ts";
import { startThree, TOKEN } from "./three_nodes.ts";

const PATIENCE_MS = 90_000;
const EVIL = '<img src=x onerror="document.title=1">';

async function confirmed(page, name) {
  await page.getByRole("button", { name, exact: true }).click();
  await page.getByRole("dialog").getByRole("button", { name }).click();
}

describe.skipIf(withoutBrowser)("the console", () => {
  let three, browser, page, complaints, evil;
  const requested = [],
    rowOf = (nodeId) =>
      page.getByRole("region", { name: "Nodes" }).getByRole("row").filter({
        has: page.getByText(nodeId, { exact: true }),
      });

  beforeAll(async () => {
    [three, browser] = await Promise.all([startThree(), openBrowser()]);
    evil = await three.client(1, EVIL);
    await evil.channel(`room:${EVIL}`).subscribe();
    ({ page, complaints } = await browser.open(`${three.urls[0]}/console`));
    page.on("request", (request) => requested.push(request.url()));
  }, PATIENCE_MS);
  afterAll(() => Promise.all([three, browser].map((each) => each[Symbol.asyncDispose]())));

  test("it asks for a token, and says so if that is wrong", async () => {
    await page.getByLabel("API token").fill("wrong");
    await page.keyboard.press("Enter");
    await page.getByText("The node does not accept this token.").waitFor();
    await page.getByLabel("API token").fill(` ${TOKEN} `);
    await page.keyboard.press("Enter");
    await page.getByText("3 of 3").waitFor();
    await rowOf("deno").getByText(/^Deno \d/).waitFor();
  }, PATIENCE_MS);

  test(
    "a message that it sends arrives and is seen in the trace, and a stranger's names stay text",
    async () => {
      const heard = [];
      evil.on("message", (data) => heard.push(data));
      await page.getByRole("link", { name: "Connections" }).click();
      await page.getByRole("link", { name: EVIL }).click();
      await page.getByRole("link", { name: evil.connectionId }).click();
      await page.getByText("Nothing has happened yet").waitFor();
      await page.getByLabel("Text").fill(EVIL);
      await page.keyboard.press("Enter");
      await page.getByRole("region", { name: "Trace" }).getByRole("row").filter({ hasText: EVIL }).getByText(
        /^delivered/,
      ).waitFor();
      await until("the message", () => heard[0] === EVIL);
      await evil.channel(`room:${EVIL}`).publish(EVIL);
      await page.getByRole("region", { name: "Trace" }).getByRole("link", { name: `room:${EVIL}` }).click();
      await page.getByRole("region", { name: "History" }).locator("code").getByText(EVIL).waitFor();
      expect([await page.locator("img").count(), await page.title()]).toEqual([0, "Flotilla"]);
    },
    PATIENCE_MS,
  );

  test("it shows logs and the shared state", async () => {
    await three.ask(2, "/logs/jobs/1", "PUT", "the first line");
    await three.ask(2, "/api/state/motto", "PUT", EVIL);
    for (const [part, name, text] of [["Logs", "jobs/1", "the first line"], ["State", "motto", EVIL]]) {
      await page.getByRole("link", { name: part, exact: true }).click();
      await page.getByRole("link", { name }).click();
      await page.getByText(text).waitFor();
    }
  }, PATIENCE_MS);

  test("it lists histories by size, and erases a message, a history and a user", async () => {
    const kept = async (room) =>
      JSON.parse(await three.ask(1, `/api/channels/${encodeURIComponent(room)}/history`)).messages.map((
        { text },
      ) => text);
    const agree = (name) => page.getByRole("dialog").getByRole("button", { name }).click();
    const long = "long ".repeat(100);
    for (const text of [long, "my password"]) await three.ask(2, "/api/channels/room:big", "POST", text);
    await page.getByRole("link", { name: "Histories" }).click();
    await page.getByRole("row").nth(1).getByRole("link", { name: "room:big" }).click();
    await page.getByRole("row").filter({ hasText: "my password" }).getByRole("button", { name: "Delete" })
      .click();
    // This message takes the row of the chosen one while the dialog is open.
    await three.ask(2, "/api/channels/room:big", "POST", "innocent");
    await page.locator("[aria-label=History] code").getByText("innocent").waitFor();
    await agree("Delete");
    await page.getByText("Erased 1 message.").waitFor();
    expect(await kept("room:big")).toEqual([long, "innocent"]);
    await page.getByRole("link", { name: "Histories" }).click();
    await page.getByRole("row").filter({ hasText: "room:big" }).getByRole("button", { name: "Clear" })
      .click();
    await agree("Clear");
    await page.getByText("Erased 2 messages.").waitFor();
    await page.getByRole("link", { name: `room:${EVIL}` }).click();
    await page.getByRole("region", { name: "History", exact: true }).getByRole("link", { name: EVIL })
      .click();
    await page.getByRole("button", { name: "Erase this user" }).click();
    await agree("Erase this user");
    await page.getByText("Erased 1 message.").waitFor();
    expect([await kept("room:big"), await kept(`room:${EVIL}`), await page.locator("img").count()]).toEqual([
      [],
      [],
      0,
    ]);
  }, PATIENCE_MS);

  test("it names the event on which a consumer fails, and retries and skips it", async () => {
    await using all = await LogNodes.start(1, { channels: { "*": { history: { entries: 10 } } } });
    const [{ cluster, listener }] = all.nodes, heard = [];
    await cluster.consume("archive", { events: ["message"] }, ([{ type }]) => {
      if (heard.push(type) && type !== "gap") throw Object.assign(new Error("no"), { retryAfterMs: 600_000 });
    }).ready;
    const { offset } = await cluster.channel(EVIL).publish("hi");
    await until("the failure", async () => (await cluster.consumers())[0].failure !== null);
    const { page } = await browser.open(`${listener.url}/console`);
    const panel = page.getByRole("region", { name: "Consumers" });
    await panel.getByText(`channel ${EVIL}, offset ${offset}, 2 B`).waitFor();
    await panel.getByRole("button", { name: "Retry" }).click();
    await until("the second attempt", () => heard.length === 2);
    await panel.getByRole("button", { name: "Skip" }).click();
    await page.getByRole("dialog").getByRole("button", { name: "Skip" }).click();
    await until("the gap", () => heard[2] === "gap");
    expect(await page.locator("img").count()).toBe(0);
    await page.close();
  }, PATIENCE_MS);

  test("it shows consumers only if there are any, and removes one after a confirmation", async () => {
    await using all = await LogNodes.start(1, { channels: { "*": { history: { entries: 10 } } } });
    const [{ cluster, listener }] = all.nodes;
    const consumer = cluster.consume("archive", { events: ["message", "offline"] }, () => {
      throw new Error(EVIL);
    });
    await consumer.ready;
    await cluster.channel("room").publish("hi");
    await until("the failure", async () => (await cluster.consumers())[0].failure !== null);
    const { page } = await browser.open(`${listener.url}/console`);
    const panel = page.getByRole("region", { name: "Consumers" });
    await panel.getByRole("row").filter({ hasText: /archive.*message, offline.*of 67 MB/ }).getByText(EVIL)
      .waitFor();
    await consumer.stop();
    await panel.getByRole("button", { name: "Remove" }).click();
    expect([await page.locator("img").count(), (await cluster.consumers()).length]).toEqual([0, 1]);
    await page.getByRole("dialog").getByRole("button", { name: "Remove" }).click();
    await panel.waitFor({ state: "detached" });
    expect(await cluster.consumers()).toEqual([]);
    await page.close();
  }, PATIENCE_MS);

  test("it lists actors, repairs and erases one, and their names stay text", async () => {
    class Game extends Actor {
      onRequest() {
        this.storage.set(EVIL, 1);
      }
    }
    await using site = await Site.start(2, { game: Game });
    const [a, b] = site.nodes;
    const game = b.all.get("game", EVIL);
    await a.all.get("game", "chess").request("");
    await game.request("");
    await using tab = await browser.open(`${a.listener.url}/console`);
    const { page } = tab;
    const rows = page.getByRole("row");
    await page.getByRole("link", { name: "Actors" }).click();
    await rows.filter({ hasText: `game/${EVIL}` }).getByText(b.cluster.nodeId).waitFor();
    await page.locator(".figures div").filter({ hasText: /^running2$/ }).waitFor();
    expect(await page.getByRole("link", { name: "Documents" }).count()).toBe(0);
    await page.getByRole("searchbox").fill("game/<");
    await rows.filter({ hasText: "game/chess" }).waitFor({ state: "detached" });
    await page.getByRole("link", { name: EVIL }).click();
    await rows.filter({ hasText: EVIL }).getByRole("button", { name: "Edit" }).click();
    await page.getByLabel("Changes").fill(
      (await page.getByLabel("Changes").inputValue()).replace(": 1", ": 42"),
    );
    await confirmed(page, "Repair");
    await rows.filter({ hasText: EVIL }).getByText("42").waitFor();
    expect([await game.storage(), await page.locator("img").count()]).toEqual([{ [EVIL]: 42 }, 0]);
    await confirmed(page, "Erase this actor");
    await page.getByText("Nothing is kept of this actor.").waitFor();
    expect([await game.storage(), await page.getByRole("alert").count()]).toEqual([undefined, 0]);
  }, PATIENCE_MS);

  test("it lists documents, and shows and erases one", async () => {
    await using all = await LogNodes.start(1);
    const [{ cluster, listener }] = all.nodes;
    const papers = documents(cluster, new Hocuspocus());
    await papers.edit(`a/${EVIL}`, (doc) => doc.getText("text").insert(0, EVIL));
    await using tab = await browser.open(`${listener.url}/console`);
    const { page } = tab;
    await page.getByRole("link", { name: "Documents" }).click();
    await page.getByRole("link", { name: EVIL }).click();
    await page.locator("code").getByText(EVIL).waitFor();
    expect(await page.locator("img").count()).toBe(0);
    await confirmed(page, "Erase this document");
    await page.getByText("There is no such document.").waitFor();
    expect((await papers.list()).documents).toEqual([]);
  }, PATIENCE_MS);

  test("it says who has a document open on any node, and closes all that a user has", async () => {
    await using site = await DocumentSite.start(2, {
      hooks: { onAuthenticate: async ({ token }) => ({ userId: token }) },
    });
    await site.page(site.nodes[0], "..", { token: "ann" }).saved();
    await site.page(site.nodes[1], "..", { token: EVIL }).saved();
    await site.page(site.nodes[1], "other", { token: "bob" }).saved();
    await using tab = await browser.open(`${site.nodes[0].listener.url}/console#documents/..`);
    const { page } = tab, list = page.getByRole("region", { name: "Who has it open" });
    await list.getByRole("row").filter({ hasText: EVIL }).getByText(site.nodes[1].cluster.nodeId, {
      exact: true,
    }).waitFor();
    expect([await list.locator("tbody tr").count(), await page.locator("img").count()]).toEqual([2, 0]);
    await list.getByRole("link", { name: EVIL }).click();
    await page.getByText("other users' inboxes").waitFor();
    await confirmed(page, "Close");
    await page.getByText("Closed 1 connection.").waitFor();
    await page.goBack();
    await list.getByRole("link", { name: "ann" }).waitFor();
    expect(await list.locator("tbody tr").count()).toBe(1);
  }, PATIENCE_MS);

  test("it finds a user and a history, sends a double click once, and closes without an error", async () => {
    await using all = await LogNodes.start(1, { channels: { "*": { history: { entries: 200 } } } });
    const [{ cluster, listener }] = all.nodes;
    const ann = await all.client(all.nodes[0]);
    const heard = [];
    ann.on("message", (data) => heard.push(data));
    await Promise.all(
      Array.from({ length: 120 }, (_, at) => cluster.channel("archive").publish(`line ${at}`)),
    );
    await using tab = await browser.open(`${listener.url}/console#connections`);
    const { page } = tab;
    await page.getByRole("searchbox").fill("ann");
    await page.getByText("The user ann is connected").waitFor();
    await page.getByRole("link", { name: ann.connectionId }).click();
    await page.getByLabel("Text").fill("once");
    await page.getByRole("button", { name: "Send" }).dblclick();
    await page.locator("output").getByText("delivered").waitFor();
    await confirmed(page, "Close");
    await page.getByText("This connection is closed.").waitFor();
    expect([heard, await page.getByRole("alert").count()]).toEqual([["once"], 0]);

    await page.setViewportSize({ width: 360, height: 740 });
    await page.getByRole("link", { name: "Channels" }).click();
    await page.getByRole("searchbox").fill("arch");
    await page.getByRole("link", { name: "archive" }).click();
    const history = page.getByRole("region", { name: "History" });
    const first = history.getByText("line 0", { exact: true });
    await history.getByText(String(new Date().getFullYear())).first().waitFor();
    expect(await history.locator(".scroll").evaluate((box) => box.scrollWidth - box.clientWidth)).toBe(0);
    while (await first.count() === 0) {
      const newest = await history.locator("code").first().textContent();
      await history.getByRole("button", { name: "Older" }).click();
      await history.locator("code").first().filter({ hasNotText: newest }).waitFor();
    }
    await history.getByRole("button", { name: "Older", disabled: true }).waitFor();
  }, PATIENCE_MS);

  test("a drain is confirmed first, and followed to its end", async () => {
    await page.getByRole("link", { name: "Cluster" }).click();
    await rowOf("deno").getByRole("button", { name: "Drain" }).click();
    await page.keyboard.press("Escape");
    expect(await three.ask(1, "/readyz")).toContain('"ready"');
    await rowOf("deno").getByRole("button", { name: "Drain" }).click();
    await page.getByRole("dialog").getByRole("button", { name: "Drain" }).click();
    await rowOf("deno").getByText("drained").waitFor();
    expect(evil.nodeId).not.toBe("deno");
    await rowOf("deno").getByRole("button", { name: "Resume" }).click();
    await rowOf("deno").getByText("serving").waitFor();
  }, PATIENCE_MS);

  test("a killed node is shown as gone, with the remedy", async () => {
    await three.children[2].kill();
    await rowOf("node").getByText("gone").waitFor();
    await page.getByText("Start it again").waitFor();
  }, PATIENCE_MS);

  test("a long list says how much of it is out of sight, and that it is cut", async () => {
    const members = Array.from(
      { length: 250 },
      (_, at) => ({ connectionId: `c${at}`, userId: null, nodeId: "bun", info: null }),
    );
    await page.route("**/api/channels/crowd", (route) => route.fulfill({ json: { members } }));
    await page.evaluate(() => location.hash = "channels/crowd");
    await page.getByText("The first 200 of 250 are listed.").waitFor();
    await page.getByText(/↓ 19\d more/).waitFor();
    await page.getByRole("link", { name: "c199" }).evaluate((link) =>
      link.closest(".scroll").scrollTo(0, 1e6)
    );
    await page.getByText("↓").waitFor({ state: "detached" });
    await page.evaluate(() => location.hash = "cluster");
  }, PATIENCE_MS);

  test("with 30 nodes, nothing covers a name in the picture, and the table hides no row", async () => {
    const overview = JSON.parse(await three.ask(0, "/api/overview"));
    const nodes = Array.from(
      { length: 30 },
      (_, at) => ({ ...overview.nodes[0], nodeId: `flotilla-7d9f8b6c5-${at}` }),
    );
    const crashed = [{ nodeId: "flotilla-old", time: Date.now() }];
    await page.route("**/api/overview", (route) => route.fulfill({ json: { ...overview, nodes, crashed } }));
    await page.getByText(/flotilla-old It crashed/).waitFor();
    await page.getByText("30 of 31").waitFor();
    await page.getByRole("img").scrollIntoViewIfNeeded();
    const covered = await page.locator(".node text").evaluateAll((names) =>
      names.filter((name) => {
        const { x, y, width, height } = name.getBoundingClientRect();
        return document.elementFromPoint(x + width / 2, y + height / 2) !== name;
      }).map((name) => name.textContent)
    );
    const hiddenPixels = await page.getByRole("region", { name: "Nodes" }).getByRole("table")
      .evaluate((table) => table.offsetHeight - table.parentElement.offsetHeight);
    expect({ covered, hiddenPixels }).toEqual({ covered: [], hiddenPixels: 0 });
  }, PATIENCE_MS);

  test("a dismissed crash no longer counts, also after a reload, but the next one does", async () => {
    const overview = JSON.parse(await three.ask(0, "/api/overview")), nodes = overview.nodes.slice(0, 1);
    const crash = { nodeId: "b", time: Date.now() };
    await using all = await LogNodes.start(1);
    await using tab = await browser.open(`${all.nodes[0].listener.url}/console`);
    const { page } = tab;
    await page.route(
      "**/api/overview",
      (route) => route.fulfill({ json: { ...overview, nodes, crashed: [crash] } }),
    );
    await page.getByText("1 of 2").waitFor();
    await page.getByRole("button", { name: "Dismiss" }).click();
    await page.reload();
    await page.getByText("1 of 1").waitFor();
    expect(await page.getByText("It crashed").count()).toBe(0);
    crash.time += 60_000;
    await page.getByText("1 of 2").waitFor();
  }, PATIENCE_MS);

  test("it fits a phone, breaks no rule of its policy, and puts the token in no URL or log", async () => {
    await page.setViewportSize({ width: 360, height: 740 });
    await page.waitForFunction(() => document.documentElement.scrollWidth <= 360);
    expect(complaints.filter((each) => !each.includes("401"))).toEqual([]);
    expect(
      [...requested, ...three.children.map(({ output }) => output)].filter((each) => each.includes(TOKEN)),
    ).toEqual([]);
    expect(requested.filter((url) => !url.startsWith(`${three.urls[0]}/api/`))).toEqual([]);
  }, PATIENCE_MS);
});
