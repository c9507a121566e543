/** What a client on a slow network gets while somebody floods one of its channels. Time is virtual. */
import { describe, expect, test } from "bun:test";
import {
  CAPABILITIES,
  decodeToClient,
  DROPPED,
  encodeCapabilities,
  encodeRequest,
  encodeSubscribe,
  TOPIC,
} from "../../../src/protocol/sdk/frames.ts";
import { FakeSink } from "../../support/fake_sink.ts";
import { openClient } from "../../support/open_client.ts";
import { SimCluster } from "../../support/sim_cluster.ts";

const PICTURE = "x".repeat(500_000);
/** 4 Mbit/s. */
const PHONE_BYTES_PER_MS = 500;
const OF_EARLIER_SDK = CAPABILITIES.filter((name) => name !== DROPPED && name !== "latest");

class Site {
  sim = new SimCluster(1);
  #phones = [];

  static async start(options = {}) {
    const site = new Site();
    site.node = await site.sim.node("a", options);
    site.cluster = site.node.cluster;
    await site.sim.clock.runUntil(() => site.cluster.ready);
    return site;
  }

  /** `heard` has a short text for each frame: `room: hi`, `dropped room`, or a direct message. */
  async phone(
    id,
    channels,
    { capabilities = CAPABILITIES, bytesPerMs = PHONE_BYTES_PER_MS, isSdk = true } = {},
  ) {
    const socket = new FakeSink(this.node.clock, bytesPerMs), heard = [];
    const events = openClient(this.cluster, id, {
      isSdk,
      identity: { userId: id },
      handlers: { authorize: () => true },
      socket: Object.assign(socket, { terminate: () => socket.cut() }),
    });
    const ask = (topic, data) =>
      events.message(encodeRequest({ number: ++number, ageMs: 0, sender: new Uint8Array(12), topic, data }));
    let number = 0;
    socket.onDrain = () => events.drain();
    socket.onReceived = (data) => heard.push(...described(data));
    if (isSdk) events.message(encodeCapabilities(capabilities));
    for (const name of channels) ask(TOPIC.subscribe, encodeSubscribe(name));
    await this.sim.clock.advance(20);
    heard.length = 0;
    this.#phones.push(events);
    return { socket, heard, ask };
  }

  /** Publishes ten pictures a second. */
  async flood(name, pictures, meanwhile = (_at) => {}) {
    for (let at = 0; at < pictures; at++) {
      void this.cluster.channel(name).publish(`${at} ${PICTURE}`);
      meanwhile(at);
      await this.sim.clock.advance(100);
    }
  }

