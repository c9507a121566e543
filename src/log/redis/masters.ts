/** The connections on which the script runs: one to each master, opened when it is first needed. */
import { onAbort } from "../../lib/on_abort.ts";
import type { RedisClient, RedisServer } from "../../net/redis/redis.ts";
import { ServerLink } from "./server_link.ts";
import { RETRY_MS, type Surroundings, type Topology } from "./topology.ts";

const VERSION_MIN = 7;
/** A generation is this many hexadecimal digits of the replication id, which keeps it below 10^15. */
const GENERATION_DIGITS = 12;

export interface Master {
  readonly link: ServerLink;
  readonly client: RedisClient;
  readonly isCluster: boolean;
  /** Changes when the server has restarted or was promoted, after which it may lack the latest writes. */
  generation: number;
  /** Why logs cannot be kept on this server, and what to do about it. */
  objection: string | undefined;
  /** The share of `maxmemory` that is used; 0 without that limit. */
  fullness: number;
  /** Since when the server has served this node without a break, by `Clock.now()`. */
  steadySince: number;
}

export class Masters {
  readonly #topology: Topology;
  readonly #surroundings: Surroundings;
  /** By address. `master` is set while the server can be used. There is no new attempt before `retryAt`. */
  readonly #known = new Map<string, { master: Master | undefined; retryAt: number }>();

  constructor(topology: Topology, surroundings: Surroundings) {
    this.#topology = topology;
    this.#surroundings = surroundings;
  }

  /** That of the fullest connected master. */
  get fullness(): number {
    return Math.max(0, ...Array.from(this.#known.values(), ({ master }) => master?.fullness ?? 0));
  }

  /** Returns the master of `key` if it is connected. Otherwise starts to connect. */
  ready(key: string): Master | undefined {
    const server = this.#topology.masterOf(key);
    const known = server && this.#known.get(server.address);
    if (known?.master?.client.isReady === true) return known.master;
    if (server === undefined || known !== undefined) this.#topology.doubt();
    if (server !== undefined && this.#surroundings.clock.now() >= (known?.retryAt ?? -Infinity)) {
      this.#open(server);
    }
    return undefined;
  }

  #open(server: RedisServer): void {
    const { clock, complain } = this.#surroundings, { isCluster } = this.#topology;
    const known = { master: undefined as Master | undefined, retryAt: Infinity };
    this.#known.set(server.address, known);
    const link: ServerLink = new ServerLink(server, this.#surroundings, async (client) => {
      const facts = await factsOf(client);
      if (link.signal.aborted) return;
      if (facts === undefined) return link.end("this server is a replica");
      if (facts.objection !== undefined && known.master?.objection === undefined) complain(facts.objection);
      known.master = Object.assign(
        known.master ?? { link, client, isCluster, steadySince: clock.now() },
        facts,
      );
    });
    onAbort(link.signal, () => Object.assign(known, { master: undefined, retryAt: clock.now() + RETRY_MS }));
  }
}

/** Returns undefined for a replica. */
async function factsOf(
  client: RedisClient,
): Promise<Pick<Master, "generation" | "objection" | "fullness"> | undefined> {
  const sections = await Promise.all(
    ["server", "memory", "replication"].map((section) =>
      client.sendCommand(["INFO", section]).catch((thrown) => {
        if (thrown instanceof Error && /^(NOPERM|ERR) /.test(thrown.message)) return "";
        throw thrown;
      })
    ),
  );
  const text = sections.join("\n");
  const fact = (name: string): string | undefined => new RegExp(`^${name}:(\\S+)`, "m").exec(text)?.[1];
  if (fact("role") === "slave") return undefined;
  // Unlike the run id, the replication id also changes when a former master is promoted again.
  const id = fact("master_replid") ?? fact("run_id") ?? "";
  const version = fact("redis_version") ?? "", policy = fact("maxmemory_policy") ?? "noeviction";
  const objection = id === ""
    ? "this Redis does not tell when it has restarted or failed over; allow the command INFO"
    : Number.parseInt(version) < VERSION_MIN
    ? `this Redis has version ${version}; use Redis ${VERSION_MIN} or newer, or Valkey`
    : policy !== "noeviction" && fact("maxmemory") !== "0"
    ? `this Redis could drop logs, because its maxmemory-policy is ${policy}; set it to noeviction`
    : undefined;
  const fullness = Number(fact("used_memory") ?? 0) / (Number(fact("maxmemory")) || Infinity);
  return { generation: Number.parseInt(id.slice(0, GENERATION_DIGITS), 16), objection, fullness };
}
