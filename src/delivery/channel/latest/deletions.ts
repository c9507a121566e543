/** Deletes values so that none returns, although nodes hold them back from the store: see "Latest values" in ../README.md. */
import { hex, utf8 } from "../../../lib/bytes.ts";
import { type Clock, sleep } from "../../../lib/clock.ts";
import { shown } from "../../../lib/errors.ts";
import { isMessage } from "../../../store/log/deletions.ts";
import { TEXT_TYPE } from "../../../store/log/options.ts";
import { offsetOfAppend } from "../../../store/log/refusals.ts";
import {
  CLEARED_MS,
  INTERNAL_PREFIX,
  type LogStore,
  type Query,
  timeOfVersion,
  type Written,
} from "../../../store/log/store.ts";
import { userAudience } from "../audiences.ts";
import { publicationOf } from "../history/page.ts";
import { LATEST_SETTINGS, logNameOf, SAVE_MS } from "../history/rules.ts";
import type { StoreTime } from "../../../store/log/store_time.ts";
import { Value, versionAfter } from "./value.ts";

/** A value that is not stored so many milliseconds after its publication is _late_. */
export const LATE_MS: number = 2 * SAVE_MS;
const END: Query = { direction: "backward", limit: 0, bytesMax: 0, isFresh: true };
const DELETED_SETTINGS = { ...LATEST_SETTINGS, ttlMs: CLEARED_MS };
/** The store remembers for a day that a user was erased. */
const ERASURE_SETTINGS = { contentType: TEXT_TYPE, ttlMs: 86_400_000 };

export interface DeletionsContext {
  readonly store: LogStore;
  readonly clock: Clock;
  readonly time: StoreTime;
  /** Has all nodes store the values of a user now. Resolves with whether all have, within `timeoutMs`. */
  saveEverywhere(userId: string, timeoutMs: number): Promise<boolean>;
}

export class Deletions {
  readonly #context: DeletionsContext;

  constructor(context: DeletionsContext) {
    this.#context = context;
  }

  /** Makes the store refuse all values that were published so far. The caller must then clear the channel's log. */
  async beforeClear(audience: string): Promise<void> {
    const written = await this.#raiseVersion(audience, await this.#newVersion(audience));
    if (written.outcome !== "out-of-order") {
      offsetOfAppend(written, `clear channel ${shown(audience.slice(1))}`);
    }
  }

  /** Resolves when each value that a user has published so far is in the store, or will not stay there. */
  async beforeErase(userId: string): Promise<void> {
    const { store, clock, saveEverywhere } = this.#context;
    const erasedAt = await this.#newVersion(userAudience(userId));
    const lateAt = clock.now() + LATE_MS;
    // A full store may refuse this, but must still erase.
    await store.write(await erasureOf(userId), {
      kind: "append",
      entries: [],
      settings: ERASURE_SETTINGS,
      version: erasedAt,
    });
    if (!await saveEverywhere(userId, LATE_MS)) {
      await sleep(clock, Math.max(Math.ceil(lateAt - clock.now()), 0));
    }
  }

  /** Whether `erase()` has missed a value of its user. That can only happen to a late one. */
  async isErased(audience: string, { version, frame: { info: { userId } } }: Value): Promise<boolean> {
    const { store, time } = this.#context;
    if (userId === null || time.now(audience) < timeOfVersion(version) + LATE_MS) return false;
    return version < await storedVersionOf(store, await erasureOf(userId));
  }

  /** Deletes the value with this version and all older ones, and leaves a newer one alone. */
  async deleteUpTo(audience: string, version: string): Promise<void> {
    const { store } = this.#context;
    const name = logNameOf(audience);
    await this.#raiseVersion(audience, version);
    const [newest] = (await store.read(name, { ...END, limit: 1 })).entries;
    if (newest === undefined || !isMessage(newest)) return;
    if (Value.of(audience, publicationOf(newest)).version > version) return;
    await store.write(name, { kind: "erase", offsets: [newest.offset] });
  }

  /** Resolves with a version between those of all publications that have resolved, and all that begin afterwards. */
  async #newVersion(audience: string): Promise<string> {
    const { time } = this.#context;
    await time.whenKnown(audience);
    const now = time.now(audience);
    await time.pass(audience, now);
    return versionAfter(now);
  }

  #raiseVersion(audience: string, version: string): Promise<Written> {
    const append = { kind: "append", entries: [], settings: DELETED_SETTINGS, version } as const;
    return this.#context.store.write(logNameOf(audience), append);
  }
}

/** Resolves with "" if the log has none. */
export async function storedVersionOf(store: LogStore, name: string): Promise<string> {
  return (await store.read(name, END)).version ?? "";
}

/** Resolves with the name of the log whose order says when a user was erased. It does not give the userId away. */
async function erasureOf(userId: string): Promise<string> {
  const digest = new Uint8Array(await crypto.subtle.digest("SHA-256", utf8(userId)));
  return `${INTERNAL_PREFIX}erasures/1/${hex(digest)}`;
}
