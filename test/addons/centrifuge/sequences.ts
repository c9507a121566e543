/** What Centrifugo's clients keep through tunnels, deploys and the life of a history. */
import { expect, test } from "bun:test";
import { setTimeout as sleep } from "node:timers/promises";
import { logNameOf } from "../../../src/delivery/channel/history/rules.ts";
import { until } from "../../support/until.ts";
import { ENCODINGS, startSite } from "./site.ts";

const TEST_MS = 30_000;
const range = (from, to) => Array.from({ length: to - from }, (_, at) => from + at);
const publishAll = (target, values) =>
  Promise.all(values.map((each) => target.publish(JSON.stringify(each))));
const recoveries = ({ subscribed }) =>
  subscribed.filter(({ wasRecovering }) => wasRecovering).map(({ recovered }) => recovered);

/** The store does that long after the last message. */
const expire = (cluster, name) => cluster.node.logs.store.write(logNameOf(`c${name}`), { kind: "delete" });

export function sequences(storeOf) {
  const start = (count, options) => startSite(count, { logs: { store: storeOf() }, ...options });

  test(
    "both encodings and the SDK share a room through two deploys, and get each message once and in order",
    async () => {
      await using site = await start(3);
      const visitors = await Promise.all(
        ENCODINGS.map((encoding) => site.visitor(encoding, site.nodes[0], { sub: encoding }).connect()),
      );
      const rooms = await Promise.all(visitors.map((each) => each.join("room:1")));
      const sdk = await site.sdk(site.nodes[2], "room:1");
      let next = 0;
      for (const [leaving, staying] of [[0, 1], [1, 2]]) {
        for (const [at, { sub }] of rooms.entries()) await sub.publish(visitors[at].encode({ n: next++ }));
        for (const visitor of visitors) visitor.node = site.nodes[staying];
        let hasLeft = false;
        const left = site.clusters[leaving].shutdown().then(() => site.nodes[leaving].listener.close()).then(
          () => hasLeft = true,
        );
        while (!hasLeft) await sdk.channel.publish(JSON.stringify({ n: next++ })).then(() => sleep(2));
        await left;
        await site.add(`new${leaving}`);
        for (const room of rooms) await room.has(next);
      }
      await until("the SDK has all", () => sdk.data.length === next);
      const all = range(0, next).map((n) => ({ n }));
      expect(sdk.data).toEqual(all.map((each) => JSON.stringify(each)));
      for (const room of rooms) {
        expect(room.data).toEqual(all);
        expect(room.publication.map(({ offset }) => offset)).toEqual(range(1, next + 1));
        expect(recoveries(room)).not.toContain(false);
      }
      expect(visitors[0].seen.connecting.slice(1).map(({ code }) => code)).toEqual([3001, 3001]);
      expect(rooms[0].publication[1].info).toMatchObject({ user: "protobuf" });
    },
    TEST_MS,
  );

  test.each(ENCODINGS)(
    "%s: a room that began empty recovers on another node, also more than a reply holds",
    async (encoding) => {
      await using site = await start(2);
      const ann = await site.visitor(encoding, site.nodes[0]).connect(), seen = await ann.join("room:1");
      const room = site.clusters[0].channel("room:1");
      await publishAll(room, [0, 1]);
      await seen.has(2);
      ann.client.disconnect();
      await room.publish("-1", { except: "nobody" }).then(({ offset }) => room.deleteMessage(offset));
      await publishAll(room, range(2, 700));
      await ann.connect(site.nodes[1]);
      await publishAll(room, range(700, 720));
      await seen.has(720);
      expect([seen.data, recoveries(seen), seen.subscribed[1].hasRecoveredPublications]).toEqual([
        range(0, 720),
        [true],
        true,
      ]);
    },
    TEST_MS,
  );

  test("a client that has missed too much is told so, and gets all that is kept", async () => {
    await using site = await start(1);
    const ann = await site.visitor("json", site.nodes[0]).connect(), seen = await ann.join("short");
    const room = site.clusters[0].channel("short");
    for (const missed of [[1, 2, 3], [5]]) {
      ann.client.disconnect();
      await publishAll(room, missed);
      await ann.connect();
      await seen.sub.ready();
      await publishAll(room, [missed.at(-1) + 1]);
      await until("the new one", () => seen.data.at(-1) === missed.at(-1) + 1);
    }
    expect([seen.data, recoveries(seen)]).toEqual([[2, 3, 4, 5, 6], [false, true]]);
  }, TEST_MS);

  test(
    "a history that expires and begins again loses nothing, in a client's subscription and in the server's",
    async () => {
      await using site = await start(1);
      const [ann, bob] = [
        site.visitor("protobuf", site.nodes[0]),
        site.visitor("json", site.nodes[0], { sub: "bob", channels: ["brief"] }),
      ];
      const both = [await (await ann.connect()).join("brief"), (await bob.connect()).seen],
        room = site.clusters[0].channel("brief");
      await publishAll(room, [1, 2, 3]);
      for (const seen of both) await seen.has(3);
      await expire(site.clusters[0], "brief");
      await publishAll(room, [4]);
      for (const seen of both) await seen.has(4);
      for (const { client } of [ann, bob]) client.disconnect();
      await publishAll(room, [5, 6, 7, 8]);
      await Promise.all([ann.connect(), bob.connect()]);
      for (const seen of both) {
        await seen.has(8);
        expect([seen.data, recoveries(seen).at(-1)]).toEqual([range(1, 9), true]);
      }
    },
    TEST_MS,
  );

  test("a position of an expired history is not mistaken for one of the next", async () => {
    await using site = await start(1);
    await site.clusters[0].channel("brief").publish("0");
    const ann = await site.visitor("json", site.nodes[0]).connect(), seen = await ann.join("brief");
    const room = site.clusters[0].channel("brief");
    await publishAll(room, [1]);
    await seen.has(1);
    ann.client.disconnect();
    await expire(site.clusters[0], "brief");
    await publishAll(room, [2, 3, 4]);
    await ann.connect();
    await seen.has(4);
    expect([seen.data, recoveries(seen)]).toEqual([[1, 2, 3, 4], [false]]);
  }, TEST_MS);

  test.each(ENCODINGS)(
    "%s: the inbox and the server's subscriptions recover, and another user gets neither",
    async (encoding) => {
      await using site = await start(2, { users: { history: { entries: 100 } } });
      let claims = { channels: ["room:ann"] };
      const ann = await site.visitor(encoding, site.nodes[0], () => claims).connect(),
        { seen } = ann,
        [cluster] = site.clusters;
      await cluster.user("ann").publish("1");
      await seen.has(1);
      ann.client.disconnect();
      await Promise.all([
        cluster.user("ann").publish("2"),
        cluster.channel("room:ann").publish("3"),
        publishAll(cluster.user("bob"), [7, 8, 9]),
      ]);
      await ann.connect(site.nodes[1]);
      await seen.has(3);
      expect(seen.publication.map(({ channel, data }) => `${channel} ${ann.decode(data)}`).sort())
        .toEqual(["flotilla:inbox:ann 1", "flotilla:inbox:ann 2", "room:ann 3"]);
      ann.client.disconnect();
      await Promise.all([cluster.user("ann").publish("4"), cluster.channel("room:ann").publish("5")]);
      claims = { sub: "carl", channels: [] };
      ann.client.setToken("");
      await ann.connect();
      await cluster.user("carl").publish("6");
      await seen.has(4);
      expect([seen.data.slice(3), seen.unsubscribed.map(({ channel }) => channel).sort()]).toEqual([[6], [
        "flotilla:inbox:ann",
        "room:ann",
      ]]);
    },
    TEST_MS,
  );

  test.each(ENCODINGS)("%s: history() pages in both directions", async (encoding) => {
    await using site = await start(1);
    const ann = await site.visitor(encoding, site.nodes[0]).connect(),
      room = site.clusters[0].channel("room:1");
    const page = async (options) =>
      (await ann.client.history("room:1", options)).publications.map(({ data }) => ann.decode(data));
    const empty = await ann.client.history("room:1", { limit: -1 });
    const published = await publishAll(room, range(1, 8));
    await room.deleteMessage(published[3].offset);
    const { epoch, publications } = await ann.client.history("room:1"), since = { epoch, offset: 3 };
    expect([empty.publications, publications]).toEqual([[], []]);
    expect(await page({ limit: -1, since: { epoch: empty.epoch, offset: 0 } })).toEqual([1, 2, 3, 5, 6, 7]);
    expect([await page({ limit: 2 }), await page({ limit: 2, since })]).toEqual([[1, 2], [5, 6]]);
    expect([await page({ limit: 2, reverse: true }), await page({ limit: 9, since, reverse: true })]).toEqual(
      [[7, 6], [2, 1]],
    );
    expect(await page({ limit: 1, since: { epoch: "other", offset: 3 } }).catch(({ code }) => code)).toBe(
      112,
    );
    expect(
      await ann.client.history("lobby").catch(({ code, message }) => [code, /option channels/.test(message)]),
    ).toEqual([108, true]);
  }, TEST_MS);
}
