/** A server publishes as a user. */
import { expect, test } from "bun:test";
import { failureOf, LogNodes } from "../../support/log_nodes.ts";
import { until } from "../../support/until.ts";

const OPTIONS = { channels: { kept: { history: { entries: 10 } } }, users: { history: { entries: 10 } } };
const ANN = { connectionId: null, userId: "ann" };

test("such a message has her userId live, in the history, in an inbox and for consumers, and erase() finds it", async () => {
  await using all = await LogNodes.start(2, OPTIONS);
  const [a] = all.clusters, client = await all.client(all.nodes[1], {}, "bob"), infos = [], consumed = [];
  await a.consume("backend", { events: ["message"] }, (events) => void consumed.push(...events)).ready;
  client.on("message", (_, info) => infos.push(info));
  for (const name of ["kept", "live"]) {
    await client.subscribe(name, { onMessage: (_, info) => infos.push(info) }).ready;
  }
  for (const target of [a.channel("kept"), a.channel("live"), a.user("bob")]) {
    await target.publish("hi", { userId: "ann" });
  }
  await until("all", () => infos.length === 3 && consumed.length === 2);
  expect([...infos, ...await client.channel("kept").history()]).toMatchObject([ANN, ANN, ANN, ANN]);
  expect(consumed.map(({ userId }) => userId)).toEqual(["ann", "ann"]);
  expect((await a.user("ann").erase()).messages).toBe(2);
});

test("its messageId is one of the servers, and a client cannot choose a userId", async () => {
  await using all = await LogNodes.start(1, OPTIONS);
  const room = all.clusters[0].channel("kept");
  const { offset } = await room.publish("hi", { userId: "ann", messageId: "1" });
  expect((await room.publish("hi", { messageId: "1" })).offset).toBe(offset);
  expect((await failureOf(room.publish("hi", { userId: 42 }))).message).toContain("userId must be");
  const eve = (await all.client(all.nodes[0], {}, "eve")).channel("kept");
  expect((await failureOf(eve.publish("forged", { userId: "ann" }))).code).toBe("invalid-option");
  await eve.publish("her own");
  expect((await room.history()).map(({ userId }) => userId)).toEqual(["ann", "eve"]);
});

test("over HTTP and in a batch, it needs the right all", async () => {
  await using all = await LogNodes.start(1, OPTIONS, { apiTokens: { master: "all", sender: "send" } });
  const post = async (token, path, body) => {
    const headers = { authorization: `Bearer ${token}`, "content-type": "text/plain" };
    const response = await fetch(`${all.nodes[0].listener.url}/api/${path}`, {
      method: "POST",
      headers,
      body,
    });
    return [response.status, (await response.json()).failed];
  };
  const batch = JSON.stringify({
    publications: [{ channel: "kept", userId: "ann", text: "two" }, { userId: "ann", text: "inbox" }],
  });
  expect([await post("sender", "channels/kept?userId=ann", "one"), await post("sender", "batch", batch)])
    .toEqual([[403, undefined], [200, 1]]);
  expect([await post("master", "channels/kept?userId=ann", "one"), await post("master", "batch", batch)])
    .toEqual([[200, undefined], [200, 0]]);
  expect(await all.clusters[0].channel("kept").history()).toMatchObject([{ ...ANN, data: "one" }, {
    ...ANN,
    data: "two",
  }]);
});
