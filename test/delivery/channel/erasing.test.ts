/** What applications and subscribers see of listing and erasing, with either store. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { Page } from "../../../src/delivery/channel/history/page.ts";
import { decodeFeedFrame } from "../../../src/protocol/sdk/logs.ts";
import { offsetOf } from "../../../src/lib/offset.ts";
import { seededRandom } from "../../../src/lib/random.ts";
import { noticeOf, TOMBSTONE } from "../../../src/store/log/deletions.ts";
import { encodeEntry } from "../../../src/store/log/entry.ts";
import { sdkProtocol } from "../../../src/protocol/sdk/protocol.ts";
import { failureOf, LogNodes, numbers, record } from "../../support/log_nodes.ts";
import { someRedis, withoutBrokers } from "../../support/redis.ts";
import { until } from "../../support/until.ts";

const publishAll = async (target, texts) =>
  (await Promise.all(texts.map((text) => target.publish(text)))).map(({ offset }) => offset);
const kept = async (target, options) => (await target.history(options)).map(({ data }) => data);

async function subscribed(client, name, options) {
  const seen = { ...record(client.channel(name)), deleted: [] };
  seen.channel.on("deleted", (deletion) => seen.deleted.push(deletion));
  await seen.channel.subscribe(options);
  return seen;
}

function suite(openRedis) {
  let redis, all, a, b;
  beforeAll(async () => {
    redis = await openRedis?.();
    all = await LogNodes.start(1, {
      logs: { store: redis?.url ?? "embedded" },
      channels: {
        "room:*": { history: { entries: 5_000 } },
        "short:*": { history: { entries: 3, bytes: 6 } },
      },
      users: { history: { entries: 5 } },
    });
    await all.add("b", { raft: false, bootstrapExpect: undefined });
    [a, b] = all.clusters;
    await until("b to be ready", () => b.ready);
  });
  afterAll(async () => {
    await all[Symbol.asyncDispose]();
    await redis?.[Symbol.asyncDispose]();
  });

  test("subscribers learn of a deletion at once or when they return, and other readers get only messages", async () => {
    const room = b.channel("room:1"), { client, leave, comeBack } = await all.traveller(all.nodes[0]);
    const away = await subscribed(client, room.name),
      here = await subscribed(await all.client(all.nodes[1]), room.name);
    const socket = new WebSocket(`${all.nodes[1].url}/ws?channel=${room.name}`), plain = [], heard = [];
    socket.onmessage = ({ data }) => plain.push(data);
    room.on("message", (data) => heard.push(data));
    await until("the socket to be a member", async () => (await room.members()).length === 3);
    const [seen] = await publishAll(room, ["0"]);
    await until("the first message", () => away.data.length === 1);
    await leave();
    const [unseen] = await publishAll(room, ["1"]);
    await until("the second message", () => [here.data, plain, heard].every(({ length }) => length === 2));
    const counts = [];
    for (const offset of [seen, unseen, seen]) counts.push((await room.deleteMessage(offset)).messages);
    await room.publish("2");
    comeBack();
    await until(
      "all to have the last message",
      () => away.recovered.length === 2 && [here.data, plain, heard].every((data) => data.includes("2")),
    );
    const deleted = [seen, unseen].map((offset) => ({ offset, cleared: false }));
    expect(away).toMatchObject({ data: ["0", "2"], recovered: [false, true], deleted });
    expect(here).toMatchObject({ data: numbers(0, 3), recovered: [false], deleted });
    expect([counts, plain, heard, await kept(room)]).toEqual([[1, 1, 0], numbers(0, 3), numbers(0, 3), [
      "2",
    ]]);
    socket.close();
  });

  test("pages, `last` and polling count only messages", async () => {
    const room = a.channel("room:2"), offsets = await publishAll(room, numbers(0, 8));
    await Promise.all([2, 3, 5, 7].map((at) => room.deleteMessage(offsets[at])));
    expect([await kept(room, { last: 3 }), await kept(room, { last: 2, before: offsets[5] })]).toEqual([[
      "1",
      "4",
      "6",
    ], ["1", "4"]]);
    expect((await subscribed(await all.client(all.nodes[1]), room.name, { last: 3 })).data).toEqual([
      "1",
      "4",
      "6",
    ]);
    const polled = [];
    for (let page = { offset: offsets[0], more: true }; page.more;) {
      page = await (await fetch(
        `${all.nodes[0].listener.url}/api/channels/room:2/history?limit=1&after=${page.offset}`,
      )).json();
      polled.push([page.recovered, ...page.messages.map(({ text }) => text)]);
    }
    expect(polled).toEqual([[true, "1"], [true, "4"], [true, "6"]]);
  });

  test("a deletion pushes no other message out of a history at its limits", async () => {
    const room = a.channel("short:1"), offsets = await publishAll(room, numbers(0, 4));
    await room.deleteMessage(offsets[2]);
    expect([await kept(room), (await room.deleteMessage(offsets[0])).messages]).toEqual([["1", "3"], 0]);
    await publishAll(room, numbers(4, 9));
    expect(await kept(room)).toEqual(numbers(6, 9));
    expect(await a.histories({ prefix: room.name })).toMatchObject([{ entries: 3, bytes: 3 }]);
  });

  test.each([0, 1])(
    "a client that left after %i messages returns to a cleared history without a gap",
    async (before) => {
      const room = a.channel(`room:3:${before}`),
        { client, leave, comeBack } = await all.traveller(all.nodes[1]);
      const seen = await subscribed(client, room.name);
      await publishAll(room, numbers(0, before));
      await until("the first messages", () => seen.data.length === before);
      await leave();
      const [missed] = await publishAll(room, ["missed"]);
      expect((await room.clearHistory()).messages).toBe(before + 1);
      const [later] = await publishAll(room, ["later"]);
      comeBack();
      await until("the client to return", () => seen.recovered.length === 2);
      expect(seen).toMatchObject({
        data: [...numbers(0, before), "later"],
        recovered: [false, true],
        deleted: [{ cleared: true }],
      });
      expect([missed < seen.deleted[0].offset, seen.deleted[0].offset < later]).toEqual([true, true]);
    },
  );

  test("erasing a user empties her inbox and deletes her messages, but not those of others", async () => {
    const eve = await all.client(all.nodes[0], {}, "eve"),
      user = b.user("eve"),
      inbox = [],
      deleted = [],
      progress = [];
    eve.on("message", (_, { offset }) => inbox.push(offset));
    eve.on("deleted", (deletion) => deleted.push(deletion));
    const offsets = await publishAll(user, ["0", "1"]),
      bob = await subscribed(await all.client(all.nodes[1], {}, "bob"), "room:4");
    await until("the inbox", () => inbox.length === 2);
    await user.deleteMessage(inbox[0]);
    await until("the deletion", () => deleted.length === 1);
    const hers = await publishAll(eve.channel("room:4"), numbers(0, 1_100));
    await Promise.all([bob.channel.publish("of bob"), eve.channel("room:5").publish("0")]);
    expect((await user.erase({ onProgress: (each) => progress.push(each) })).messages).toBe(1_102);
    await until("all deletions", () => bob.deleted.length === 1_100 && deleted.length === 2);
    expect(deleted).toMatchObject([{ offset: offsets[0], cleared: false }, { cleared: true }]);
    expect(bob.deleted.map(({ offset }) => offset)).toEqual(hers);
    expect(await Promise.all([user, a.channel("room:4"), a.channel("room:5")].map((each) => kept(each))))
      .toEqual([[], ["of bob"], []]);
    expect(progress.at(-1)).toMatchObject({ histories: progress[0].totalHistories, messages: 1_102 });
  });

  test("one erasure after the other finds all of its user, in quiet histories and in busy ones", async () => {
    const random = seededRandom(1), below = (count) => Math.floor(random.float() * count);
    const rooms = numbers(0, 8).map((each) => `room:many:${each}`);
    let published = [];
    for (let step = 0; step < 110; step++) {
      const userId = `author ${below(12)}`, room = rooms[below(1 + below(rooms.length))];
      if (step < 40 || below(3) > 0) {
        await b.channel(room).publish(`${step}`, { userId });
        published.push({ room, userId, text: `${step}` });
        continue;
      }
      const hers = published.filter((each) => each.userId === userId);
      expect((await a.user(userId).erase()).messages).toBe(hers.length);
      published = published.filter((each) => !hers.includes(each));
    }
    for (const room of rooms) {
      const texts = published.filter((each) => each.room === room).map(({ text }) => text);
      expect(await kept(a.channel(room))).toEqual(texts);
    }
  });

  test("histories are listed in pages or by size, without the empty ones", async () => {
    const since = Date.now() - 1, prefix = "room:list:";
    for (const name of ["a", "bbb", "c", "dd"]) await a.channel(prefix + name).publish(name);
    await a.user(`${prefix}a`).publish("1234");
    await a.channel(`${prefix}c`).clearHistory();
    const first = await b.histories({ prefix, limit: 2 });
    const sizes = async (query) =>
      (await b.histories({ prefix, ...query })).map(({ kind, bytes }) => kind + bytes);
    expect(first).toMatchObject([{ name: `${prefix}a`, entries: 1, bytes: 1 }, { name: `${prefix}bbb` }]);
    expect(first[0].writtenAt).toBeGreaterThanOrEqual(since);
    for (const after of [first[1].cursor, first[1].name]) {
      expect(await sizes({ after })).toEqual(["channel2", "user4"]);
    }
    expect([await sizes({ order: "bytes", limit: 2 }), await sizes({ kind: "user" })]).toEqual([[
      "user4",
      "channel3",
    ], ["user4"]]);
  });

  test("wrong calls are refused with their reason", async () => {
    for (
      const [call, code, text] of [
        [() => a.channel("room:1").deleteMessage(7), "invalid-option", "at 7"],
        [() => a.channel("plain").clearHistory(), "unsupported", "history"],
        [() => a.histories({ limit: 0 }), "invalid-option", "limit"],
        [() => a.user("bob").erase({ signal: AbortSignal.abort() }), "aborted", "signal"],
      ]
    ) {
      const error = await failureOf(call());
      expect([error.code, error.message]).toEqual([code, expect.stringContaining(text)]);
    }
  });
}

describe("in the embedded store", () => suite());
describe.skipIf(withoutBrokers)("in Redis", () => suite(someRedis));

test("an SDK that does not know deletions gets only the messages of a page, and its new position", () => {
  const [from, ...offsets] = [0, 1, 2, 3].map((count) => offsetOf(7, count));
  const contents = [Uint8Array.of(TOMBSTONE), encodeEntry("stays"), noticeOf([offsets[0]])];
  const entries = contents.map((bytes, at) => ({ offset: offsets[at], time: 1, bytes }));
  const page = new Page("croom", { start: from, entries, end: offsets[2] });
  expect(decodeFeedFrame(page.frameFor("c", sdkProtocol(["history", "deleted"]).histories)).entries.length)
    .toBe(2);
  expect(decodeFeedFrame(page.frameFor("c", sdkProtocol(["history"]).histories))).toMatchObject({
    from,
    to: offsets[2],
    entries: [{ data: "stays", offset: offsets[1] }],
  });
});
