/**
 * Runs random sequences of actions with an SDK client and a simulated node. The client uses channels, renews
 * its credentials and loses its connection, while the application adds the client to channels and removes it.
 * `authenticate` and `authorize` may answer out of order, throw or hang. `World.#check` checks the final
 * state.
 */
import { expect, test } from "bun:test";
import { type ChannelAccess, type Identity, silentLogger } from "../../../mod.ts";
import { connect } from "../../../src/client/connect.ts";
import type { FlotillaClient } from "../../../src/client/contract.ts";
import {
  decodeFromClient,
  decodePublish,
  decodeSubscribe,
  encodePong,
  isPing,
  KIND,
  TOPIC,
} from "../../../src/protocol/sdk/frames.ts";
import type { Bytes } from "../../../src/lib/bytes.ts";
import { sleep } from "../../../src/lib/clock.ts";
import { type Random, randomBelow, seededRandom } from "../../../src/lib/random.ts";
import { type Admission, identify } from "../../../src/server/gateway/admission.ts";
import { opener } from "../../../src/server/gateway/opener.ts";
import { FakeSocket } from "../../client/fake_node.ts";
import { SDK } from "../../../src/protocol/sdk/protocol.ts";
import { firstSeed, report } from "../../support/measure.ts";
import { scale } from "../../support/scale.ts";
import { SimCluster, type SimClusterNode } from "../../support/sim_cluster.ts";

const NAMES = ["x", "y"];
const TOO_LONG = { info: "i".repeat(1_024) };
const REMOTE = { address: "127.0.0.1", port: 1, loopback: true };

/** Credentials. `answers` holds what `authorize` returns for them, keyed by `<action> <channel>`. */
interface Token extends Identity {
  readonly number: number;
  readonly expiresAt: number;
  readonly answers: Record<string, boolean | { info: string }>;
}

/** The expected state of one connection on the node. */
interface Connection {
  /** The newest credentials that `authenticate` has accepted. */
  token: Token;
  readonly connectedAt: number;
  renewedAt?: number;
  /** The channels in `token.channels`, except those revoked with `remove()`. */
  listed: Record<string, { readonly info?: unknown }>;
  /**
   * For each channel, why the connection may be subscribed: the client asked, its token listed the channel,
   * or the application called `add()`. Cleared by `unsubscribe()` and `remove()`.
   */
  readonly reasons: Map<string, Set<"asked" | "listed" | "added">>;
  /** The channel of each `remove()` call, in order. */
  readonly removals: string[];
  /** The channels in `token.channels` that were granted at some time. A renewal subscribes only to others. */
  known: string[];
  unanswered: number;
}

class World {
  readonly trace: string[] = [];
  readonly problems: string[] = [];
  readonly #sim: SimCluster;
  readonly #node: SimClusterNode;
  readonly #random: Random;
  readonly #tokens: Token[] = [];
  /**
   * `#wanted` holds the channels to which the SDK believes it is subscribed. `#watched` holds the channels
   * that have a `join` listener.
   */
  readonly #wanted = new Set<string>();
  readonly #watched = new Set<string>();
  /** The channels in which the SDK has seen `bob` join. */
  readonly #sawBob = new Set<string>();
  /**
   * The connection on which each publication first arrived. After a reconnect, the SDK may send the same
   * publication again.
   */
  readonly #publishers = new Map<unknown, Connection>();
  #connection: Connection | undefined;
  #disconnect = (): void => {};
  #pendingCalls = 0;
  /**
   * Credentials issued after this time never expire, so renewals stop. Endless renewals could hide a bug by
   * removing a wrong subscription before the test sees it.
   */
  readonly #lastRenewalAt: number;
  #mayFail = false;

  constructor(sim: SimCluster, node: SimClusterNode, seed: number) {
    this.#sim = sim;
    this.#node = node;
    this.#random = seededRandom(seed);
    this.#lastRenewalAt = sim.clock.now() + this.#pick(1, 200, 400, 800);
  }

