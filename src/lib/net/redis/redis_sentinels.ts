/** Asks Redis's sentinels where the master is (https://redis.io/docs/latest/develop/reference/sentinel-clients/). */
import type { Clock } from "../../clock.ts";
import { FlotillaError, reasonOf, shown } from "../../errors.ts";
import { childOf, firstSuccess } from "../first_success.ts";
import { openRedisClient, type RedisClient, type RedisServer } from "./redis.ts";
import { redisAddress } from "./redis_url.ts";

/** How long the connected sentinel may take to answer before the others are asked. */
const ANSWER_MS_MAX = 2_000;

export class RedisSentinels {
  readonly #sentinels: readonly RedisServer[];
  readonly #masterName: string;
  readonly #clock: Clock;
  readonly #signal: AbortSignal;
  /** The sentinel that answered last. Its connection stays open for the next question. */
  #connected: { readonly client: RedisClient; readonly life: AbortController } | undefined;

  /** `signal` closes all connections. */
  constructor(sentinels: readonly RedisServer[], masterName: string, clock: Clock, signal: AbortSignal) {
    this.#sentinels = sentinels;
    this.#masterName = masterName;
    this.#clock = clock;
    this.#signal = signal;
  }

  /** Resolves with the master's `host:port`. Rejects if no sentinel tells it. Calls must not overlap. */
  async master(): Promise<string> {
    if (this.#connected !== undefined) {
      const { client, life } = this.#connected;
      const late = this.#clock.timer(ANSWER_MS_MAX, () => life.abort());
      const address = await this.#ask(client).catch(() => life.abort());
      late.cancel();
      if (address !== undefined) return address;
      this.#connected = undefined;
    }
    const life = childOf(this.#signal);
    try {
      const { client, address } = await firstSuccess(
        this.#sentinels,
        async (sentinel, signal) => {
          // A lost connection shows when the next question fails.
          const client = await openRedisClient(sentinel, () => {}, signal);
          return { client, address: await this.#ask(client) };
        },
        this.#clock,
        life.signal,
      );
      this.#connected = { client, life };
      return address;
    } catch (thrown) {
      life.abort();
      throw new FlotillaError("node-lost", `the sentinels do not name a master: ${reasonOf(thrown)}`);
    }
  }

  async #ask(client: RedisClient): Promise<string> {
    const answer: unknown = await client.sendCommand([
      "SENTINEL",
      "GET-MASTER-ADDR-BY-NAME",
      this.#masterName,
    ]);
    if (Array.isArray(answer)) return redisAddress(String(answer[0]), String(answer[1]));
    throw new FlotillaError("not-found", `a sentinel knows no master ${shown(this.#masterName)}`);
  }
}