  async [Symbol.asyncDispose]() {
    for (const events of this.#phones) events.close(1000, "");
    await this.sim.stop();
  }
}

function described(data) {
  const short = (text) => text.slice(0, 20).replace(/ x+$/, "");
  if (typeof data === "string") return [short(data)];
  const frame = decodeToClient(data);
  if (frame.kind === "publication") return [`${frame.channel}: ${short(frame.data)}`];
  if (frame.kind === "entries") return frame.entries.map(({ data }) => `${frame.feed}: ${short(data)}`);
  if (frame.kind === "dropped") return [`dropped ${frame.channel}`];
  return frame.kind === "missed" || frame.kind === "reply" ? [frame.kind] : [];
}

const starting = (heard, prefix) => heard.filter((each) => each.startsWith(prefix));
const numbered = (prefix, count) => Array.from({ length: count }, (_, at) => `${prefix}${at}`);

describe("an SDK client that is slower than a member of its channel", () => {
  test.each(["close", "drop", "wait"])(
    "stays, and gets all but the publications of that channel, with slowConsumer %s",
    async (slowConsumer) => {
      await using site = await Site.start({ slowConsumer });
      const { cluster } = site, { socket, heard } = await site.phone("ann", ["room", "quiet"]);
      await site.flood("room", 60, (at) => {
        void cluster.channel("quiet").publish(`${at}`);
        void cluster.user("ann").publish(`${at}`);
        void cluster.routeMessage("ann", `direct ${at}`);
      });
      await site.sim.clock.advance(30_000);
      expect(socket.closedWith).toBe(undefined);
      expect(starting(heard, "quiet")).toEqual(numbered("quiet: ", 60));
      expect(starting(heard, ":")).toEqual(numbered(": ", 60));
      expect(starting(heard, "direct")).toEqual(numbered("direct ", 60));
      expect([...new Set(starting(heard, "dropped"))]).toEqual(["dropped room"]);
      expect([cluster.stats().queuedBytes, cluster.node.outboxes.memory.used]).toEqual([0, 0]);
    },
  );

  test("is told of each gap before the next publication, and ends with the newest one", async () => {
    await using site = await Site.start();
    const { heard } = await site.phone("ann", ["room"]);
    await site.flood("room", 60);
    await site.sim.clock.advance(30_000);
    let next = 0;
    for (const [at, each] of heard.entries()) {
      if (each === "dropped room") continue;
      const number = Number(each.slice("room: ".length));
      expect([number, heard[at - 1] === "dropped room"]).toEqual([number, number > next]);
      next = number + 1;
    }
    expect(next).toBe(60);
  });

  test("gets one notice, however long it has read nothing", async () => {
    await using site = await Site.start();
    const { socket, heard } = await site.phone("ann", ["room"]);
    socket.bytesPerMs = 0;
    await site.flood("room", 200);
    expect(site.cluster.stats().queuedBytes).toBeLessThan(10_000_000);
    socket.bytesPerMs = 100_000;
    await site.sim.clock.advance(1_000);
    expect(starting(heard, "dropped")).toEqual(["dropped room"]);
  });

  test("gets a whole burst that it can read, if nothing else waits", async () => {
    await using site = await Site.start();
    const { heard } = await site.phone("ann", ["room"]);
    for (let at = 0; at < 20; at++) void site.cluster.channel("room").publish(`${at} ${PICTURE}`);
    await site.sim.clock.advance(30_000);
    expect(heard).toEqual(numbered("room: ", 20));
  });

  test.each(["direct", "reply"])("gets a %s in time that waits behind a burst", async (kind) => {
    await using site = await Site.start();
    const { heard, ask } = await site.phone("ann", ["room"]);
    for (let at = 0; at < 20; at++) void site.cluster.channel("room").publish(`${at} ${PICTURE}`);
    await site.sim.clock.advance(10);
    if (kind === "direct") void site.cluster.routeMessage("ann", "direct");
    else ask(TOPIC.fence, "");
    await site.sim.clock.advance(kind === "direct" ? 5_000 : 10_000);
    expect(heard.slice(-2)).toEqual([kind, "dropped room"]);
  });

  test("is not closed when the publications for many such clients fill the node's memory", async () => {
    await using site = await Site.start({ clientBytesMax: 64_000_000 });
    const phones = [];
    for (const id of numbered("phone", 30)) phones.push(await site.phone(id, ["room"]));
    await site.flood("room", 60, (at) => void site.cluster.user("phone0").publish(`${at}`));
    await site.sim.clock.advance(30_000);
    expect(phones.filter(({ socket }) => socket.closedWith !== undefined).length).toBe(0);
    expect(starting(phones[0].heard, ":")).toEqual(numbered(": ", 60));
    expect(site.cluster.node.outboxes.memory.used).toBe(0);
  });

  test("is still closed if the messages to itself fill its queue", async () => {
    await using site = await Site.start();
    const { socket } = await site.phone("ann", ["room"]);
    await site.flood("room", 40, () => void site.cluster.user("ann").publish(PICTURE));
    expect(socket.closedWith?.code).toBe(4008);
  });

  test.each([["without history", "room"], ["with history", "kept"]])(
    "gets its inbox and its latest values while a channel %s is flooded",
    async (_, name) => {
      const history = { history: { entries: 100 } };
      const channels = { kept: history, gauge: { latest: true } };
      await using site = await Site.start({ raft: true, allowInMemory: true, channels, users: history });
      const { cluster } = site, { socket, heard } = await site.phone("ann", [name, "gauge"]);
      await site.flood(name, 80, (at) => {
        if (at !== 20) return;
        void cluster.user("ann").publish("note");
        void cluster.channel("gauge").publish("42");
      });
      expect(heard.filter((each) => /^(uann|gauge)/.test(each)).sort()).toEqual(["gauge: 42", "uann: note"]);
      expect(socket.closedWith).toBe(undefined);
    },
  );
});

describe("a client that does not know the frame `dropped`", () => {
  test("gets `missed` instead, if it is an SDK that has subscribed by itself", async () => {
    await using site = await Site.start();
    const { socket, heard } = await site.phone("ann", ["room"], { capabilities: OF_EARLIER_SDK });
    await site.flood("room", 40);
    expect([socket.closedWith, heard.includes("missed")]).toEqual([undefined, true]);
  });

  test.each([["an SDK that the server has added", true], ["a plain client", false]])(
    "is closed if it is %s",
    async (_, isSdk) => {
      await using site = await Site.start();
      const { socket } = await site.phone("ann", [], { capabilities: OF_EARLIER_SDK, isSdk });
      await site.sim.settle(site.cluster.channel("room").add("ann"));
      await site.flood("room", 40);
      expect(socket.closedWith?.code).toBe(4008);
    },
  );
});
