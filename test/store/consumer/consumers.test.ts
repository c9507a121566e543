/** What consumers and `messageId` do together with the other features, on both stores. */
import { describe, expect, test } from "bun:test";
import { collect } from "../../../src/node/observe/metrics.ts";
import { failureOf, numbers } from "../../support/log_nodes.ts";
import { withoutBrokers } from "../../support/redis.ts";
import { backupOf, chunksOf } from "../../support/sim_stores.ts";
import { ALL_EVENTS, Backend, EmbeddedSite, RedisSite } from "./sites.ts";

const TEST_MS = 60_000;
const MESSAGES = { events: ["message"] };

const asUser = (cluster, name, userId, text) =>
  cluster.node.channels.handles.publish(name, text, {}, { connectionId: "c", userId });
const metricOf = (cluster, name) =>
  [...collect(cluster, { start() {} }).values()].flat().find((sample) => sample.name === name)?.value;

for (const [store, Site] of [["the embedded store", EmbeddedSite], ["Redis", RedisSite]]) {
  describe.skipIf(Site === RedisSite && withoutBrokers)(`consumers in ${store}`, () => {
    test("a visit is heard in order, with the user and the offset of each message", async () => {
      await using site = await Site.open(2);
      const backend = await site.consume({ events: ALL_EVENTS }), [a, b] = site.running;
      await site.until("both nodes know the consumer", () => b.cluster.node.consumers.known.length === 1);
      const ann = site.connect(b, "ann"), room = b.cluster.channel("room:1");
      await backend.heard(1);
      await site.settle(room.add(ann.id));
      await backend.heard(3);
      const { offset } = await site.settle(asUser(b.cluster, "room:1", "ann", "héllo"));
      await site.settle(room.publish("typing", { ephemeral: true }));
      await site.settle(Promise.all([a.cluster.user("ann").publish("private"), a.cluster.broadcast("all")]));
      await backend.heard(4);
      await site.settle(a.cluster.channel("live").publish(Uint8Array.of(0, 255)));
      await backend.heard(5);
      await site.settle(room.deleteMessage(offset));
      await site.settle(room.clearHistory());
      await site.settle(room.remove(ann.id));
      await backend.heard(9);
      ann.close();
      await backend.heard(10);
      const none = { channel: null, userId: null, offset: null, data: null },
        channel = "room:1",
        userId = "ann";
      expect(backend.events.map(({ id: _id, time: _time, ...event }) => event)).toEqual([
        { type: "online", userId },
        { type: "occupied", channel },
        { type: "join", channel, userId },
        { type: "message", channel, userId, offset, data: "héllo" },
        { type: "message", channel: "live", data: Uint8Array.of(0, 255) },
        { type: "deleted", channel, offset },
        { type: "deleted", channel },
        { type: "leave", channel, userId },
        { type: "vacated", channel },
        { type: "offline", userId },
      ].map((event) => ({ ...none, ...event })));
      for (const { id, time } of backend.events) {
        expect(id).toMatch(/^\w{1,64}$/);
        expect(Math.abs(time - site.clock.wallTime())).toBeLessThan(60_000);
      }
    }, TEST_MS);

    test("a node's first publications are heard, without waiting for the registration", async () => {
      await using site = await Site.open(0);
      const backend = new Backend(site);
      site.prepare = (cluster) => {
        cluster.consume("archive", MESSAGES, backend.handler);
        site.started = (cluster) => ["room:1", "live"].map((name) => cluster.channel(name).publish(name));
      };
      await site.start(site.machine());
      await backend.heard(2);
      expect(backend.lines.sort()).toEqual(["message live live", "message room:1 room:1"]);
    }, TEST_MS);

    test("a dead consumer stops neither the chat nor another consumer, and later gets one gap", async () => {
      await using site = await Site.open(2);
      const dead = await site.consume({ ...MESSAGES, backlogBytesMax: 50_000 }, "dead", true);
      const alive = await site.consume(MESSAGES, "alive"),
        texts = numbers(0, 600).map((text) => text.padEnd(200));
      await site.settle(
        Promise.all(texts.map((text, at) => site.any.channel(`room:${at % 20}`).publish(text))),
      );
      await alive.heard(600);
      const { cluster } = site.running[1];
      await site.until(
        "the warning",
        () => /"dead" has a full backlog.*see the log of node/.test(cluster.warnings),
      );
      // The failure comes with a node's next heartbeat, and the limit and the metrics with the coordinator's next count.
      let first, backlog, failure;
      await site.until("the failure, and a backlog within its limit", async () => {
        [first, { backlog, failure }] = await site.settle(cluster.consumers());
        return failure !== null && backlog.bytes <= 50_000 && backlog.events + backlog.dropped === 600;
      });
      expect([first.name, first.failure, failure]).toEqual(["alive", null, "the database is down"]);
      expect(backlog.events).toBeGreaterThan(100);
      await site.until(
        "an empty backlog of the other consumer",
        () => metricOf(cluster, "flotilla_consumer_backlog_events") === 0,
      );
      expect(site.log).toContain('a consumer has failed, and gets its events again {"consumer":"dead"');
      dead.isDown = false;
      await dead.heard(backlog.events + 1);
      expect([dead.events[0].type, dead.of("gap").map(({ dropped }) => dropped)]).toEqual(["gap", [
        backlog.dropped,
      ]]);
      expect(dead.events.map(({ data }) => data)).toContain(texts[599]);
      await site.until("no warning", () => !/consumer/.test(cluster.warnings));
    }, TEST_MS);

    test(
      "the store records while no node runs the consumer, also for a guest, until the consumer is removed",
      async () => {
        await using site = await Site.open(1);
        const first = await site.consume(MESSAGES),
          guest = Object.assign(site.machine(), { options: { guest: true } });
        await site.settle(first.consumers[0].stop());
        site.started = (cluster) => ["room:1", "live"].map((name) => cluster.channel(name).publish(name));
        await site.start(guest);
        await site.settle(Promise.all(site.publishing));
        await site.stop(guest);
        await site.until(
          "the end of the lease",
          async () => (await site.settle(site.any.consumers()))[0].nodeId === null,
        );
        expect(await site.settle(site.any.consumers())).toMatchObject([
          { name: "archive", events: ["message"], channels: null, nodeId: null, backlog: { events: 2 } },
        ]);
        const second = await site.consume(MESSAGES);
        await second.heard(2);
        await site.settle(second.consumers[0].stop());
        await site.settle(site.any.channel("room:1").publish("unheard"));
        expect(await site.settle(site.any.removeConsumer("archive"))).toBe(true);
        expect([
          await site.settle(site.any.removeConsumer("archive")),
          await site.settle(site.any.consumers()),
        ])
          .toEqual([false, []]);
        const { logs } = site.any.node;
        await site.until(
          "an empty lease table",
          async () => (await site.settle(logs.archive.backlogs.leaseTable(true))).notes.length === 0,
        );
        await site.pass(50);
        const writes = logs.writes.answered;
        site.connect(site.running[0], "ann");
        await site.settle(site.any.channel("live").publish("unheard"));
        await site.pass(site.leaveDelayMs);
        expect(logs.writes.answered).toBe(writes);
        expect(first.events).toEqual([]);
      },
      TEST_MS,
    );

    test.each(["stop", "kill"])(
      "%s() of a node that holds messages without history is a gap for their consumers only",
      async (end) => {
        await using site = await Site.open(3);
        const live = await site.consume({ ...MESSAGES, channels: ["live"] }, "live");
        const rooms = await site.consume({ ...MESSAGES, channels: ["room:*"] }, "rooms");
        const [a, , c] = site.running;
        await site.settle(a.cluster.channel("live").publish("heard"));
        await live.heard(1);
        const { store } = c.cluster.node.logs;
        store.write = () => Promise.reject(new Error("the store is away"));
        await site.settle(c.cluster.channel("live").publish("held"));
        await site[end](c);
        await live.heard(2);
        await site.settle(a.cluster.channel("room:1").publish("kept"));
        await rooms.heard(1);
        expect([live.lines, rooms.lines]).toEqual([["message live heard", "gap"], ["message room:1 kept"]]);
      },
      TEST_MS,
    );

    test("a node that holds nothing is no gap, even if its shutdown meets the deadline", async () => {
      await using site = await Site.open(3);
      const backend = await site.consume(MESSAGES);
      const [a, , c] = site.running;
      await site.settle(a.cluster.channel("live").publish("before"));
      await site.pass(site.quietMs);
      await site.settle(c.cluster.shutdown({ deadlineMs: 0 }));
      await site.pass(2 * site.quietMs);
      await site.settle(a.cluster.channel("live").publish("after"));
      await backend.heard(2);
      expect(backend.lines).toEqual(["message live before", "message live after"]);
    }, TEST_MS);

    test("a restore is a gap", async () => {
      await using source = await Site.open(1);
      await source.settle(source.any.channel("room:1").publish("kept"));
      const file = await source.settle(backupOf(source.any));
      await using site = await Site.open(1);
      const backend = await site.consume(MESSAGES);
      await site.pass(site.quietMs);
      await site.settle(site.any.restore(chunksOf(file)));
      await backend.heard(1);
      expect(backend.lines[0]).toBe("gap");
    }, TEST_MS);

    test("removing a consumer that runs discards its backlog, and it goes on after one gap", async () => {
      await using site = await Site.open(2);
      const backend = await site.consume({ events: ["message", "online"] }, "archive", true);
      await site.settle(site.any.channel("room:1").publish("poison"));
      await site.until("a failure", () => backend.calls > 0);
      await site.settle(site.any.removeConsumer("archive"));
      backend.isDown = false;
      await backend.heard(1);
      site.connect(site.running[1], "ann");
      await site.settle(site.any.channel("room:1").publish("next"));
      await backend.heard(3);
      expect(backend.lines.sort()).toEqual(["gap", "message room:1 next", "online ann"]);
    }, TEST_MS);

    test("a deploy with other events hands the consumer over, and a rollback hands it back", async () => {
      await using site = await Site.open(2);
      const old = await site.consume(MESSAGES), [a, b] = site.running, next = new Backend(site);
      site.connect(a, "ann");
      await site.settle(old.consumers[1].stop());
      const changed = b.cluster.consume("archive", { events: ["online", "message"] }, next.handler);
      await site.settle(changed.ready);
      await next.heard(1);
      await site.settle(a.cluster.channel("room:1").publish("for the new code"));
      await next.heard(2);
      await site.stop(b);
      await site.settle(a.cluster.channel("room:1").publish("for the old code"));
      await old.heard(1);
      expect([next.lines, old.lines])
        .toEqual([["online ann", "message room:1 for the new code"], ["message room:1 for the old code"]]);
    }, TEST_MS);

    test(
      "a handler that hangs is given up, and a shutdown waits for one that is slow and repeats nothing",
      async () => {
        await using site = await Site.open(2);
        const backend = new Backend(site), signals = [];
        const slow = (cluster) => async (events, { signal }) => {
          if (signals.push(signal) === 1) await new Promise(() => {});
          backend.busy = cluster;
          await new Promise((resolve) => site.clock.timer(200, resolve));
          backend.handler(events);
        };
        for (const { cluster } of site.running) {
          await site.settle(cluster.consume("archive", { ...MESSAGES, timeoutMs: 700 }, slow(cluster)).ready);
        }
        await site.settle(site.any.channel("room:1").publish("1"));
        await site.until("the second call", () => backend.busy !== undefined);
        await site.stop(site.running.find(({ cluster }) => cluster === backend.busy));
        await site.settle(site.any.channel("room:1").publish("2"));
        await backend.heard(2);
        expect([backend.repeats, signals.map(({ aborted }) => aborted)]).toEqual([0, [true, false, false]]);
        expect(site.log).toContain("more than its timeoutMs of 700");
      },
      TEST_MS,
    );

    test("erasing reaches the backlog, also where the history no longer has the message", async () => {
      const channels = { short: { history: { entries: 1 } }, "room:*": { history: { entries: 100 } } };
      await using site = await Site.open(2, 1, { channels });
      const backend = await site.consume({ events: ["message", "deleted"] }, "archive", true),
        first = site.any;
      const secrets = [["short", "ann"], ["live", "ann"], ["room:1", "ann"], ["room:2", "bob"], [
        "room:3",
        "bob",
      ]];
      const published = [];
      for (const [name, userId] of secrets) {
        published.push(await site.settle(asUser(first, name, userId, "a secret")));
      }
      for (const name of ["short", "live", "room:2"]) {
        await site.settle(asUser(first, name, "bob", "harmless"));
      }
      await site.until(
        "the backlog",
        async () => (await site.settle(first.consumers()))[0].backlog.events === 8,
      );
      expect(await site.stores("a secret")).toBe(true);
      const { cluster } = site.running[1];
      await site.settle(Promise.all([
        cluster.user("ann").erase(),
        cluster.channel("room:2").deleteMessage(published[3].offset),
        cluster.channel("room:3").clearHistory(),
      ]));
      await site.until("the bytes are gone", async () => !await site.stores("a secret"));
      backend.isDown = false;
      await backend.heard(6);
      expect(backend.lines.sort()).toEqual([
        ...[1, 2, 3].map((number) => `deleted room:${number}`),
        ...["live", "room:2", "short"].map((name) => `message ${name} bob harmless`),
      ]);
    }, TEST_MS);

    test(
      "erasing a user takes her waiting arrivals and departures, and the failure that names her",
      async () => {
        await using site = await Site.open(2);
        const backend = await site.consume(
          { events: ["online", "offline", "join", "leave"] },
          "archive",
          true,
        );
        const listed = async () => (await site.settle(site.any.consumers()))[0];
        backend.retryAfterMs = 600_000;
        for (const [at, userId] of ["annabel", "bob"].entries()) {
          const client = site.connect(site.running[at], userId);
          await site.until("the failure", async () => (await listed()).failingEvent?.userId === "annabel");
          await site.settle(client.cluster.channel("room:1").add(client.id));
          await site.until("the arrivals", async () => (await listed()).backlog.events === 4 * at + 2);
          client.close();
          await site.until("the departures", async () => (await listed()).backlog.events === 4 * at + 4);
        }
        backend.isDown = false;
        await site.settle(site.any.user("annabel").erase());
        await backend.heard(4);
        expect(backend.lines.sort()).toEqual([
          "join room:1 bob",
          "leave room:1 bob",
          "offline bob",
          "online bob",
        ]);
        await site.until("no failure", async () => (await listed()).failure === null);
        await site.until("the bytes are gone", async () => !await site.stores("annabel"));
      },
      TEST_MS,
    );

    test(
      "a cluster with a consumer and users online takes a restore, which is not reported as messages",
      async () => {
        await using source = await Site.open(1);
        await source.consume(MESSAGES, "other", true);
        await source.settle(source.any.channel("room:1").publish("old", { messageId: "1" }));
        const backup = await source.settle(backupOf(source.any));
        await using site = await Site.open(1);
        const backend = await site.consume({ events: ["message", "online"] });
        site.connect(site.running[0], "ann");
        await backend.heard(1);
        await site.settle(site.any.restore(chunksOf(backup)));
        await site.settle(site.any.channel("room:1").publish("new"));
        await site.until("the message", () => backend.of("message").length > 0);
        // In Redis, a restore counts as a loss.
        expect(backend.lines.filter((line) => line !== "gap")).toEqual(["online ann", "message room:1 new"]);
        expect((await site.settle(site.any.histories())).map(({ name, entries }) => [name, entries])).toEqual(
          [["room:1", 2]],
        );
        expect(await site.settle(site.any.logs())).toEqual([]);
      },
      TEST_MS,
    );

    test(
      "a messageId is kept once through any node, for its channel, and among the latest 10,000",
      async () => {
        await using site = await Site.open(2);
        const [a, b] = site.running.map(({ cluster }) => cluster);
        const publish = (cluster, name, text, messageId) =>
          site.settle(cluster.channel(name).publish(text, { messageId }));
        const { offset } = await publish(a, "room:1", "paid", "order 7");
        await publish(a, "room:1", "later", "order 8");
        expect((await publish(b, "room:1", "paid", "order 7")).offset).toBe(offset);
        expect(await failureOf(publish(b, "room:1", "refunded", "order 7")))
          .toMatchObject({
            code: "conflict",
            message: expect.stringContaining('"order 7" was used for other data'),
          });
        expect((await failureOf(publish(b, "room:1", "x", ""))).code).toBe("invalid-option");
        for (const name of ["room:2", "live"]) await publish(b, name, "paid", "order 7");
        for (const cluster of [a, b]) {
          await site.settle(cluster.user("ann").publish("paid", { messageId: "order 7" }));
        }
        expect((await site.settle(b.histories())).map(({ name, entries }) => [name, entries]))
          .toEqual([["room:1", 2], ["room:2", 1], ["ann", 1]]);
        await site.settle(
          Promise.all(numbers(0, 9_998).map((id) => a.channel("room:1").publish(id, { messageId: id }))),
        );
        expect((await publish(b, "room:1", "paid", "order 7")).offset).toBe(offset);
        await publish(b, "room:1", "one more", "order 9");
        expect((await publish(b, "room:1", "paid", "order 7")).offset).not.toBe(offset);
      },
      TEST_MS,
    );
  });
}

