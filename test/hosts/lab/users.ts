/**
 * The users of the lab: SDK clients with default options, behind the balancer. For each fault, each node gets a new
 * speaker and a new listener. They tell the lab each time that they are served.
 */
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { createClient, silentLogger } from "../../../mod.ts";
import { actorStore } from "../../../src/addons/stores/mod.ts";
import { Reading, Topic } from "../../night/judge.ts";
import { until } from "../../support/until.ts";
import { obey, tell } from "./control.ts";

const { url, nodes } = JSON.parse(process.argv[2]);
const OPTIONS = { logger: silentLogger }, PAUSE_MS = 250, CATCHING_UP_MS = 1_000;

class Visit {
  #held = new DisposableStack();
  #loops = [];
  #readings = [];
  #repeats = [];
  #isOver = false;
  #counts = { gaps: 0, failedCalls: 0, disconnects: 0 };
  /** For each room and each actor, the texts that it has confirmed. */
  #confirmed = { rooms: {}, tallies: {} };

  /** `tallies` names the actor on each node. */
  async begin({ name, tallies }) {
    const topics = nodes.map((node) => new Topic(`room:${name}-${node}`)), live = `live:${name}`;
    const speakers = [];
    for (const node of nodes) {
      const speaker = await this.#clientOn(node, "speaker"),
        listener = await this.#clientOn(node, "listener");
      await speaker.subscribe(live, { onMessage: (from) => served("live", node, from) }).ready;
      await listener.subscribe(live, { onMessage: () => served("listening", node) }).ready;
      for (const topic of topics) {
        await Promise.all([this.#read(speaker, topic), this.#read(listener, topic)]);
      }
      speakers.push(speaker);
    }
    for (const [at, node] of nodes.entries()) {
      const client = speakers[at], topic = topics[at], texts = this.#confirmed.rooms[topic.name] = [];
      const publish = (text) => client.channel(topic.name).publish(text).then(() => texts.push(text));
      this.#repeat(async () => {
        const since = Date.now();
        await topic.speak(publish);
        served("history", node), tell("published", { ms: Date.now() - since });
      });
      this.#repeat(() => void client.channel(live).publish(node).catch(() => this.#counts.failedCalls++));
      await this.#play(node, tallies[at]);
    }
    this.#repeat(() => this.#comeAndGo());
  }

  /** Judges the readers, and resolves with their faults, the counts, and what was confirmed. */
  async end() {
    const results = await Promise.allSettled(this.#readings.map((reading) => reading.settle()));
    this.#isOver = true;
    await Promise.all(this.#loops);
    const counts = { ...this.#counts, repeats: this.#repeats.length };
    this.#held.dispose();
    // An alarm without a loss is a figure: `gaps`.
    const faults = results.flatMap(({ reason }) => reason ? `a reader ${reason.message}` : [])
      .filter((text) => !text.includes("false alarm"));
    faults.push(...this.#repeats.filter(isUntold).map(({ text }) => `a reader got ${text} twice, untold`));
    return { faults, counts, ...this.#confirmed };
  }

  /** Connects until the balancer has chosen `node`. */
  async #clientOn(node, role) {
    let client;
    await until(`the balancer to choose ${node}`, async () => {
      client?.close();
      client = createClient(url, { token: `${role}-${node}`, ...OPTIONS });
      return await client.request("") === node;
    });
    client.on("disconnect", ({ code, reason }) => {
      this.#counts.disconnects++;
      tell("log", { text: `the ${role} of ${node} is disconnected: ${code} ${reason}` });
    });
    client.on("reconnect", () => tell("log", { text: `the ${role} of ${node} is back` }));
    this.#held.defer(() => client.close());
    return client;
  }

  async #read(client, topic) {
    const reading = new Reading(topic, {}), channel = client.channel(topic.name);
    const firstAt = new Map(), alarms = [];
    channel.on("message", (text) => {
      if (firstAt.has(text)) this.#repeats.push({ text, from: firstAt.get(text), to: Date.now(), alarms });
      else firstAt.set(text, Date.now()), reading.got(text);
    });
    channel.on("subscribed", ({ recovered }) => {
      if (!reading.hasBegun || recovered) return reading.begin();
      this.#counts.gaps++;
      alarms.push(Date.now());
      reading.told();
    });
    await channel.subscribe();
    this.#readings.push(reading);
  }

  /** Calls the actor that runs on `node`, over whichever node the balancer chooses. */
  async #play(node, tally) {
    const texts = this.#confirmed.tallies[tally] = [];
    let page, calls = 0;
    const store = actorStore({ url, token: `player-${node}`, options: OPTIONS }, "tally", tally);
    this.#held.defer(store.subscribe((state) => page = state));
    await until("the actor's view", () => page.view !== undefined);
    this.#repeat(async () => {
      const text = `${++calls}`;
      await page.call("add", text);
      texts.push(text), served("actors", node);
    });
  }

  async #comeAndGo() {
    const client = createClient(url, { token: "newcomer", ...OPTIONS });
    await client.channel("room:door").publish("hello").finally(() => client.close());
    served("joining");
  }

  #repeat(work) {
    this.#loops.push((async () => {
      for (; !this.#isOver; await sleep(PAUSE_MS)) await work()?.catch(() => this.#counts.failedCalls++);
    })());
  }
}

/**
 * A master that is replaced may have shown a write which it has never confirmed, and which is then repeated. The reader
 * must get an alarm with that. The SDK gives it when it has caught up, so it may follow the second copy.
 */
function isUntold({ from, to, alarms }) {
  return !alarms.some((at) => at >= from && at <= to + CATCHING_UP_MS);
}

/** `nodes` are those on which the user, and her partner, have begun. */
function served(kind, ...nodes) {
  tell("served", { kind, nodes });
}

let visit;
obey({ begin: (input) => (visit = new Visit()).begin(input), end: () => visit.end() });
