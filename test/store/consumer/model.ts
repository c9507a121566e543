/**
 * Draws what users, operators and faults do, and compares what the consumers have heard with what has happened: each
 * message once and in order, a gap for each skipped one and no other unless a node has vanished, and
 * arrivals and departures that alternate and end in the truth.
 */
import { expect } from "bun:test";
import { randomBelow, seededRandom } from "../../../src/lib/random.ts";
import { ALL_EVENTS, Backend } from "./sites.ts";

const USERS = ["ann", "bob", "cy", "dé e"];
const ROOMS = ["room:1", "room:2", "room:ü *"];
const LIVE = "live:1";
const CHANNELS = [...ROOMS, LIVE, "unheard"];
const ARRIVALS = {
  online: "online",
  offline: "online",
  join: "join",
  leave: "join",
  occupied: "occupied",
  vacated: "occupied",
};

const STEPS = {
  connect: (model) => model.connect(model.pick(USERS), [model.pick(CHANNELS)]),
  "connect again": (model) => model.connect(model.pick(USERS), [model.pick(ROOMS), LIVE]),
  "connect without a user": (model) => model.connect(null, [model.pick(ROOMS)]),
  close: (model) => model.close(model.pick(model.clients)),
  async unsubscribe(model) {
    // It counts at once, and would overtake an arrival that another node has seen in the same moment.
    await model.site.pass(model.site.leaveDelayMs / 5);
    const client = model.pick(model.clients), name = client?.channels.pop();
    if (name !== undefined) await model.site.settle(client.cluster.channel(name).remove(client.id));
    model.noteAbsences();
  },
  async reconnect(model) {
    const client = model.pick(model.clients);
    if (client === undefined) return;
    client.close();
    await model.site.pass(model.below(model.site.leaveDelayMs / 4));
    await model.reconnect([client]);
  },
  chat: (model) => model.site.settle(model.chat()),
  async delete(model) {
    const room = model.site.any.channel(model.pick(ROOMS));
    const message = model.pick(await model.site.settle(room.history()));
    if (message === undefined) return;
    await model.site.settle(room.deleteMessage(message.offset));
    model.deleted.add(message.data);
  },
  async "backend fails"(model) {
    model.backends[0].isDown = true;
    await model.site.settle(model.chat());
    await model.take(model.pick(["connect", "close", "delete", "deploy"]));
    model.backends[0].isDown = false;
  },
  /** An operator skips it for the first consumer. The second skips it by itself. */
  async poison(model) {
    const { site, backends } = model, chat = model.chat(), room = model.pick(ROOMS), text = model.newText();
    for (const { poisons } of backends) poisons.add(text);
    const { offset } = await site.settle(site.any.channel(room).publish(text));
    model.skipped.push({ channel: room, offset, text });
    await site.settle(chat);
    await site.settle(site.any.channel(room).publish(model.newText()));
    const { failingEvent } = await model.listed(({ failingEvent }) =>
      failingEvent?.offset === offset && failingEvent.channel === room
    );
    if (model.below(2) === 0) await model.take(model.pick(["deploy", "kill"]));
    await site.settle(model.pick(site.running).cluster.skipEvent("backend0", failingEvent.id));
    await model.take(model.pick(["deploy", "kill", "chat"]));
    await model.check();
  },
  async "backend is busy"(model) {
    const { site, backends: [backend] } = model;
    await model.check();
    Object.assign(backend, { isDown: true, retryAfterMs: 3_600_000 });
    await site.settle(site.any.channel(model.pick(ROOMS)).publish(model.newText()));
    await model.listed(({ failure }) => failure !== null);
    const { calls } = Object.assign(backend, { isDown: false, retryAfterMs: undefined });
    await model.take(model.pick(["deploy", "kill", "chat"]));
    expect(backend.calls).toBe(calls);
    await site.settle(model.pick(site.running).cluster.retryConsumer(backend.name));
    await model.check();
  },
  "second consumer": (model) => model.backends.length === 1 && model.addBackend(),
  async deploy(model) {
    const machine = model.pick(model.site.running), { cluster } = machine, chat = model.chat(machine);
    const moving = model.clients.filter((client) => client.cluster === cluster);
    await model.reconnect(moving, machine);
    for (const client of moving) client.close();
    await model.site.stop(machine);
    await model.site.start(model.site.hasDisks ? machine : model.site.machine());
    await model.site.settle(chat);
  },
  async kill(model) {
    const machine = model.pick(model.site.running), { cluster } = machine;
    const chat = model.chat(), lost = model.clients.filter((client) => client.cluster === cluster);
    await model.site.pass(model.below(60));
    await model.site.kill(machine);
    model.killed.add(cluster);
    const returning = lost.filter(() => model.below(2) === 0);
    model.forget(lost.filter((client) => !returning.includes(client)));
    await model.reconnect(returning);
    if (model.below(2) === 0) await model.site.pass(model.site.quietMs);
    await model.site.start(machine);
    await model.site.settle(chat);
  },
  async "kill all"(model) {
    const machines = model.site.running;
    for (const machine of machines) {
      model.killed.add(machine.cluster);
      await model.site.kill(machine);
    }
    const returning = model.clients.filter(() => model.below(2) === 0);
    model.forget(model.clients.filter((client) => !returning.includes(client)));
    if (model.site.hasDisks) await model.site.pass(model.below(60_000));
    await model.site.start(...machines);
    await model.reconnect(returning);
  },
  async "cut off"(model) {
    const machine = model.pick(model.site.running), all = model.clients;
    model.forget(all.filter(({ cluster }) => cluster === machine.cluster));
    const chat = model.chat(machine);
    model.hasCutOff = true;
    await model.site.cutOff(machine, model.below(2 * model.site.quietMs));
    await model.site.settle(chat);
    model.clients = all;
    await model.check();
    model.noteAbsences();
  },
  check: (model) => model.check(),
};

