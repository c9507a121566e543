/**
 * The work that one node does for all consumers, whether they run or not: it withdraws the presence records of nodes
 * that are gone, keeps the shards of a backlog within their common limit, and repairs what the store has lost.
 */
import { utf8 } from "../../lib/bytes.ts";
import { Checksum } from "../../lib/codec/checksum.ts";
import { reasonOf } from "../../lib/errors.ts";
import type { Unsubscribe } from "../../lib/events.ts";
import { type Census, eventsName, LEASE_TABLE, QUIETLY } from "../log/backlogs.ts";
import { parseHolder } from "./presence_records.ts";
import { type Context, randomId } from "../leases/context.ts";
import { allOf, tellGap } from "./context.ts";
import { COORDINATOR, LEASE, Notes, VANISHED } from "../leases/notes.ts";
import type { Roster } from "../leases/roster.ts";
import { shareOf, sizesOf } from "./sizes.ts";

/** How many beats pass between two counts of the shards that have events, and of all shards. */
const COUNT_BEATS = 5;
const FULL_COUNT_BEATS = 60;
/**
 * How many shards are counted at once. On a slow store, a look at the lease table that waits behind all shards would pass
 * for an outage, which postpones the sweep and starts the next full count.
 */
const COUNTS_IN_FLIGHT_MAX = 16;
/** While the store is this full, a backlog is halved in each beat, down to so many bytes. */
const CROWDED = { share: 0.9, bytes: 1_048_576 };

export interface CoordinatorContext extends Context {
  /** The time of the store, by which backlogs age. */
  readonly time: { wallTime(): number };
  /** The share of its memory that the store uses, if backlogs count towards that. */
  memoryShare(): number;
}

export class Coordinator {
  readonly shards: number;
  readonly #context: CoordinatorContext;
  readonly #roster: Roster;
  readonly #unwatch: readonly Unsubscribe[];
  /** By shard. */
  readonly #counts: Census[] = [];
  readonly #due = new Set<number>();
  /** The holders that have presence records but no heartbeat: in which shards, and when they were last alive. */
  #gone = new Map<string, { readonly shards: number[]; readonly at: number }>();
  /**
   * For the consumers whose shards have differed from the lease table in the last count, the id of their registration.
   */
  #mismatches = new Map<string, string>();
  #situation = "";
  #countAt = 0;
  #fullCountAt = 0;
  /**
   * Whether a shard has changed its generation under this coordinator. The note of the generations may be lost with it.
   */
  #hasSeenLoss = false;
  #isBusy = false;

  constructor(context: CoordinatorContext, roster: Roster) {
    this.#context = context;
    this.#roster = roster;
    this.shards = roster.notes.shards;
    this.#unwatch = allOf(this.shards).map((shard) =>
      context.store.watch(eventsName(shard), () => this.#due.add(shard))
    );
  }

  end(): void {
    for (const unwatch of this.#unwatch) unwatch();
  }

  /** Must be called after each look at the lease table. */
  work(): void {
    if (this.#isBusy) return;
    this.#isBusy = true;
    this.#work().catch((thrown: unknown) => {
      this.#situation = "";
      this.#context.logger.debug("cannot look after the backlogs", { reason: reasonOf(thrown) });
    }).finally(() => this.#isBusy = false);
  }

  async #work(): Promise<void> {
    const { clock, views } = this.#context, { notes, steadySince, beatMs } = this.#roster, now = clock.now();
    const situation = [steadySince, notes.recordsVersion, ...notes.holders].join();
    let isFull = situation !== this.#situation || now >= this.#fullCountAt;
    const isCrowded = this.#due.size > 0 && this.#context.memoryShare() >= CROWDED.share;
    if (isFull || isCrowded || now >= this.#countAt) {
      this.#situation = situation;
      if (!isFull) isFull = await this.#count([...this.#due], false);
      if (isFull) await this.#count(allOf(this.shards), true);
      // A holder is in the lease table before it makes a presence record, so the lease table must be newer than the count.
      const current = new Notes(await views.leaseTable(true));
      if (
        current.shards !== this.shards || current.get(LEASE + COORDINATOR) !== notes.get(LEASE + COORDINATOR)
      ) {
        return;
      }
      if (isFull) this.#findGone(current);
      await this.#repair(current);
      await this.#trim(current);
      this.#countAt = clock.now() + COUNT_BEATS * beatMs;
      if (isFull) this.#fullCountAt = clock.now() + FULL_COUNT_BEATS * beatMs;
    }
    await this.#sweep();
    await this.#tellVanished();
  }

  /** A session that still has its heartbeat has shown a sign of life just before it would have been removed. */
  async #tellVanished(): Promise<void> {
    const context = this.#context;
    if (!this.#roster.notes.keys.some((key) => key.startsWith(VANISHED))) return;
    const notes = new Notes(await context.views.leaseTable(true));
    for (const key of notes.keys.filter((key) => key.startsWith(VANISHED))) {
      const session = key.slice(VANISHED.length);
      const consumers = notes.heartbeats.has(session) ? [] : notes.exposed;
      const results = await Promise.all(consumers.map((consumer) => tellGap(context, session, consumer)));
      if (results.includes(false)) return;
      await context.store.write(QUIETLY, { kind: "post", notes: [notes.change(key, "")] });
    }
  }

