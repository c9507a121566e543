/** The index of ../../../peers/circle in Redis. */
import type {
  ConnectionCount,
  IndexAnswer,
  IndexShard,
  IndexStep,
  NameIndex,
  NodeLease,
  SweepCursor,
} from "../../../peers/circle/contract.ts";
import { notRunning } from "../../../lib/errors.ts";
import type { Secret } from "../../../lib/secret.ts";
import type { RedisAccess, RunStep } from "../calls/access.ts";
import { clusterPrefix } from "../calls/keys.ts";
import { plainStep, type Step } from "../calls/step.ts";
import { slotOf } from "../../../lib/net/redis/redis_shards.ts";
import type { FieldsOf } from "./fields.ts";
import { INDEX_KEYS, INDEX_LUA } from "./script.ts";

/** In a Redis Cluster. A single server has one shard, so that a turn takes one call. */
export const INDEX_SHARDS = 64;
const SLOTS_OF_SHARD = 16_384 / INDEX_SHARDS;

export interface RedisIndexOptions {
  readonly clusterName: string;
  readonly secret?: Secret | undefined;
}

export class RedisIndex implements NameIndex {
  readonly #options: RedisIndexOptions;
  readonly #tags: string[] = [];
  #redis: Pick<RedisAccess, "open"> | undefined;
  /** Also has the leases. */
  #first: RunStep | undefined;
  #node = "";

  constructor(options: RedisIndexOptions) {
    this.#options = options;
  }

  /** Must be called before the node starts. The directory needs the index before the store has opened Redis. */
  use(redis: Pick<RedisAccess, "open">): void {
    this.#redis = redis;
  }

  async open(incarnation: string): Promise<IndexShard[]> {
    const { clusterName, secret } = this.#options;
    const [isCluster, fieldsOf] = await Promise.all([
      this.#firstShard()(indexStep({ kind: "layout" }, (answer) => answer === 1)),
      import("./fields.ts").then(({ fieldsUnder }) => fieldsUnder(clusterName, secret)),
    ]);
    this.#node = incarnation;
    return Array.from(
      { length: isCluster ? INDEX_SHARDS : 1 },
      (_, shard) =>
        new RedisShard(shard === 0 ? this.#firstShard() : this.#openShard(shard), incarnation, fieldsOf),
    );
  }

  attend({ connections, change }: ConnectionCount, ageMs: number): Promise<NodeLease[]> {
    return this.#firstShard()(
      indexStep({ kind: "attend", node: this.#node, count: `${connections},${change}`, ageMs }, leasesIn),
    );
  }

  #firstShard(): RunStep {
    this.#first ??= this.#openShard(0);
    return this.#first;
  }

  #openShard(shard: number): RunStep {
    if (this.#redis === undefined) throw notRunning("use the index", true);
    const prefix = `${clusterPrefix(this.#options.clusterName)}index:{${tagOf(shard, this.#tags)}}:`;
    return this.#redis.open({ prefix, keys: INDEX_KEYS, lua: INDEX_LUA });
  }
}

class RedisShard implements IndexShard {
  readonly #run: RunStep;
  readonly #node: string;
  readonly #fieldsOf: FieldsOf;

  constructor(run: RunStep, node: string, fieldsOf: FieldsOf) {
    this.#run = run;
    this.#node = node;
    this.#fieldsOf = fieldsOf;
  }

  run(steps: readonly IndexStep[]): Promise<IndexAnswer> {
    const orders = steps.flatMap(({ kind, name }) => this.#fieldsOf(name).map((field) => kind[0] + field));
    // A step that only reads is repeated if its answer is lost, so it must not make the node known.
    const isWrite = steps.length === 0 || steps.some(({ kind }) => kind !== "read");
    const fields = { kind: "names", node: this.#node, orders: orders.join(""), joins: isWrite || undefined };
    const step = indexStep(fields, (answer, { generation }): IndexAnswer => {
      const [isStranger, sweeps, text] = answer as [number, number, string];
      const found = text.split(";"), each = orders.length / steps.length;
      const nodes = each > 1 ? steps.map((_, at) => found.slice(at * each, (at + 1) * each).join("")) : found;
      return { generation, sweeps, isStranger: isStranger === 1, nodes };
    });
    return this.#run({ ...step, isWrite });
  }

  async sweep(alive: readonly string[], from?: SweepCursor): Promise<SweepCursor | undefined> {
    if (from === undefined) {
      const doomed = await this.#run({
        ...indexStep({ kind: "doom", alive: alive.join() }, String),
        isWrite: true,
      });
      return doomed === "" ? undefined : { incarnations: doomed.split(","), at: "0" };
    }
    const at = await this.#run(
      indexStep({ kind: "sweep", doomed: from.incarnations.join(), cursor: from.at }, String),
    );
    return at === "0" ? undefined : { ...from, at };
  }

  quit(): Promise<void> {
    return this.#run(indexStep({ kind: "quit", node: this.#node }, () => {}));
  }
}

function indexStep<Result>(fields: object, decode: Step<Result>["decode"]): Step<Result> {
  return { ...plainStep(undefined, fields, decode), action: "use the index" };
}

function leasesIn(answer: unknown): NodeLease[] {
  const [now, ...leases] = String(answer).split(";");
  return leases.map((lease) => {
    const [incarnation = "", time, connections, change] = lease.split(",");
    return {
      incarnation,
      ageMs: Number(now) - Number(time),
      connections: Number(connections),
      change: Number(change),
    };
  });
}

/**
 * Returns the lowest number whose hash slot is in a shard's equal share of the slots. So masters get equally many
 * shards. `known` keeps the tags that were found on the way.
 */
function tagOf(shard: number, known: string[]): string {
  for (let tag = 0; known[shard] === undefined; tag++) {
    known[Math.floor(slotOf(`${tag}`) / SLOTS_OF_SHARD)] ??= `${tag}`;
  }
  return known[shard] as string;
}
