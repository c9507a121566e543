/** The markers in one server's script cache, as one connection finds them: see ../../../lib/net/redis/redis_run.ts. */
import type { Random } from "../../../lib/random.ts";
import { type RedisClient, unlessForbidden } from "../../../lib/net/redis/redis.ts";
import { hasMarker, leaveMarker, MARKER_VERSION_MIN } from "../../../lib/net/redis/redis_run.ts";

export class Markers {
  readonly #client: RedisClient;
  readonly #random: Random;
  readonly #areReliable: boolean;
  /** Has at most one marker for each bucket. */
  readonly #found = new Set<string>();
  #own: Promise<string> | undefined;

  /** `version` is the server's major version. */
  constructor(client: RedisClient, version: number, random: Random) {
    this.#client = client;
    this.#random = random;
    this.#areReliable = version >= MARKER_VERSION_MIN;
  }

  /** Whether this server is the process in which `marker` was left. False if it cannot tell. */
  async has(marker: string): Promise<boolean> {
    if (marker === "" || !this.#areReliable) return false;
    if (!this.#found.has(marker) && await unlessForbidden(hasMarker(this.#client, marker)) === true) {
      this.#found.add(marker);
    }
    return this.#found.has(marker);
  }

  /** Resolves with a marker of this server, or with "" if it can have none. */
  async own(): Promise<string> {
    if (!this.#areReliable) return "";
    try {
      this.#own ??= unlessForbidden(leaveMarker(this.#client, this.#random)).then((marker) => marker ?? "");
      return await this.#own;
    } catch (thrown) {
      this.#own = undefined;
      throw thrown;
    }
  }
}