class Model {
  clients = [];
  backends = [];
  taken = [];
  /** The messages that were acknowledged, and the node of each in a channel without history. */
  acknowledged = new Set();
  passed = new Map();
  deleted = new Set();
  skipped = [];
  killed = new Set();
  hasCutOff = false;
  /** How often each subject was really gone. */
  absences = new Map();
  #present = new Set();
  #messages = 0;

  constructor(site, seed) {
    this.site = site;
    this.random = seededRandom(seed);
    site.prepare = (cluster) => this.backends.forEach((backend) => this.#consume(cluster, backend));
  }

  below = (count) => randomBelow(this.random, Math.ceil(count));
  pick = (items) => items.length === 0 ? undefined : items[this.below(items.length)];

  newText = () => `${this.#messages++}`;

  /** Resolves with the first consumer, once a node lists it as `isWanted`. */
  async listed(isWanted) {
    const { cluster } = this.pick(this.site.running);
    let info;
    await this.site.until(
      "a failure",
      async () => isWanted(info = (await this.site.settle(cluster.consumers()))[0]),
    );
    return info;
  }

  async addBackend() {
    const backend = Object.assign(new Backend(), {
      name: `backend${this.backends.length}`,
      since: this.#messages,
    });
    this.backends.push(backend);
    await this.site.settle(
      Promise.all(this.site.running.map(({ cluster }) => this.#consume(cluster, backend).ready)),
    );
  }

  #consume(cluster, { name, handler }) {
    const skipAfterMs = name === "backend0" ? undefined : 1_000;
    return cluster.consume(
      name,
      { events: ALL_EVENTS, channels: ["room:*", "l*v*:1"], skipAfterMs },
      async (events) => {
        if (!this.killed.has(cluster)) return handler(events);
        await new Promise(() => {});
      },
    );
  }

  async take(name = this.pick(Object.keys(STEPS))) {
    this.taken.push(name);
    await STEPS[name](this);
    await this.site.whole();
  }

  async connect(userId, channels, except = undefined) {
    const machine = this.pick(this.site.running.filter((each) => each !== except));
    const client = { ...this.site.connect(machine, userId), channels };
    this.clients.push(client);
    this.noteAbsences();
    await this.site.settle(Promise.all(channels.map((name) => client.cluster.channel(name).add(client.id))));
  }

  async reconnect(clients, except = undefined) {
    const connecting = clients.map(({ userId, channels }) => {
      const machine = this.pick(this.site.running.filter((each) => each !== except));
      return { ...this.site.connect(machine, userId), channels };
    });
    this.clients = [...this.clients.filter((client) => !clients.includes(client)), ...connecting];
    await this.site.settle(Promise.all(
      connecting.flatMap(({ cluster, id, channels }) =>
        channels.map((name) => cluster.channel(name).add(id))
      ),
    ));
  }

  close(client) {
    client?.close();
    this.forget([client]);
  }

  forget(clients) {
    this.clients = this.clients.filter((client) => !clients.includes(client));
    this.noteAbsences();
  }

  get truth() {
    return new Set(this.clients.flatMap(({ userId, channels }) => {
      const heard = channels.filter((name) => name !== "unheard");
      const ofUser = [`online null ${userId}`, ...heard.map((name) => `join ${name} ${userId}`)];
      return [...heard.map((name) => `occupied ${name} null`), ...userId === null ? [] : ofUser];
    }));
  }

  noteAbsences() {
    const { truth } = this;
    for (const key of this.#present.difference(truth)) {
      this.absences.set(key, (this.absences.get(key) ?? 0) + 1);
    }
    this.#present = truth;
  }

  /** Publishes for a while. A publication with a messageId is repeated through other nodes until one answers. */
  async chat(except = undefined) {
    const sleep = (ms) => new Promise((resolve) => this.site.clock.timer(ms, resolve)), calls = [];
    const publish = async (name, text, messageId) => {
      const { cluster } = this.pick(this.site.running.filter((each) => each !== except));
      const isDone = await Promise.race([
        cluster.channel(name).publish(text, { messageId }).then(() => true, () => false),
        ...messageId === undefined && !this.site.hasDisks ? [] : [sleep(this.site.hasDisks ? 8_000 : 300)],
      ]);
      if (isDone && name === LIVE) this.passed.set(text, cluster);
      else if (isDone && name !== "unheard") this.acknowledged.add(text);
      if (messageId !== undefined && (!isDone || this.below(4) === 0)) await publish(name, text, messageId);
    };
    for (let left = 5 + this.below(30); left > 0; left--) {
      const name = this.pick(CHANNELS), text = this.newText();
      calls.push(publish(name, text, ROOMS.includes(name) && this.below(2) === 0 ? `id ${text}` : undefined));
      if (this.below(3) === 0) await sleep(this.below(20));
    }
    await Promise.all(calls);
  }

  async check() {
    const { site } = this, kept = new Map();
    for (const name of ROOMS) {
      kept.set(name, await site.settle(site.any.channel(name).history({ last: 10_000 })));
    }
    const texts = [...kept.values()].flat().map(({ data }) => data);
    expect(new Set(texts).size).toBe(texts.length);
    expect([...this.acknowledged.difference(this.deleted).difference(new Set(texts))]).toEqual([]);
    await site.pass(site.quietMs);
    let failure;
    await site.until("the consumers have heard everything", () => {
      try {
        for (const backend of this.backends) this.#compare(backend, kept);
        return true;
      } catch (thrown) {
        failure = thrown;
      }
    }).catch(() => Promise.reject(failure));
  }

  #compare(backend, kept) {
    const present = new Set(), departures = new Map(), messages = backend.of("message");
    const places = (all) => all.map((each) => [each?.channel, each?.offset]);
    const hasVanished = this.passed.size > 0 && (this.killed.size > 0 || this.hasCutOff);
    const gaps = backend.of("gap").filter(({ skipped }) => skipped !== undefined || !hasVanished);
    expect([backend.fault, places(gaps.map(({ skipped }) => skipped))])
      .toEqual([undefined, places(this.skipped.filter(({ text }) => backend.poisons.has(text)))]);
    for (const { type, channel, userId } of backend.events.filter(({ type }) => type in ARRIVALS)) {
      const key = `${ARRIVALS[type]} ${channel} ${userId}`, arrives = ARRIVALS[type] === type;
      if (present.has(key) === arrives) throw new Error(`${type} came twice for ${key}`);
      if (arrives) present.add(key);
      else if (present.delete(key)) departures.set(key, (departures.get(key) ?? 0) + 1);
      if (departures.get(key) > (this.absences.get(key) ?? 0)) {
        throw new Error(`a needless ${type} for ${key}`);
      }
    }
    expect([...present].sort()).toEqual([...this.truth].sort());
    const deletions = new Set(backend.of("deleted").map(({ channel, offset }) => channel + offset));
    for (const [name, history] of kept) {
      const heard = messages.filter(({ channel, offset }) =>
        channel === name && !deletions.has(channel + offset)
      );
      const pairs = (all) => all.map(({ offset, data }) => [offset, data]);
      expect(pairs(heard)).toEqual(
        pairs(history.filter(({ data }) => Number(data) >= backend.since && !backend.poisons.has(data))),
      );
    }
    const live = messages.filter(({ channel }) => channel === LIVE).map(({ data }) => data);
    expect(messages.filter(({ channel }) => channel === "unheard")).toEqual([]);
    expect(new Set(live).size).toBe(live.length);
    for (const cluster of new Set(this.passed.values())) {
      const sent = [...this.passed].filter(([text, by]) => by === cluster && Number(text) >= backend.since)
        .map(([text]) => text).sort((a, b) => a - b);
      const heard = live.filter((text) => this.passed.get(text) === cluster && Number(text) >= backend.since);
      expect(heard).toEqual(this.killed.has(cluster) ? sent.filter((text) => heard.includes(text)) : sent);
    }
  }
}

/** Runs one sequence, and throws if a promise is broken. In `steps`, undefined stands for any step. */
export async function runModel(Site, seed, steps) {
  await using site = await Site.open(3, seed);
  const model = new Model(site, seed);
  try {
    await model.addBackend();
    for (const step of ["connect", "connect again", "connect again", ...steps, "check"]) {
      await model.take(step);
    }
    return model.backends[0].events.length;
  } catch (cause) {
    throw new Error(`seed ${seed}, after ${model.taken.join("; ")}: ${cause.message}`, { cause });
  }
}
