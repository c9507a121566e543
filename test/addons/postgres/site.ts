/** A cluster and a database with the outbox's table, as the tests of the outbox use them. */
import { readFileSync } from "node:fs";
import pg from "pg";
import { type ClusterOptions, connect, type ServableCluster, silentLogger } from "../../../mod.ts";
import { outbox } from "../../../src/addons/postgres/mod.ts";
import { type Child, startChild } from "../../support/child.ts";
import { commandFor, ROOT } from "../../support/runtimes.ts";
import { type ServedNode, serveNode } from "../../support/served_node.ts";
import { until } from "../../support/until.ts";

export const SQL: string = readFileSync(`${ROOT}/sql/outbox.sql`, "utf8");
export const PUBLISH = "SELECT flotilla_publish($1, $2)";

let lastName = 0;

/** The texts "1" to `count`. */
export const numbers = (count: number): string[] => Array.from({ length: count }, (_, at) => `${at + 1}`);

export class Site implements AsyncDisposable {
  readonly url: string;
  /** The application's pool. */
  readonly pool: pg.Pool;
  readonly nodes: ServedNode[] = [];
  readonly #held = new AsyncDisposableStack();
  readonly #options: Partial<ClusterOptions>;

  constructor(url: string, options: Partial<ClusterOptions> = {}) {
    this.url = url;
    this.pool = this.newPool().on("error", () => {});
    this.#options = {
      clusterName: `outbox-${crypto.randomUUID()}`,
      secret: "the secret of the nodes in the tests of the outbox",
      channels: { "kept:*": { history: { entries: 10_000 } }, "latest:*": { latest: true } },
      ...options,
    };
  }

  /** Creates the table in a new schema, so that tests can share a server. */
  static async create(serverUrl: string, options: Partial<ClusterOptions> = {}): Promise<Site> {
    const schema = `site_${++lastName}`;
    const site = new Site(`${serverUrl}?options=-csearch_path%3D${schema}`, options);
    await site.pool.query(`CREATE SCHEMA ${schema}; ${SQL}`);
    return site;
  }

  newPool(config: pg.PoolConfig = {}): pg.Pool {
    const pool = new pg.Pool({ connectionString: this.url, ...config });
    this.#held.defer(() => pool.ending ? undefined : pool.end());
    return pool;
  }

  /** Starts a node that does not read the outbox yet. */
  async node(options: Partial<ClusterOptions> = {}): Promise<ServableCluster> {
    const node = await serveNode({ ...this.#nextOptions(), logger: silentLogger, ...options }, {
      authorize: () => true,
    });
    this.nodes.push(node);
    await until("the node to be ready", () => node.cluster.ready);
    return node.cluster;
  }

  /** Makes a node, by default a new one, read the outbox. */
  async reader(cluster?: ServableCluster, pool: pg.Pool = this.newPool()): Promise<ServableCluster> {
    cluster ??= await this.node();
    await outbox(cluster, pool).ready;
    return cluster;
  }

  /** Starts a reader in a process, which sends itself `signal` in the middle of a batch: see doomed_reader.ts. */
  async doomedReader(
    signal: "SIGKILL" | "SIGSTOP",
    moment: "before publishing" | "after publishing" = "after publishing",
  ): Promise<Child> {
    const order = JSON.stringify({ url: this.url, signal, moment, options: this.#nextOptions() });
    const file = `${ROOT}/test/addons/postgres/doomed_reader.ts`;
    const child = this.#held.use(startChild(...commandFor("bun", file, [order])));
    await child.waitFor(/^ready/m);
    return child;
  }

  /** Returns the list of what a subscriber on `cluster` gets. */
  async listen(cluster: ServableCluster, channel: string): Promise<unknown[]> {
    const heard: unknown[] = [];
    const node = this.nodes.find((each) => each.cluster === cluster);
    const client = this.#held.use(await connect(`${node?.url}/ws`));
    client.channel(channel).on("message", (data) => heard.push(data));
    await client.channel(channel).subscribe();
    return heard;
  }

  /** Begins a transaction that has published `data`. The result ends it. */
  async begin(channel: string, data: string): Promise<(end: "COMMIT" | "ROLLBACK") => Promise<void>> {
    const client = await this.pool.connect();
    await client.query("BEGIN");
    await client.query(PUBLISH, [channel, data]);
    return (end) => client.query(end).then(() => client.release());
  }

  /** Commits `numbers(count)` in one transaction. */
  async publishNumbers(channel: string, count: number): Promise<void> {
    await this.pool.query("SELECT flotilla_publish($1, n::text) FROM generate_series(1, $2) n", [
      channel,
      count,
    ]);
  }

  async waiting(): Promise<number> {
    return (await this.pool.query("SELECT FROM flotilla_outbox WHERE failure IS NULL")).rows.length;
  }

  /** Waits until no row waits any more. */
  emptied(): Promise<void> {
    return until("the outbox to be empty", () => this.waiting().then((count) => count === 0, () => false));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.nodes.map((node) => node[Symbol.asyncDispose]()));
    await this.#held.disposeAsync();
  }

  #nextOptions(): ClusterOptions {
    const peers = this.#options.engine === undefined ? { nodes: this.nodes.map(({ url }) => url) } : {};
    return { nodeId: `node-${++lastName}`, ...peers, ...this.#options };
  }
}

export async function historyOf(cluster: ServableCluster, channel: string): Promise<unknown[]> {
  return (await cluster.channel(channel).history({ last: 10_000 })).map(({ data }) => data);
}
