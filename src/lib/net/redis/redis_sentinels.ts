/**
 * Asks Redis's sentinels about the master (https://redis.io/docs/latest/develop/reference/sentinel-clients/). It asks
 * all of them, because one that is cut off from the others goes on naming a master that they have replaced.
 */
import type { Clock, Timer } from "../../clock.ts";
import { FlotillaError, reasonOf, shown } from "../../errors.ts";
import { childOf } from "../first_success.ts";
import { hasMajority } from "../majority.ts";
import {
  CONNECT_MS_MAX,
  openRedisClient,
  type RedisClient,
  type RedisServer,
  unlessForbidden,
} from "./redis.ts";
import { redisAddress } from "./redis_url.ts";

export const SENTINELS_MAX = 32;
/** How long a connected sentinel may take to answer, in ms. */
const ANSWER_MS_MAX = 2_000;
/** How long the first answer waits for those of a majority, in ms. */
const OTHERS_MS = 250;
/** A sentinel pings the master every second. After so many ms without an answer, it may be about to flag it. */
export const UNHEARD_MS_MAX = 1_200;

/** What one sentinel says. */
interface View {
  /** The same for two addresses of one sentinel. */
  readonly id: string;
  readonly master: string;
  /** Rises with each failover. */
  readonly epoch: number;
  /** Whether the sentinel hears the master, and has begun no failover. */
  readonly isCalm: boolean;
}

interface Connection {
  readonly life: AbortController;
  readonly client: Promise<RedisClient>;
}

export class RedisSentinels {
  readonly #listed: readonly string[];
  /** Those of the URL, and those that they have named. */
  readonly #addresses: Set<string>;
  readonly #sentinelAt: (address: string) => RedisServer;
  readonly #masterName: string;
  readonly #clock: Clock;
  readonly #signal: AbortSignal;
  readonly #connections = new Map<string, Connection>();
  /** By address: how many sentinels each has counted in its latest answer. */
  readonly #counts = new Map<string, number>();

  /** `signal` closes all connections. */
  constructor(
    addresses: readonly string[],
    sentinelAt: (address: string) => RedisServer,
    masterName: string,
    clock: Clock,
    signal: AbortSignal,
  ) {
    this.#listed = addresses;
    this.#addresses = new Set(addresses);
    this.#sentinelAt = sentinelAt;
    this.#masterName = masterName;
    this.#clock = clock;
    this.#signal = signal;
  }

  /** Resolves with the master's `host:port`. Rejects if no sentinel tells it. */
  async master(): Promise<string> {
    const views: View[] = [], reasons = new Set<string>(), enough = Promise.withResolvers<void>();
    let others: Timer | undefined;
    const answers = this.#askAll().map((answer) =>
      answer.then((view) => {
        others ??= this.#clock.timer(OTHERS_MS, enough.resolve);
        if (views.push(view) > this.#count / 2) enough.resolve();
      }, (thrown) => void reasons.add(reasonOf(thrown)))
    );
    await Promise.race([enough.promise, Promise.all(answers)]);
    others?.cancel();
    const [newest] = views.toSorted((a, b) => b.epoch - a.epoch);
    if (newest !== undefined) return newest.master;
    throw new FlotillaError(
      "node-lost",
      `NOSENTINEL the sentinels do not name a master: ${[...reasons].join("; ")}`,
    );
  }

  /** Resolves with whether a majority of the sentinels name the master at `address`, and see nothing wrong with it. */
  rulesOutFailover(address: string): Promise<boolean> {
    const votes = this.#askAll().map(async (answer) => {
      const { id, master, isCalm } = await answer;
      return master === address && isCalm ? id : undefined;
    });
    return hasMajority(votes, () => this.#count, this.#clock);
  }

  get #count(): number {
    return Math.max(1, ...this.#counts.values());
  }

  #askAll(): Promise<View>[] {
    return [...this.#addresses].map(async (address) => {
      const { life, client } = this.#connectionTo(address);
      let late: Timer | undefined;
      try {
        const opened = await client;
        late = this.#clock.timer(ANSWER_MS_MAX, () => life.abort());
        return await this.#ask(opened, address);
      } catch (thrown) {
        life.abort();
        this.#counts.delete(address);
        // The others name it again, unless it was removed.
        if (!this.#listed.includes(address)) {
          [this.#addresses, this.#connections].forEach((all) => all.delete(address));
        }
        throw thrown;
      } finally {
        late?.cancel();
      }
    });
  }

  #connectionTo(address: string): Connection {
    const known = this.#connections.get(address);
    if (known?.life.signal.aborted === false) return known;
    const life = childOf(this.#signal), late = this.#clock.timer(CONNECT_MS_MAX, () => life.abort());
    const client = openRedisClient(this.#sentinelAt(address), () => life.abort(), life.signal)
      .finally(() => late.cancel());
    this.#connections.set(address, { life, client });
    return { life, client };
  }

  async #ask(client: RedisClient, address: string): Promise<View> {
    const name = this.#masterName;
    const answer: unknown = await client.sendCommand(["SENTINEL", "GET-MASTER-ADDR-BY-NAME", name]);
    if (!Array.isArray(answer)) {
      throw new FlotillaError("not-found", `NOMASTER a sentinel knows no master ${shown(name)}`);
    }
    const [state = [], others = []] = await Promise.all([
      unlessForbidden(client.sendCommand<string[]>(["SENTINEL", "MASTER", name])),
      unlessForbidden(client.sendCommand<string[][]>(["SENTINEL", "SENTINELS", name])),
    ]);
    for (const other of others) {
      if (this.#addresses.size < SENTINELS_MAX) this.#addresses.add(addressIn(other));
    }
    this.#counts.set(address, others.length + 1);
    return {
      // Each sentinel lists all but itself.
      id: others.map((other) => fieldOf(other, "runid")).sort().join() || address,
      master: redisAddress(String(answer[0]), String(answer[1])),
      epoch: Number(fieldOf(state, "config-epoch")),
      isCalm: !/_down|failover_in_progress/.test(fieldOf(state, "flags")) &&
        Number(fieldOf(state, "last-ok-ping-reply")) <= UNHEARD_MS_MAX,
    };
  }
}

/** In the answers of a sentinel, names and values alternate. */
export function fieldOf(answer: readonly string[], name: string): string {
  return answer.find((_, at) => at % 2 === 1 && answer[at - 1] === name) ?? "";
}

export function addressIn(answer: readonly string[]): string {
  return redisAddress(fieldOf(answer, "ip"), fieldOf(answer, "port"));
}
