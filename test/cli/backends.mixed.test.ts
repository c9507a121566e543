/** The commands `channels`, `close` and `consumers`. */
import { expect, test } from "bun:test";
import { runChild } from "../support/child.ts";
import { LogNodes } from "../support/log_nodes.ts";
import { commandFor, ROOT } from "../support/runtimes.ts";
import { until } from "../support/until.ts";

const PATIENCE_MS = 90_000;
const EVIL = "\x1b[2J";

async function start() {
  const nodes = await LogNodes.start(1, { channels: { "*": { history: { entries: 10 } } } });
  const flotilla = (name, ...args) =>
    runChild(...commandFor("bun", `${ROOT}/cli/main.ts`, [name, "--url", nodes.nodes[0].url, ...args]))
      .then(({ code, output }) => `${code} ${output.trim()}`);
  return Object.assign(nodes, { cluster: nodes.clusters[0], flotilla });
}

test("an operator finds a channel and its members, and closes a connection and a user", async () => {
  await using node = await start();
  const { cluster, flotilla } = node, name = `room/${EVIL}`, closes = [];
  for (const user of ["ann", "bob", "bob"]) {
    const socket = new WebSocket(
      `${node.nodes[0].url}/ws?user=${user}&channel=lobby&channel=${encodeURIComponent(name)}`,
    );
    socket.onclose = ({ code, reason }) => closes.push(`${user} ${code} ${reason}`);
  }
  await until("all members", async () => (await cluster.channel(name).members()).length === 3);
  expect(await flotilla("channels")).toMatch(/^0 CHANNEL +MEMBERS\nlobby +3\nroom\/\\u001b\[2J +3$/);
  expect(await flotilla("channels", "lo", "--json")).toBe('0 [{"name":"lobby","members":3}]');
  expect(await flotilla("channels", "--limit", "1")).toContain("There are more");
  expect(await flotilla("channels", "--members")).toMatch(/^2 .*name of a channel/);
  const [, id] = /^(\S+) +ann +a /m.exec(await flotilla("channels", name, "--members"));
  expect(await flotilla("reauthorize", "bob")).toBe("0 Asked again for 2 connections.");
  expect(await flotilla("close", "nobody")).toMatch(/^1 no node has the connection/);
  expect(await flotilla("close", "--", id)).toBe("0 Closed 1 connection.");
  expect(await flotilla("close", "--user", "bob", "--code", "4001", "--reason", "banned")).toBe(
    "0 Closed 2 connections.",
  );
  await until("all to close", () => closes.length === 3);
  expect(closes.sort()).toEqual(["ann 1000 ", "bob 4001 banned", "bob 4001 banned"]);
}, PATIENCE_MS);

test(
  "an operator finds the event on which a consumer fails, ends its pause, and skips the event",
  async () => {
    await using node = await start();
    const { cluster, flotilla } = node, heard = [];
    await cluster.consume("archive", { events: ["message"] }, ([{ type }]) => {
      if (heard.push(type) && type !== "gap") throw Object.assign(new Error("no"), { retryAfterMs: 600_000 });
    }).ready;
    const { offset } = await cluster.channel(`room/${EVIL}`).publish("hi");
    await until("the failure", async () => (await cluster.consumers())[0].failure !== null);
    const listing = await flotilla("consumers"),
      skip = /to skip it: flotilla (.*)/.exec(listing)[1].split(" ");
    expect(listing).toContain(`(message, channel room/\\u001b[2J, offset ${offset}, 2 B)`);
    expect(await flotilla("consumers", "--retry", "archive")).toBe("0 The consumer archive tries again.");
    await until("the second attempt", () => heard.length === 2);
    expect(await flotilla("consumers", "--skip", "archive")).toMatch(/^2 .*--event/);
    expect(await flotilla(...skip)).toMatch(/^2 .*--yes/);
    expect(await flotilla(...skip, "--yes")).toMatch(/^0 Skipped/);
    await until("the gap", () => heard[2] === "gap");
  },
  PATIENCE_MS,
);

test("an operator sees why a consumer fails, and removes it", async () => {
  await using node = await start();
  const { cluster, flotilla } = node;
  const consumer = cluster.consume("archive", { events: ["message"] }, () => Promise.reject(new Error(EVIL)));
  await consumer.ready;
  await cluster.channel("room").publish("hi");
  await until("the failure", async () => (await cluster.consumers())[0].failure !== null);
  expect(await flotilla("consumers")).toMatch(
    /^0 CONSUMER.*\narchive +message +a +1 +\d+ B of 67 MB +\d+ s +0 +.*\\u001b\[2J/,
  );
  await consumer.stop();
  expect(await flotilla("consumers", "--remove", "archive")).toMatch(/^2 .*--yes/);
  expect(await flotilla("consumers", "--remove", "archive", "--yes")).toBe("0 Removed the consumer archive.");
  expect(await flotilla("consumers", "--remove", "archive", "--yes")).toMatch(/^1 there is no consumer/);
  expect(await flotilla("consumers", "--json")).toBe("0 []");
}, PATIENCE_MS);
