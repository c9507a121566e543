/** An embedded cluster with a Redis beside it, and traffic that checks what becomes of each write. */
import { expect } from "bun:test";
import { setTimeout as sleep } from "node:timers/promises";
import { silentLogger } from "../../../mod.ts";
import { MoveTarget } from "../../../src/store/redis/logs/move_target.ts";
import { emptyFolder } from "../../raft/storage/folders.ts";
import { LogNodes, numbers, record } from "../../support/log_nodes.ts";
import { startRedis } from "../../support/redis.ts";
import { until } from "../../support/until.ts";

const history = { entries: 10_000, ageMs: 3_600_000 };
export const OPTIONS = {
  channels: { "short:*": { history: { entries: 3 } }, "*": { history } },
  users: { history },
};
export const WAIT_MS = 30_000;

export const textsOf = async (room) => (await room.history({ last: 10_000 })).map(({ data }) => data);
/** A restore moves them beyond its gap. */
const withoutPositions = async (room) => (await room.history()).map(({ position: _, ...message }) => message);

export class Site {
  lines = [];
  stack = new AsyncDisposableStack();

  static async open(count, { hasDisks = true, start = startRedis, ...more } = {}) {
    const site = new Site(), note = (text, fields) => site.lines.push(`${text} ${JSON.stringify(fields)}`);
    site.redis = site.stack.use(await start());
    site.withRedis = { logs: { store: site.redis.url } };
    site.dataDir = hasDisks ? emptyFolder() : undefined;
    const options = {
      ...OPTIONS,
      dataDir: site.dataDir,
      logger: { ...silentLogger, info: note, warn: note },
      ...more,
    };
    site.all = site.stack.use(await LogNodes.start(count, options, { authorize: () => true }));
    return site;
  }

  get nodes() {
    return this.all.nodes.filter(({ cluster }) => cluster.running);
  }

  get any() {
    return this.nodes.at(-1).cluster;
  }

  get leader() {
    return this.nodes.find(({ cluster }) => cluster.isLeader).cluster;
  }

  async add(nodeId, options = this.withRedis) {
    const { cluster } = await this.all.add(nodeId, options);
    await until(`${nodeId} to be ready`, () => cluster.ready || options.guest, WAIT_MS);
    return cluster;
  }

  async restart(nodeIds, options = this.withRedis) {
    for (const nodeId of nodeIds) {
      await this.nodes.find(({ cluster }) => cluster.nodeId === nodeId)?.cluster.shutdown();
      await this.add(nodeId, options);
    }
  }

  async moved() {
    await until("the move", () => this.lines.some((line) => line.startsWith("moved the logs")), WAIT_MS);
    await until(
      "no warning",
      () => this.nodes.every(({ cluster }) => !/Redis/.test(cluster.warnings)),
      WAIT_MS,
    );
  }

  warned(pattern) {
    return until(`the warning ${pattern}`, () => pattern.test(this.any.warnings.join()), WAIT_MS);
  }

  /** Runs `work` in the middle of the move: before the `nth` call of a method. Resolves when that has happened. */
  before(method, nth, work) {
    const original = MoveTarget.prototype[method], { promise, resolve } = Promise.withResolvers();
    MoveTarget.prototype[method] = async function (...words) {
      if (--nth === 0) resolve(work());
      if (nth === 0) await promise;
      return original.apply(this, words);
    };
    this.stack.defer(() => void (MoveTarget.prototype[method] = original));
    return promise;
  }

  /** Resolves with a function that checks that a node has these histories. */
  async fill(rooms, text = "old") {
    const names = numbers(0, rooms).map((number) => `quiet:${number}`);
    const pagesOf = (cluster) => Promise.all(names.map((name) => withoutPositions(cluster.channel(name))));
    await Promise.all(names.map((name) => this.any.channel(name).publish(text)));
    const pages = await pagesOf(this.any);
    return async (cluster = this.any) => expect(await pagesOf(cluster)).toEqual(pages);
  }

  /** Each node gets a client that publishes without waiting. Resolves with a function that ends and checks the chat. */
  async chat() {
    const people = [], pending = [];
    for (const node of this.nodes) {
      const client = await this.all.client([node, ...this.nodes], {}, node.cluster.nodeId);
      const person = { ...record(client.channel("chat")), empty: record(client.channel("empty")), sent: [] };
      await Promise.all([person.channel.subscribe(), person.empty.channel.subscribe()]);
      people.push(person);
    }
    await sleep(100);
    for (const { recovered, empty } of people) recovered.length = empty.recovered.length = 0;
    const timer = setInterval(() =>
      people.forEach(({ channel, sent }, at) => {
        sent.push(`${at}:${sent.length}`);
        pending.push(channel.publish(sent.at(-1)).then(() => [], ({ message }) => [message]));
      }), 20);
    this.stack.defer(() => clearInterval(timer));
    return async () => {
      await sleep(200);
      clearInterval(timer);
      expect((await Promise.all(pending)).flat()).toEqual([]);
      await this.any.channel("empty").publish("first");
      const kept = await textsOf(this.any.channel("chat"));
      for (const [at, { data, sent, recovered, empty }] of people.entries()) {
        expect(kept.filter((text) => text.startsWith(`${at}:`))).toEqual(sent);
        await until("all messages", () => data.length >= kept.length && empty.data.length > 0, WAIT_MS);
        expect([data, empty.data]).toEqual([kept, ["first"]]);
        expect([...recovered, ...empty.recovered]).not.toContain(false);
      }
    };
  }

  [Symbol.asyncDispose]() {
    return this.stack.disposeAsync();
  }
}
