/** Counts the replicas that one master has online: with INFO, or else with WAIT on a connection that never writes. */
import { type RedisClient, unlessForbidden } from "../../../lib/net/redis/redis.ts";
import type { ServerLink } from "./server_link.ts";

/**
 * How long the first WAIT lasts, in milliseconds. Before version 7.2, it counts only replicas that have acknowledged
 * all that Redis had at the connection's previous command. They do that once a second, or when a WAIT blocks.
 */
const FIRST_WAIT_MS = 50;

/** Returns undefined if the answer to INFO does not tell. */
export function replicasIn(info: string): number | undefined {
  const hasList = /^slave\d+:|^connected_slaves:0/m.test(info);
  return hasList ? info.match(/^slave\d+:.*state=online/gm)?.length ?? 0 : undefined;
}

/** Resolves with undefined if Redis does not have WAIT, or does not allow it. */
export function sendWait(client: RedisClient, replicas: number, ms: number): Promise<number | undefined> {
  return unlessForbidden(client.sendCommand<number>(["WAIT", `${replicas}`, `${ms}`]));
}

/** For a Redis whose INFO does not list the replicas. It may miss one that is behind. */
export class ReplicaCount {
  /** Undefined until Redis has answered, and if it refuses WAIT. */
  latest: number | undefined;
  readonly #connect: () => ServerLink;
  readonly #first: Promise<void>;
  #own: ServerLink | undefined;
  #isAsking = false;

  /** `client` is that of the writes, which must not begin before `refresh()` has resolved once. */
  constructor(client: Promise<RedisClient>, connect: () => ServerLink) {
    this.#connect = connect;
    this.#first = client.then(async (opened) => {
      this.latest = await sendWait(opened, 1, FIRST_WAIT_MS);
    });
  }

  /** Waits only for the first count. Later ones arrive in the background. */
  refresh(): Promise<void> {
    if (this.latest !== undefined && !this.#isAsking) void this.#ask();
    return this.#first;
  }

  async #ask(): Promise<void> {
    if (this.#own === undefined || this.#own.signal.aborted) this.#own = this.#connect();
    const own = this.#own;
    this.#isAsking = true;
    try {
      this.latest = await own.watch(sendWait(await own.client, 0, 0)) ?? this.latest;
    } catch {
      // The next check connects again.
    }
    this.#isAsking = false;
  }
}
