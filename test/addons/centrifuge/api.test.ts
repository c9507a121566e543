/** Centrifugo's server API. */
import { expect, test } from "bun:test";
import { until } from "../../support/until.ts";
import { KEY, startSite } from "./site.ts";

test("a backend publishes, broadcasts and reads the history, and its JSON stays as it is", async () => {
  await using site = await startSite(2);
  const sdk = await site.sdk(site.nodes[1], "room:1");
  const first = '{"channel":"room:1","data":{"id":12345678901234567890},"idempotency_key":"k","tags":null}';
  const { result } = await site.api("publish", first);
  expect([result.offset, (await site.api("publish", first, { node: site.nodes[1] })).result]).toEqual([
    1,
    result,
  ]);
  const { responses } =
    (await site.api("broadcast", { channels: ["room:1", "live", ""], b64data: "/w==" })).result;
  expect(responses).toMatchObject([{ result: { ...result, offset: 2 } }, { result: {} }, {
    error: { code: 107 },
  }]);
  const { replies } = await site.api("batch", {
    commands: [{ publish: { channel: "room:1", data: "three" } }, {
      history: { channel: "room:1", limit: 5, since: result },
    }, { fly: {} }],
  });
  expect(replies).toMatchObject([{ publish: { offset: 3 } }, {
    history: { offset: 3, publications: [{ data: { base64: "/w==" } }, { data: "three" }] },
  }, { error: { code: 104 } }]);
  await until("the SDK has all", () => sdk.data.length === 3);
  expect(sdk.data).toEqual(['{"id":12345678901234567890}', Uint8Array.of(255), '"three"']);
  await site.api("history_remove", { channel: "room:1" });
  expect((await site.api("history", { channel: "room:1", limit: -1 })).result.publications).toEqual([]);
});

test("a backend subscribes, lists, unsubscribes and disconnects a user's clients", async () => {
  await using site = await startSite(2);
  const tabs = await Promise.all(
    ["json", "protobuf"].map((encoding) => site.visitor(encoding, site.nodes[1]).connect()),
  );
  const [one, other] = tabs.map(({ seen }) => seen.connected[0].client),
    target = { user: "ann", channel: "lobby" };
  await until(
    "the user is known",
    async () => (await site.clusters[0].user("ann").connections()).length === 2,
  );
  await site.api("subscribe", { ...target, info: { seat: 1 } });
  expect((await site.api("presence_stats", target)).result).toEqual({ num_clients: 2, num_users: 1 });
  await site.api("unsubscribe", { ...target, client: one });
  await tabs[0].seen.has(1, "unsubscribed");
  expect((await site.api("presence", target, { node: site.nodes[1] })).result.presence)
    .toEqual({ [other]: { user: "ann", client: other, conn_info: { seat: 1 }, chan_info: { seat: 1 } } });
  await site.api("disconnect", {
    user: "ann",
    whitelist: [other],
    disconnect: { code: 4500, reason: "banned" },
  });
  await tabs[0].seen.has(1, "disconnected");
  expect([tabs[0].seen.disconnected, tabs[1].client.state]).toEqual([
    [{ code: 4500, reason: "banned" }],
    "connected",
  ]);
  expect(await site.api("disconnect", { user: "ann" })).toEqual({ status: 200, result: {} });
  await tabs[1].seen.has(1, "disconnected");
});

test("a key needs the right of its method, and bad requests say what is wrong", async () => {
  await using site = await startSite(1, {}, { apiTokens: { sender: "send", watcher: "monitor" } });
  const good = { channel: "room:1", data: 1, user: "ann" };
  const outcome = async (...args) => {
    const { status, error } = await site.api(...args);
    return status === 200 ? error?.code ?? "done" : status;
  };
  for (
    const [key, expected] of Object.entries({
      wrong: [401, 401, 401],
      sender: ["done", 103, 103],
      watcher: [103, 103, 103],
    })
  ) {
    expect(
      await Promise.all(["publish", "history", "disconnect"].map((method) => outcome(method, good, { key }))),
    ).toEqual(expected);
  }
  expect((await site.api("batch", { commands: [{ disconnect: good }] }, { key: "sender" })).replies)
    .toMatchObject([{ error: { code: 103 } }]);
  expect([
    await outcome("fly", {}),
    await outcome("publish", "{"),
    await outcome("publish", { channel: "a" }),
  ]).toEqual([404, 400, 107]);
  expect((await site.api("publish", { channel: 7 })).error.message).toContain(
    'channel must be a string, not "7"',
  );
  expect((await site.api("publish", { ...good, tags: { a: "b" } })).error).toMatchObject({ code: 108 });
  expect(await outcome("publish", `\ufeff${JSON.stringify(good, null, 2).replaceAll("\n", "\r\n")}`)).toBe(
    "done",
  );
});

test("commands may also come in lines that name their method, as Go's library sends them", async () => {
  await using site = await startSite(1);
  const commands = [
    ["publish", { channel: "room:1", data: 1 }],
    ["history", { channel: "room:1", limit: 1 }],
    ["fly", {}],
  ];
  const body = commands.map(([method, params]) => `${JSON.stringify({ method, params })}\n`).join("");
  const response = await fetch(`${site.nodes[0].listener.url}/centrifuge/api`, {
    method: "POST",
    headers: { authorization: `apikey ${KEY}` },
    body,
  });
  expect((await response.text()).split("\n").map((line) => JSON.parse(line))).toMatchObject([
    { result: { offset: 1 } },
    { result: { publications: [{ data: 1 }] } },
    { error: { code: 104 } },
  ]);
});

test("disconnect reads the keys of Go's library, which sends null for those without a value", async () => {
  await using site = await startSite(1);
  const tabs = await Promise.all([1, 2].map(() => site.visitor("json", site.nodes[0]).connect()));
  const Disconnect = { code: 4500, reason: "banned", reconnect: false };
  await site.api("disconnect", {
    user: "ann",
    Disconnect,
    ClientWhitelist: [tabs[1].seen.connected[0].client],
  });
  await tabs[0].seen.has(1, "disconnected");
  await tabs[1].client.publish("lobby", 1);
  await site.api("disconnect", { user: "ann", Disconnect: null, ClientWhitelist: null });
  await tabs[1].seen.has(1, "disconnected");
  expect(tabs.map(({ seen }) => seen.disconnected[0].code)).toEqual([4500, 3503]);
});