  /** Resolves with whether a shard has another generation than before. */
  async #count(shards: readonly number[], withHolders: boolean): Promise<boolean> {
    let hasChanged = false;
    for (let at = 0; at < shards.length; at += COUNTS_IN_FLIGHT_MAX) {
      await Promise.all(
        shards.slice(at, at + COUNTS_IN_FLIGHT_MAX).map(async (shard) => {
          this.#due.delete(shard);
          const before = this.#counts[shard],
            census = await this.#context.views.census({ shard, withHolders });
          this.#counts[shard] = census;
          if (census.backlogs.some(({ events, dropped }) => events + dropped > 0)) this.#due.add(shard);
          hasChanged ||= census.generation !== before?.generation;
          this.#hasSeenLoss ||= before !== undefined && census.generation !== before.generation;
        }),
      );
    }
    return hasChanged;
  }

  #findGone(notes: Notes): void {
    const alive = new Set(notes.holders), before = this.#gone;
    this.#gone = new Map();
    for (const [shard, { holders }] of this.#counts.entries()) {
      for (const holder of holders) {
        const { id } = parseHolder(holder);
        if (alive.has(id)) continue;
        const at = before.get(holder)?.at ?? this.#roster.heardOf(id) ?? this.#context.clock.now();
        const gone = this.#gone.get(holder) ?? { shards: [], at };
        this.#gone.set(holder, gone);
        gone.shards.push(shard);
      }
    }
  }

  /** The clients of a node that is gone get their full time to return, also after the store was out of service. */
  async #sweep(): Promise<void> {
    const { store, clock } = this.#context;
    for (const [holder, { shards, at }] of this.#gone) {
      const { steadySince, beatMs, isCalm } = this.#roster;
      if (!isCalm || clock.now() < Math.max(at, steadySince) + beatMs + parseHolder(holder).delayMs) continue;
      await Promise.all(shards.map(async (shard) => {
        while ((await store.write(QUIETLY, { kind: "sweep", shard, holder })).outcome !== "done");
      }));
      this.#gone.delete(holder);
    }
  }

  /** A consumer is registered and removed in the shards first. So a difference counts only if it lasts. */
  async #repair(notes: Notes): Promise<void> {
    const { store, clock } = this.#context, mismatches = new Map<string, string>();
    const names = new Set([
      ...notes.consumers.keys(),
      ...this.#counts.flatMap(({ backlogs }) => backlogs.map(({ consumer }) => consumer)),
    ]);
    let hasLost = false;
    for (const name of names) {
      const { terms = "", id = "" } = notes.consumers.get(name) ?? {};
      const differing = allOf(this.shards).filter((shard) =>
        (this.#counts[shard]?.backlogs.find(({ consumer }) => consumer === name)?.terms ?? "") !== terms
      );
      for (const shard of differing) this.#due.add(shard);
      if (differing.length === 0) continue;
      if (this.#mismatches.get(name) !== id || clock.now() < this.#countAt) mismatches.set(name, id);
      else {
        await store.write(QUIETLY, { kind: "enrol", consumer: name, terms });
        hasLost ||= terms !== "";
      }
    }
    this.#mismatches = mismatches;
    await this.#tellLoss(notes, hasLost);
  }

  /** After a move to Redis, the number of shards differs, and the new generations are no loss. */
  async #tellLoss(notes: Notes, hasLost: boolean): Promise<void> {
    const context = this.#context;
    const checksum = new Checksum();
    checksum.update(utf8(this.#counts.map(({ generation }) => generation).join()));
    const generation = `${this.shards} ${checksum.value}`, known = notes.get("generation");
    hasLost ||= known === ""
      ? this.#hasSeenLoss
      : known !== generation && known.startsWith(`${this.shards} `);
    const changes = known === generation ? [] : [notes.change("generation", generation)];
    if (hasLost) {
      const id = randomId(context);
      await tellGap(context, id);
      changes.push(notes.change("loss", id));
    }
    this.#hasSeenLoss = false;
    if (changes.length > 0) await context.store.write(LEASE_TABLE, { kind: "post", notes: changes });
  }

  /** Each shard keeps the limit by itself. Here, the largest give up as much as all together have too much. */
  async #trim(notes: Notes): Promise<void> {
    const { store, time, memoryShare } = this.#context,
      sizes = sizesOf(notes, this.#counts, time.wallTime());
    for (const [consumer, { bytes, bytesMax }] of Object.entries(sizes)) {
      const limit = memoryShare() < CROWDED.share
        ? bytesMax
        : Math.min(bytesMax, Math.max(bytes / 2, CROWDED.bytes));
      if (bytes <= limit) continue;
      const parts = this.#counts.map(({ backlogs }) =>
        backlogs.find((each) => each.consumer === consumer)?.bytes ?? 0
      );
      const share = shareOf(parts, limit);
      await Promise.all(
        parts.map((part, shard) =>
          part > share && store.write(QUIETLY, { kind: "shed", shard, consumer, bytesMax: share })
        ),
      );
    }
    const value = JSON.stringify(sizes);
    if (value !== notes.get("sizes")) {
      await store.write(QUIETLY, { kind: "post", notes: [notes.change("sizes", value)] });
    }
  }
}
