/**
 * Keeps in the store when a user was last banned, from everything or from one channel. Nodes forget a ban after minutes,
 * but a signed start lives for weeks. Each time is the `order` of an empty log.
 */
import { hex, utf8 } from "../../lib/bytes.ts";
import type { Clock } from "../../lib/clock.ts";
import { hasCode, reasonOf } from "../../lib/errors.ts";
import type { Logger } from "../../lib/logger.ts";
import { writeToErase } from "../../store/log/erasing.ts";
import { TEXT_TYPE } from "../../store/log/options.ts";
import { patiently, whenRefused } from "../../store/log/patience.ts";
import { offsetOfAppend } from "../../store/log/refusals.ts";
import {
  type Append,
  INTERNAL_PREFIX,
  type LogStore,
  type Query,
  timeOfVersion,
} from "../../store/log/store.ts";

/** How long the store keeps the time of a ban: 30 days. */
export const BAN_KEPT_MS = 2_592_000_000;
const SETTINGS = { contentType: TEXT_TYPE, ttlMs: BAN_KEPT_MS };
/** The read need not be fresh, because the node itself knows the bans of the last minutes. */
const END: Query = { direction: "backward", limit: 0, bytesMax: 0, isFresh: false };

export class BanTimes {
  readonly #store: LogStore;
  readonly #clock: Clock;
  readonly #logger: Logger;

  constructor(store: LogStore, clock: Clock, logger: Logger) {
    this.#store = store;
    this.#clock = clock;
    this.#logger = logger;
  }

  /** Without `audience`, the ban is from everything. Repeats the write while the store is away. Never rejects. */
  async record(time: number, userId: string, audience?: string): Promise<void> {
    const version = time.toString(16).padStart(12, "0");
    const append: Append = { kind: "append", entries: [], settings: SETTINGS, version };
    const name = await nameOf(userId, audience);
    try {
      const written = await patiently(
        this.#clock,
        () => writeToErase(this.#store, name, append),
        whenRefused,
      );
      if (written.outcome !== "out-of-order") offsetOfAppend(written, "store the time of a ban");
    } catch (thrown) {
      if (hasCode(thrown, "not-running")) return;
      this.#logger.warn("cannot store the time of a ban: repeat the ban before you admit the user again", {
        userId,
        reason: reasonOf(thrown),
      });
    }
  }

  /** Resolves with the time of the latest ban that has concerned `audience`, or with 0. Rejects like `LogStore.read()`. */
  async latest(userId: string, audience: string): Promise<number> {
    const times = await Promise.all([this.#read(userId), this.#read(userId, audience)]);
    return Math.max(...times);
  }

  async #read(userId: string, audience?: string): Promise<number> {
    const { version = "" } = await this.#store.read(await nameOf(userId, audience), END);
    return timeOfVersion(version);
  }
}

/** The name outlives `erase()`, so it does not give the userId away. */
async function nameOf(userId: string, audience: string = ""): Promise<string> {
  const digest = await crypto.subtle.digest("SHA-256", utf8(JSON.stringify([userId, audience])));
  return `${INTERNAL_PREFIX}bans/1/${hex(new Uint8Array(digest))}`;
}
