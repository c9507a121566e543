/** An event that the handler refuses. model.ts has the same among crashes and deploys, also in Redis. */
import { expect, test } from "bun:test";
import { failureOf } from "../../support/log_nodes.ts";
import { Backend, EmbeddedSite } from "./sites.ts";

const TEST_MS = 60_000;
const MESSAGES = { events: ["message"] };

async function publish(site, ...texts) {
  const all = await site.settle(Promise.all(texts.map((text) => site.any.channel("room:1").publish(text))));
  return all.map(({ offset }) => offset);
}

const listed = async (site, { cluster } = site.running[0]) => (await site.settle(cluster.consumers()))[0];

test(
  "every node names the event that fails alone, whichever runs the consumer, until it is skipped",
  async () => {
    await using site = await EmbeddedSite.open(3);
    const backend = await site.consume(MESSAGES), tenants = new Set();
    backend.poisons.add("pöison");
    const [, offset] = await publish(site, "before", "pöison", "after");
    await site.until("the name", async () => (await listed(site)).failingEvent !== null);
    const event = (await listed(site)).failingEvent, { id } = event;
    expect(event).toEqual({ id, type: "message", channel: "room:1", userId: null, offset, bytes: 7 });
    expect(site.any.warnings).toEqual([]);
    for (let turn = 0; turn < 60; turn++, await site.pass(300)) {
      const { failure, failingEvent, nodeId } = await listed(site, site.running[turn % 3]);
      expect([failure, failingEvent]).toEqual(["poison", event]);
      if (nodeId !== null) tenants.add(nodeId);
    }
    expect(tenants.size).toBe(3);
    expect(site.log).toContain(JSON.stringify(event).slice(1, -1));
    for (const { cluster } of site.running) {
      expect(cluster.warnings.join()).toContain(`"archive" fails on the event "${id}"`);
      expect(cluster.warnings.join()).not.toMatch(/room:1|poison/);
    }
    expect(await failureOf(site.settle(site.any.skipEvent("archive", "other"))))
      .toMatchObject({ code: "not-found", message: expect.stringContaining(id) });
    await site.settle(site.any.skipEvent("archive", id));
    await site.pass(2_000);
    await site.settle(site.any.skipEvent("archive", id));
    expect(backend.lines).toEqual(["message room:1 before", "gap", "message room:1 after"]);
    expect(backend.events[1]).toMatchObject({ dropped: 1, skipped: event });
    expect([(await listed(site)).failingEvent, site.any.warnings, backend.repeats]).toEqual([null, [], 0]);
  },
  TEST_MS,
);

test("a gap is skipped neither by an operator nor by itself", async () => {
  await using site = await EmbeddedSite.open(1, 1, { logs: { appendBytesMax: 10_000 } });
  const backend = await site.consume({ ...MESSAGES, skipAfterMs: 1_000 });
  backend.poisons.add(null);
  await site.settle(site.any.channel("live").publish("x".repeat(10_001)));
  await site.pass(1_000);
  await publish(site, "after");
  await site.pass(60_000);
  const { id } = (await listed(site)).failingEvent;
  expect((await failureOf(site.settle(site.any.skipEvent("archive", id)))).code).toBe("conflict");
  expect(backend.events).toEqual([]);
}, TEST_MS);

test("skipAfterMs skips an event after that time, and only if the next one succeeds", async () => {
  await using site = await EmbeddedSite.open(2);
  const backend = await site.consume({ ...MESSAGES, skipAfterMs: 20_000 });
  backend.poisons.add("first").add("second");
  await publish(site, "first", "1", "2");
  await site.pass(20_000);
  expect(backend.events).toEqual([]);
  await backend.heard(3);
  await publish(site, "second");
  await site.pass(90_000);
  expect([backend.lines, backend.repeats]).toEqual([["message room:1 1", "gap", "message room:1 2"], 0]);
  await publish(site, "3");
  await backend.heard(5);
}, TEST_MS);

test.each([20, 21])("skipAfterMs skips nothing in an outage that ends after %d calls", async (calls) => {
  await using site = await EmbeddedSite.open(1);
  const backend = new Backend(site);
  const handler = (events) => (backend.isDown = backend.calls < calls, backend.handler(events));
  await site.settle(site.any.consume("archive", { ...MESSAGES, skipAfterMs: 1_000 }, handler).ready);
  await publish(site, "1", "2", "3");
  await site.pass(300_000);
  expect([backend.events.map(({ data }) => data).sort(), backend.repeats]).toEqual([["1", "2", "3"], 0]);
}, TEST_MS);

test.each([20, 21])(
  "skipAfterMs skips nothing while one of two replicas is back after %d calls",
  async (calls) => {
    await using site = await EmbeddedSite.open(1);
    const backend = new Backend(site);
    const handler = (
      events,
    ) => (backend.isDown = backend.calls < calls || backend.calls % 2 === 0, backend.handler(events));
    await site.settle(site.any.consume("archive", { ...MESSAGES, skipAfterMs: 1_000 }, handler).ready);
    await publish(site, "1", "2", "3");
    await site.pass(300_000);
    expect(backend.events.map(({ data }) => data).sort()).toEqual(["1", "2", "3"]);
  },
  TEST_MS,
);

test("all nodes keep the pause for which the handler asks, until an operator ends it", async () => {
  await using site = await EmbeddedSite.open(2);
  const backend = await site.consume({ ...MESSAGES, skipAfterMs: 1_000 }, "archive", true);
  backend.retryAfterMs = 10_000;
  await publish(site, "1", "2");
  await site.pass(65_000);
  expect(backend.calls).toBe(7);
  backend.retryAfterMs = Infinity;
  await site.pass(10_000);
  backend.isDown = false;
  await site.pass(60_000);
  expect(backend.calls).toBe(8);
  await site.settle(site.any.retryConsumer("archive"));
  await site.pass(1_000);
  expect(backend.lines).toEqual(["message room:1 1", "message room:1 2"]);
}, TEST_MS);

test("deleting the message that fails ends the failure", async () => {
  await using site = await EmbeddedSite.open(1);
  const backend = await site.consume(MESSAGES);
  backend.poisons.add("poison");
  const [offset] = await publish(site, "poison");
  await site.until("the warning", () => site.any.warnings.length > 0);
  await site.settle(site.any.channel("room:1").deleteMessage(offset));
  await site.pass(1_000);
  expect([(await listed(site)).failure, site.any.warnings, backend.events]).toEqual([null, [], []]);
}, TEST_MS);
