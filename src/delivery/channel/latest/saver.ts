import type { ByteBudget } from "../../../lib/byte_budget.ts";
import type { Clock, Timer } from "../../../lib/clock.ts";
import { OrderedNameMap } from "../../../lib/collections/name_map.ts";
import { hasCode, reasonOf } from "../../../lib/errors.ts";
import type { Logger } from "../../../lib/logger.ts";
import { isPassing } from "../../../store/log/refusals.ts";
import { type LogStore, timeOfVersion } from "../../../store/log/store.ts";
import { LATEST_SETTINGS, logNameOf, SAVE_MS } from "../history/rules.ts";
import { type Deletions, storedVersionOf } from "./deletions.ts";
import type { StoreTime } from "../../../store/log/store_time.ts";
import type { Value } from "./value.ts";

/** A stored version that is ahead of this node's time is remembered for at most this many milliseconds. */
const AHEAD_MS_MAX = 60_000;
/** What a channel counts for the budget besides its value, in bytes. */
const CHANNEL_BYTES = 512;
const WARNING_MS = 60_000;

export interface SaverContext {
  readonly store: LogStore;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly budget: ByteBudget;
  readonly time: StoreTime;
  readonly deletions: Deletions;
}

/** A channel in which this node has lately published. */
interface Recent {
  /** The highest that this node has made, or found in the store. */
  version: string;
  unsaved: Value | undefined;
  /** Undefined during a write. */
  pause: Timer | undefined;
  writtenAt: number;
  /** Resolves like `#store()`. */
  writing: Promise<boolean> | undefined;
}

/** Writes the values that this node has published or rescued to the store: the first at once, and then the newest once a second. */
export class Saver {
  readonly #context: SaverContext;
  /** By audience. */
  readonly #recent = new OrderedNameMap<Recent>();
  #warnedAt = -Infinity;
  #hasStopped = false;

  constructor(context: SaverContext) {
    this.#context = context;
  }

  versionOf(audience: string): string {
    return this.#recent.get(audience)?.version ?? "";
  }

  save(audience: string, value: Value): void {
    let recent = this.#recent.get(audience);
    if (recent === undefined) {
      recent = {
        version: "",
        unsaved: undefined,
        pause: undefined,
        writtenAt: -Infinity,
        writing: undefined,
      };
      this.#recent.set(audience, recent);
      this.#context.budget.add(CHANNEL_BYTES);
    }
    if (value.version < recent.version) return;
    recent.version = value.version;
    this.#hold(recent, value);
    if (recent.writing === undefined) this.#wait(audience, recent);
  }

  /** Writes all that is unsaved now, or only the values of a user. Resolves with whether the store has taken them. */
  async flush(userId?: string): Promise<boolean> {
    const isWanted = (value: Value | undefined): boolean =>
      value !== undefined && (userId === undefined || value.frame.info.userId === userId);
    const results = await Promise.all(Array.from(this.#recent, async ([audience, recent]) => {
      const { unsaved } = recent;
      // A write that is under way may have an older value, which is hers.
      await recent.writing;
      if (!isWanted(unsaved)) return true;
      if (recent.writing === undefined) this.#write(audience, recent);
      return await recent.writing ?? true;
    }));
    return results.every((isDone) => isDone);
  }

  stop(): void {
    this.#hasStopped = true;
    for (const [, { pause }] of this.#recent) pause?.cancel();
  }

  #hold(recent: Recent, value: Value | undefined): void {
    this.#context.budget.add((value?.relayed.length ?? 0) - (recent.unsaved?.relayed.length ?? 0));
    recent.unsaved = value;
  }

  /** Writes when the second is over. Forgets a channel that has nothing to write then. */
  #wait(audience: string, recent: Recent): void {
    const { clock, time } = this.#context, leftMs = recent.writtenAt + SAVE_MS - clock.now();
    if (this.#hasStopped || (recent.pause !== undefined && leftMs > 0)) return;
    if (recent.unsaved !== undefined && leftMs <= 0) return this.#write(audience, recent);
    const aheadMs = leftMs > 0 ? 0 : timeOfVersion(recent.version) - time.now(audience);
    if (leftMs <= 0 && (aheadMs <= 0 || -leftMs > AHEAD_MS_MAX)) {
      this.#recent.delete(audience);
      return this.#context.budget.give(CHANNEL_BYTES);
    }
    recent.pause = clock.timer(Math.ceil(leftMs > 0 ? leftMs : Math.min(aheadMs, AHEAD_MS_MAX)), () => {
      recent.pause = undefined;
      this.#wait(audience, recent);
    });
  }

  #write(audience: string, recent: Recent): void {
    const value = recent.unsaved;
    if (value === undefined) return;
    recent.pause?.cancel();
    recent.pause = undefined;
    recent.writtenAt = this.#context.clock.now();
    recent.writing = this.#store(audience, recent, value).then((isDone) => {
      if (isDone && recent.unsaved === value) this.#hold(recent, undefined);
      recent.writing = undefined;
      this.#wait(audience, recent);
      return isDone;
    });
  }

  /** Resolves with whether the store has this version or a higher one. Repeating the write does no harm. */
  async #store(audience: string, recent: Recent, value: Value): Promise<boolean> {
    const { store, deletions } = this.#context;
    const name = logNameOf(audience);
    try {
      if (await deletions.isErased(audience, value)) {
        await deletions.deleteUpTo(audience, value.version);
        return true;
      }
      const { outcome } = await store.write(name, {
        kind: "append",
        entries: [value.entry()],
        settings: LATEST_SETTINGS,
        replacesSettings: true,
        version: value.version,
      });
      if (outcome === "out-of-order") {
        const stored = await storedVersionOf(store, name);
        if (stored > recent.version) recent.version = stored;
      } else if (outcome !== "done") this.#warn(audience, `the store says ${outcome}`);
      // The write may have waited for so long that `erase()` has searched this channel before.
      else if (await deletions.isErased(audience, value)) await deletions.deleteUpTo(audience, value.version);
      return outcome === "done" || outcome === "out-of-order";
    } catch (thrown) {
      // The store warns of an outage itself.
      if (!isPassing(thrown) && !hasCode(thrown, "not-running")) this.#warn(audience, reasonOf(thrown));
      return false;
    }
  }

  #warn(audience: string, reason: string): void {
    const { clock, logger } = this.#context;
    if (clock.now() < this.#warnedAt + WARNING_MS) return;
    this.#warnedAt = clock.now();
    logger.warn("cannot store a channel's latest value, so new subscribers get an older one", {
      channel: audience.slice(1),
      reason,
    });
  }
}