describe("consumers in the embedded store alone", () => {
  test("a backend that is down for ten minutes loses nothing, and is reported after one", async () => {
    await using site = await EmbeddedSite.open(1);
    const backend = await site.consume(MESSAGES, "archive", true), texts = numbers(0, 60);
    for (const text of texts) {
      await site.settle(site.any.channel("room:1").publish(text));
      await site.pass(10_000);
    }
    expect(site.any.warnings).toEqual([
      expect.stringMatching(
        /"archive" is more than a minute behind, and fails on the event.*log of node "n0"$/,
      ),
    ]);
    expect(metricOf(site.any, "flotilla_consumer_backlog_age_seconds")).toBeGreaterThan(590);
    expect(metricOf(site.any, "flotilla_consumer_failures_total")).toBe(backend.calls);
    expect(backend.calls).toBeLessThan(30);
    backend.isDown = false;
    await site.pass(30_000);
    expect(backend.events.map(({ data }) => data)).toEqual(texts);
    expect(metricOf(site.any, "flotilla_consumer_events_total")).toBe(60);
  }, TEST_MS);

  test(
    "a message that is too long for the store is a gap, only for the consumers of its channel",
    async () => {
      await using site = await EmbeddedSite.open(1, 1, { logs: { appendBytesMax: 10_000 } });
      const files = await site.consume({ ...MESSAGES, channels: ["files"] }, "files");
      const others = await site.consume({ ...MESSAGES, channels: ["other"] }, "others");
      await site.settle(site.any.channel("files").publish("x".repeat(10_001)));
      await site.pass(1_000);
      expect([files.lines, others.lines]).toEqual([["gap"], []]);
    },
    TEST_MS,
  );

  test("a user with tabs on two nodes comes online once, and goes offline with the last", async () => {
    await using site = await EmbeddedSite.open(2);
    const backend = await site.consume({ events: ["online", "offline"] });
    for (const tab of site.running.map((machine) => site.connect(machine, "ann"))) {
      await site.pass(site.quietMs);
      expect(backend.lines).toEqual(["online ann"]);
      tab.close();
    }
    await site.pass(site.leaveDelayMs + 200);
    expect(backend.lines).toEqual(["online ann", "offline ann"]);
  }, TEST_MS);

  test("a node whose handler keeps failing leaves the consumer to one whose handler works", async () => {
    await using site = await EmbeddedSite.open(2);
    const backends = site.running.map(() => new Backend(site));
    await site.settle(
      Promise.all(
        site.running.map(({ cluster }, at) =>
          cluster.consume("archive", MESSAGES, backends[at].handler).ready
        ),
      ),
    );
    await site.pass(3_000);
    const first = site.running.findIndex(({ cluster }) =>
      cluster.nodeId === site.any.node.consumers.known[0].nodeId
    );
    for (const [text, broken] of [["one", first], ["two", 1 - first]]) {
      backends.forEach((backend, at) => backend.isDown = at === broken);
      await site.settle(site.any.channel("room:1").publish(text));
      await site.pass(90_000);
      expect(backends[1 - broken].lines).toEqual([`message room:1 ${text}`]);
    }
  }, TEST_MS);

  test(
    "a user who has left a node that is then cut off does not come online when the node returns",
    async () => {
      await using site = await EmbeddedSite.open(3);
      const backend = await site.consume({ events: ["online", "offline"] }), machine = site.running[2];
      const bob = site.connect(machine, "bob");
      await backend.heard(1);
      bob.close();
      await site.cutOff(machine, 2 * site.quietMs);
      await site.pass(2 * site.quietMs);
      expect(backend.lines).toEqual(["online bob", "offline bob"]);
    },
    TEST_MS,
  );

  test("an erasure that is refused leaves the backlog alone", async () => {
    await using site = await EmbeddedSite.open(1);
    const backend = await site.consume(MESSAGES, "archive", true), live = site.any.channel("live");
    await site.settle(live.publish("kept"));
    await site.pass(1_000);
    expect((await failureOf(site.settle(live.clearHistory()))).code).toBe("unsupported");
    backend.isDown = false;
    await backend.heard(1);
    expect(backend.lines).toEqual(["message live kept"]);
  }, TEST_MS);

  test("a backend that refuses long batches still catches up after an outage", async () => {
    await using site = await EmbeddedSite.open(1);
    const backend = Object.assign(new Backend(site), { isDown: true }), texts = numbers(0, 3_000);
    await site.settle(
      site.any.consume("archive", MESSAGES, (events) => {
        if (events.length > 100) throw new Error("413 Content Too Large");
        backend.handler(events);
      }).ready,
    );
    await site.settle(Promise.all(texts.map((text) => site.any.channel("room:1").publish(text))));
    await site.pass(120_000);
    backend.isDown = false;
    await backend.heard(3_000);
    expect(backend.events.map(({ data }) => data)).toEqual(texts);
    expect(backend.calls).toBeLessThan(100);
  }, TEST_MS);

  test("a messageId survives a restart, and is forgotten after five minutes", async () => {
    await using site = await EmbeddedSite.open(1);
    const publish = async () =>
      (await site.settle(site.any.channel("room:1").publish("paid", { messageId: "7" }))).offset;
    const offset = await publish(), [machine] = site.running;
    await site.stop(machine);
    await site.pass(280_000);
    await site.start(machine);
    expect(await publish()).toBe(offset);
    await site.pass(20_000);
    expect(await publish()).not.toBe(offset);
  }, TEST_MS);

  test("a backlog takes no room from the histories of a full store, and gives none to them", async () => {
    await using site = await EmbeddedSite.open(1, 1, { logs: { bytesMax: 100_000, countMax: 2 } });
    const backend = await site.consume({ events: ["message", "online"] }, "archive", true);
    for (const userId of numbers(0, 50)) site.connect(site.running[0], userId);
    for (const text of numbers(0, 300)) {
      await site.settle(site.any.channel("room:1").publish(text.padEnd(1_000)));
    }
    expect((await site.settle(site.any.histories()))[0].entries).toBeGreaterThan(90);
    backend.isDown = false;
    await backend.heard(350);
    expect([backend.of("message").length, backend.of("gap")]).toEqual([300, []]);
  }, TEST_MS);

  test(
    "a new node takes over the backlog and the presence records from nodes that then leave for good",
    async () => {
      await using site = await EmbeddedSite.open(1);
      const backend = await site.consume({ events: ALL_EVENTS }, "archive", true), [old] = site.running;
      site.connect(old, "ann");
      for (const text of numbers(0, 300)) {
        await site.settle(site.any.channel("room:1").publish(text.padEnd(10_000)));
      }
      site.prepare = (cluster) => cluster.consume("archive", { events: ALL_EVENTS }, backend.handler);
      await site.start(site.machine());
      await site.whole();
      await site.stop(old);
      backend.isDown = false;
      await backend.heard(302);
      expect(backend.lines.filter((line) => !line.startsWith("message"))).toEqual([
        "online ann",
        "offline ann",
      ]);
    },
    TEST_MS,
  );

  test("a cluster that is recovered from one node tells of a gap, and knows who is online", async () => {
    await using site = await EmbeddedSite.open(3);
    const backend = await site.consume({ events: ["online", "offline"] }), [a, ...others] = site.running;
    for (const [at, machine] of site.running.entries()) site.connect(machine, `user${at}`);
    await backend.heard(3);
    await site.pass(2_000);
    for (const machine of others) await site.kill(machine);
    await site.pass(20_000);
    await site.settle(a.cluster.recover());
    await backend.heard(6);
    await site.pass(site.quietMs);
    expect(backend.lines.slice(3).sort()).toEqual(["gap", "offline user1", "offline user2"]);
  }, TEST_MS);

  test.each([
    ["a name with a space", ["my archive", MESSAGES, () => {}], /"my archive": use a name such as/],
    ["an unknown event", ["a", { events: ["messages"] }, () => {}], /list of message, deleted.*"messages"/],
    ["no events", ["a", {}, () => {}], /events must have at least one of message/],
    [
      "a pattern that is no list",
      ["a", { ...MESSAGES, channels: "room:*" }, () => {}],
      /list of patterns.*"room:\*"/,
    ],
    ["no handler", ["a", MESSAGES], /handler must be a function, not undefined/],
    ["a name that is taken", ["archive", MESSAGES, () => {}], /this node has one of this name/],
  ])("refuses %s", async (_, words, message) => {
    await using site = await EmbeddedSite.open(1);
    await site.consume({ events: [" message", "gap", ""] });
    expect(() => site.any.consume(...words)).toThrow(message);
  });
});
