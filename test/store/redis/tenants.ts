/** Several clusters with one name in one Redis. */
import { expect } from "bun:test";
import { Buffer } from "node:buffer";
import { readFileSync } from "node:fs";
import { createCluster, serve, silentLogger } from "../../../mod.ts";
import { emptyFolder } from "../../raft/storage/folders.ts";
import { failureOf } from "../../support/log_nodes.ts";
import { asGuideUser, askRedis, guideUser, startRedis } from "../../support/redis.ts";
import { serveNode } from "../../support/served_node.ts";
import { TcpProxy } from "../../support/tcp_proxy.ts";
import { until } from "../../support/until.ts";

export const TEST_MS = 60_000;
export const WAIT_MS = 20_000;
export const DAY_MS = 86_400_000;
export const [ONE, TWO, OTHER] = [..."abc"].map((letter) => letter.repeat(20));
export const OWNER = "flotilla:app:{tenants}:owner:1";
export const REASON = /clusterName.*in rounds.*adoptStore/;
const SEEN = "flotilla:app:{tenants}:seen:1";

/** A Redis, and the nodes of all clusters that use it. */
export class Site {
  #stack = new AsyncDisposableStack();

  static async open(option = "engine", start = () => startRedis(undefined, guideUser())) {
    const site = new Site();
    site.redis = site.#stack.use(await start());
    site.option = option;
    return site;
  }

  /** Does not wait until the node is ready. */
  async add(
    secret,
    { url = "servers" in this.redis ? this.redis.url : asGuideUser(this.redis.url), ...more } = {},
    release = { createCluster, serve },
  ) {
    const store = this.option === "engine"
      ? { engine: url }
      : { logs: { store: url }, dataDir: emptyFolder() };
    const channels = { "room:*": { history: { entries: 10 } } };
    const options = { clusterName: "app", secret, channels, logger: silentLogger, ...store, ...more };
    return this.#stack.use(await serveNode(options, {}, release));
  }

  async addOwner(...how) {
    const node = await this.add(...how);
    await expectOwner(node);
    return node;
  }

  async addStranger(...how) {
    const node = await this.add(...how);
    await expectStranger(node);
    return node;
  }

  async proxy() {
    const proxy = this.#stack.use(await TcpProxy.start(Number(new URL(this.redis.url).port)));
    return Object.assign(proxy, { redisUrl: `redis://127.0.0.1:${proxy.port}` });
  }

  ask(...command) {
    return askRedis(this.redis.url, ...command);
  }

  async restore(fixture) {
    const dumps = JSON.parse(readFileSync(new URL(`fixtures/${fixture}`, import.meta.url), "utf8"));
    for (const [key, dump] of Object.entries(dumps)) {
      await this.ask("RESTORE", key, "0", Buffer.from(dump, "base64"));
    }
  }

  /** Makes it seem that `ms` have passed without any node. */
  async age(ms) {
    for (const field of await this.ask("HKEYS", SEEN)) await this.ask("HINCRBY", SEEN, field, `${-ms}`);
  }

  [Symbol.asyncDispose]() {
    return this.#stack.disposeAsync();
  }
}

export async function expectOwner({ cluster }) {
  await until("the node to be ready", () => cluster.ready, WAIT_MS);
  await until(
    "a write",
    async () => await failureOf(cluster.log("probe").append("a")) === undefined,
    WAIT_MS,
  );
}

export async function expectStranger({ cluster, listener }) {
  await until("the refusal", () => REASON.test(cluster.warnings.join()), WAIT_MS);
  const response = await fetch(`${listener.url}/readyz`);
  expect([response.status, await response.text()]).toEqual([503, expect.stringMatching(REASON)]);
  expect(await failureOf(cluster.log("probe").last(1))).toMatchObject({ code: "unavailable" });
}

export const textsOf = async ({ cluster }) =>
  (await cluster.channel("room:1").history()).map(({ data }) => data);
export const stop = ({ cluster }) => cluster.shutdown();