  async run(): Promise<void> {
    const { clock } = this.#sim;
    const accept = (socket: FakeSocket): void => void this.#accept(socket);
    const client = await this.#sim.settle(connect("ws://127.0.0.1/ws", {
      clock,
      random: this.#random,
      logger: silentLogger,
      reconnectDelayMs: 20,
      query: () => ({ token: `${this.#issue()}` }),
      WebSocket: class extends FakeSocket {
        constructor(url: string) {
          super(url, []);
          accept(this);
        }
      },
    }));
    for (const name of NAMES) {
      client.channel(name).on("removed", ({ code }) => {
        this.#log(`SDK is removed from ${name}: ${code}`);
        this.#wanted.delete(name);
      });
      this.#node.cluster.channel(name).on("message", (data) => {
        const { token, renewedAt } = this.#publishers.get(data) as Connection;
        // If the token was renewed in this same millisecond, the old token may have authorized the message.
        if (token.answers[`publish ${name}`] || renewedAt === clock.now()) return;
        this.problems.push(`${name}: published without the right`);
      });
    }
    this.#mayFail = true;
    for (let steps = this.#pick(5, 10, 20, 30); steps > 0; steps--) {
      this.#step(client, this.#pick("x", "x", ...NAMES));
      await clock.advance(this.#pick(0, 1, 10, 30, 100));
    }
    this.#mayFail = false;
    await clock.advance(30_000);
    for (const name of NAMES) await this.#check(name);
    client.close();
    await clock.advance(100);
    const { channels } = this.#node.cluster.node;
    const left = await this.#sim.settle(channels.channelList.page({ limit: 10 }));
    if (left.some(({ members }) => members > 0)) this.problems.push("a subscription has leaked");
  }

  #step(client: FlotillaClient, name: string): void {
    const own = client.channel(name);
    const room = this.#node.cluster.channel(name);
    const steps = {
      subscribe: () => (this.#wanted.add(name), own.subscribe()),
      unsubscribe: () => (this.#wanted.delete(name), own.unsubscribe()),
      publish: () => own.publish(`${this.trace.length}`),
      members: () => own.members(),
      watch: () => {
        this.#watched.add(name);
        own.on("join", ({ connectionId }) => connectionId === "bob" && this.#sawBob.add(name));
      },
      add: () => (note(this.#connection, name, "added"), room.add("alice", { info: "added" })),
      remove: () => {
        this.#connection?.reasons.delete(name);
        delete this.#connection?.listed[name];
        this.#connection?.removals.push(name);
        return room.remove("alice");
      },
      disconnect: () => this.#disconnect(),
    };
    const rare = this.#pick("publish", "publish", "members", "disconnect");
    const step = this.#pick("subscribe", "subscribe", "unsubscribe", "watch", "add", "remove", rare);
    this.#log(`${step} ${name}`);
    this.#pendingCalls++;
    void Promise.allSettled([steps[step]()]).then(() => this.#pendingCalls--);
  }

  async #check(name: string): Promise<void> {
    if (this.#connection === undefined) return void this.problems.push("the client has not reconnected");
    const { token, listed, unanswered } = this.#connection;
    const reasons = this.#connection.reasons.get(name) ?? new Set();
    const room = this.#node.cluster.channel(name);
    const [member] = await this.#sim.settle(room.members());
    const bob = this.#node.connect("bob");
    await this.#sim.settle(room.add("bob"));
    await this.#sim.clock.advance(100);
    this.#node.cluster.unregisterConnection("bob", bob);
    const right = listed[name] ?? token.answers[`subscribe ${name}`];
    const info = typeof right === "object" ? right.info ?? null : null;
    const isAdded = reasons.has("added"), isWanted = this.#wanted.has(name), sawBob = this.#sawBob.has(name);
    const problems = {
      "subscribed without the right": member && !right && !isAdded,
      "subscribed on the node, but not in the SDK": member && !isWanted && !isAdded && !reasons.has("listed"),
      "only the SDK believes that it is subscribed": !member && isWanted,
      "add() was undone": !member && isAdded && reasons.size === 1,
      "not subscribed, although the token lists the channel": !member && listed[name] &&
        reasons.has("listed") &&
        !reasons.has("asked"),
      "the info is stale": member && member.info !== info && !(isAdded && member.info === "added"),
      "sees joins without the right": sawBob && !(member && token.answers[`presence ${name}`]),
      "misses joins": !sawBob && isWanted && this.#watched.has(name),
      "a request has no answer": unanswered !== 0 || this.#pendingCalls > 0,
    };
    for (const [problem, exists] of Object.entries(problems)) {
      if (exists) this.problems.push(`${name}: ${problem}`);
    }
  }

  /** Creates a token with random permissions, and returns its index in `#tokens`. */
  #issue(): number {
    const number = this.#tokens.length;
    const info = { info: `token ${number}` };
    const answers: Token["answers"] = {};
    const channels: Record<string, { info?: string }> = {};
    for (const name of NAMES) {
      const refusal = this.#pick(false, false, false, TOO_LONG);
      answers[`subscribe ${name}`] = this.#pick(true, info, refusal);
      answers[`presence ${name}`] = this.#pick(true, true, true, false);
      answers[`publish ${name}`] = this.#pick(true, false);
      if (this.#pick(true, false, false, false)) channels[name] = this.#pick({}, info);
    }
    const { clock } = this.#sim;
    const expiresAt = clock.now() < this.#lastRenewalAt ? clock.wallTime() + this.#pick(300, 600) : Infinity;
    this.#tokens.push({ connectionId: "alice", number, answers, channels, expiresAt });
    return number;
  }

  /** Returns `answer` after a random delay, or throws, or hangs. */
  async #decide<Answer>(question: string, answer: Answer): Promise<Answer> {
    const fate = this.#mayFail ? randomBelow(this.#random, 30) : Infinity;
    const delayMs = this.#pick(0, 0, 5, 30, 100, 250);
    this.#log(
      `${question}: ${
        ["hangs", "throws"][fate] ?? JSON.stringify(answer).replace(/i{9,}/g, "too long")
      } in ${delayMs} ms`,
    );
    if (delayMs > 0) await sleep(this.#sim.clock, delayMs);
    if (fate === 0) await new Promise(() => {});
    if (fate === 1) throw new Error("the database is down");
    return answer;
  }

  #identify(request: Request): Promise<Admission> {
    const token = this.#tokens[Number(new URL(request.url).searchParams.get("token"))] as Token;
    return identify(request, REMOTE, this.#node.cluster.node, () => this.#decide("authenticate", token));
  }

  #authorize({ identity, action, name }: ChannelAccess): Promise<Token["answers"][string]> {
    const { number, answers } = identity as Identity as Token;
    return this.#decide(
      `authorize ${action} ${name}, token ${number}`,
      answers[`${action} ${name}`] ?? false,
    );
  }

  /** Connects an SDK client's socket to the node, and records what the node receives. */
  async #accept(socket: FakeSocket): Promise<void> {
    const admission = await this.#identify(new Request(socket.url.replace("ws", "http")));
    if (!admission.admitted || socket.readyState !== 0) return socket.lose(1006);
    const token = admission.identity.original as Token;
    const connection: Connection = this.#connection = {
      token,
      connectedAt: this.#sim.clock.now(),
      listed: { ...token.channels },
      reasons: new Map(),
      removals: [],
      known: Object.keys(token.channels ?? {}),
      unanswered: 0,
    };
    for (const name in token.channels) note(connection, name, "listed");
    const renew = async (request: Request): Promise<Admission> => {
      const start = connection.removals.length;
      const renewal = await this.#identify(request);
      const next = renewal.admitted ? renewal.identity.original as Token : token;
      if (!isOpen() || next.number <= connection.token.number) return renewal;
      // These tokens are always about to expire, so the node ignores one that hardly changes the expiry.
      const ageMs = this.#sim.clock.now() - (connection.renewedAt ?? connection.connectedAt);
      if (Math.abs(next.expiresAt - connection.token.expiresAt) <= ageMs / 2) return renewal;
      const listed = { ...next.channels };
      for (const name of connection.removals.slice(start)) delete listed[name];
      for (const name in listed) if (!connection.known.includes(name)) note(connection, name, "listed");
      Object.assign(connection, {
        token: next,
        listed,
        known: Object.keys(next.channels ?? {}).filter((name) =>
          name in listed || connection.known.includes(name)
        ),
        renewedAt: this.#sim.clock.now(),
      });
      return renewal;
    };
    const latencyMs = this.#pick(0, 2, 20);
    const later = (deliver: () => unknown): void => void this.#sim.clock.timer(latencyMs, deliver);
    const isOpen = (): boolean => this.#connection === connection;
    const close = (code = 1006, reason = ""): void => {
      if (!isOpen()) return;
      this.#log(`closed with ${code}`);
      this.#connection = undefined;
      queueMicrotask(() => events.close(code, reason));
      later(() => socket.lose(code, reason));
    };
    const send = (data: string | Bytes): boolean => {
      if (data[0] === KIND.reply) connection.unanswered--;
      if (isOpen()) later(() => socket.say(data));
      return isOpen();
    };
    const receive = (data: Bytes): unknown => {
      if (isPing(data)) return send(encodePong());
      const frame = data[0] === KIND.request ? decodeFromClient(data) : undefined;
      if (frame?.kind === "request") {
        connection.unanswered++;
        if (frame.topic === TOPIC.publish) {
          const text = decodePublish(frame.data as Bytes).data;
          if (!this.#publishers.has(text)) this.#publishers.set(text, connection);
        }
        if (frame.topic === TOPIC.subscribe) {
          note(connection, decodeSubscribe(`${frame.data}`).channel, "asked");
        }
        if (frame.topic === TOPIC.unsubscribe) connection.reasons.delete(`${frame.data}`);
      }
      events.message(data);
    };
    socket.send = (data) => later(() => isOpen() && receive(data as Bytes));
    socket.close = this.#disconnect = close;
    socket.open();
    this.#log(`connected with token ${token.number} and a latency of ${latencyMs} ms`);
    const arrival = {
      url: socket.url,
      headers: new Headers(),
      protocol: SDK,
      remote: REMOTE,
      messageBytesMax: 999,
      startedAt: Infinity,
    };
    const handlers = { authorize: (access: ChannelAccess) => this.#authorize(access) };
    const open = opener(this.#node.cluster, handlers, admission, arrival, renew);
    const events = open({ bufferedBytes: 0, send, close, terminate: close });
  }

  #pick<const Items extends unknown[]>(...items: Items): Items[number] {
    return items[randomBelow(this.#random, items.length)];
  }

  #log(event: string): void {
    this.trace.push(`${this.#sim.clock.now()} ${event}`);
  }
}

function note(connection: Connection | undefined, name: string, reason: "asked" | "listed" | "added"): void {
  connection?.reasons.set(name, new Set(connection.reasons.get(name)).add(reason));
}

test(
  "a client's subscriptions stay consistent with its credentials under random actions",
  async () => {
    const first = firstSeed(1);
    const rounds = scale(60, 10_000);
    for (let seed = first; seed < first + rounds; seed++) {
      const sim = new SimCluster(seed);
      const node = await sim.node("a", { channels: { "*": { presence: true, leaveDelayMs: 0 } } });
      await sim.clock.runUntil(() => node.cluster.ready);
      const world = new World(sim, node, seed);
      await world.run();
      await sim.stop();
      if (sim.clock.timers > 0) world.problems.push("a timer has leaked");
      const story = world.problems.length === 0 ? [] : [`seed ${seed}`, ...world.trace];
      expect([...world.problems, ...story]).toEqual([]);
    }
    report("channel rights", { seed: first, rounds });
  },
  600_000,
);
