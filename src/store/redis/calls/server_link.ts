/** One connection to one Redis server. It ends for good when it is lost or the server falls silent. */
import { everyInStep } from "../../../lib/clock.ts";
import { reasonOf } from "../../../lib/errors.ts";
import { onAbort } from "../../../lib/on_abort.ts";
import { AnswerWatch } from "../../../lib/net/answer_watch.ts";
import { childOf } from "../../../lib/net/first_success.ts";
import {
  CONNECT_MS_MAX,
  openRedisClient,
  REDIS_SILENCE_MS,
  type RedisClient,
  type RedisServer,
} from "../../../lib/net/redis/redis.ts";
import type { Surroundings } from "./topology.ts";

/** How often an open connection is checked, in milliseconds. */
const CHECK_MS = 1_000;

export class ServerLink {
  readonly #surroundings: Surroundings;
  readonly #life: AbortController;
  readonly #answers: AnswerWatch;
  readonly #address: string;
  readonly client: Promise<RedisClient>;
  /** Makes a check now, unless the connection is still opening. */
  check: () => void = () => {};

  /** Connects. Calls `check` at once and then regularly; if that rejects, the connection ends. */
  constructor(
    server: RedisServer,
    surroundings: Surroundings,
    check: (client: RedisClient) => Promise<unknown>,
  ) {
    const { clock } = this.#surroundings = surroundings;
    const { signal } = this.#life = childOf(surroundings.signal);
    const fail = (thrown: unknown): void => this.end(reasonOf(thrown));
    this.#address = server.address;
    this.#answers = new AnswerWatch(
      clock,
      REDIS_SILENCE_MS,
      () => fail(`no answer for ${REDIS_SILENCE_MS} ms`),
      signal,
    );
    const late = clock.timer(CONNECT_MS_MAX, () => fail(`no answer within ${CONNECT_MS_MAX} ms`));
    this.client = openRedisClient(server, fail, signal);
    this.client.finally(() => late.cancel()).then((client) => {
      if (signal.aborted) return;
      this.check = () => void this.watch(check(client)).catch(fail);
      const checks = everyInStep(clock, CHECK_MS, this.check);
      onAbort(signal, () => checks.cancel());
      this.check();
    }, fail);
  }

  /** Aborts when the connection has ended. */
  get signal(): AbortSignal {
    return this.#life.signal;
  }

  /** Ends the connection if the server takes too long for `command`. The command then rejects. */
  watch<Result>(command: Promise<Result>): Promise<Result> {
    return this.#answers.watch(command);
  }

  /** Ends the connection, and reports the `failure` if there is one. */
  end(failure?: string): void {
    if (this.signal.aborted) return;
    if (failure !== undefined) this.#surroundings.complain(`${this.#address}: ${failure}`);
    this.#life.abort();
  }
}
