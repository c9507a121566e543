/**
 * An actor's log, which is also its lock: see README.md. A _record_ takes one entry, or several pieces if it is longer
 * than an append may be. Numbers are varints, and the content type names the version of this format.
 *
 *   entry = kind: 1 byte | epoch | run of the host | index | number of pieces | piece of the body
 *
 * A _release_ is a claim for `NOBODY`.
 */
import { getUint32, joinBytes } from "../../lib/bytes.ts";
import { sleep } from "../../lib/clock.ts";
import { ByteReader, ByteWriter } from "../../lib/codec/varint.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { eraOf } from "../../lib/offset.ts";
import { ACTORS_PREFIX } from "../../store/log/archive.ts";
import { writeToErase } from "../../store/log/erasing.ts";
import { floorOf } from "../../store/log/losses.ts";
import { RETRY_MS } from "../../store/log/reading.ts";
import { isPassing, offsetOfAppend } from "../../store/log/refusals.ts";
import type { Append, LogSettings, Query, Slice, Written } from "../../store/log/store.ts";
import { type Context, lost } from "./context.ts";

export const PREFIX: string = ACTORS_PREFIX;
const CONTENT_TYPE = "application/x-flotilla-actor.1";
/** How long the journal of an actor without storage and alarm stays, in ms. Deleting it would not be fenced. */
export const EMPTY_MS = 3_600_000;
const KINDS = { claim: 1, changes: 2, snapshot: 3 } as const;
/** A run that is on no board, so any node may claim the actor without asking. */
const NOBODY = "nobody";
/** For so many ms after a loss in the store, an actor without records may be one whose whole journal was lost. */
const AFTER_LOSS_MS = 3_600_000;
const HEAD_BYTES_MAX = 64;
const KEPT: LogSettings = { contentType: CONTENT_TYPE };
const EXPIRING: LogSettings = { ...KEPT, ttlMs: EMPTY_MS };
const LAST_ENTRY: Query = { direction: "backward", limit: 1, bytesMax: 1, isFresh: true };
const SLICE = {
  direction: "forward",
  limit: 2_000,
  bytesMax: 1_048_576,
  isFresh: false,
  needsVerdict: true,
} as const;

export interface Tenure {
  readonly epoch: number;
  readonly run: string;
}

interface Entry extends Tenure {
  readonly kind: number;
  readonly index: number;
  readonly count: number;
  readonly piece: Uint8Array;
}

/** How a record is kept. */
export interface Terms {
  readonly isSnapshot: boolean;
  /** Whether the actor has neither storage nor an alarm. */
  readonly isEmpty: boolean;
  /** Whether a full store must take the record, because the actor could otherwise not delete anything. */
  readonly mayOverfill: boolean;
}

interface Replayed {
  readonly stop: "claim" | "end" | "compacted";
  /** The size of what was read. */
  readonly bytes: number;
  /** At the claim: whether the store may have lost records. */
  readonly mayLack?: boolean;
}

const writer = new ByteWriter();

function decodeEntry(bytes: Uint8Array): Entry {
  const reader = new ByteReader(bytes, "an entry of an actor"), kind = reader.byte(), epoch = reader.varint();
  const run = reader.text(HEAD_BYTES_MAX), index = reader.varint(), count = reader.varint();
  return { kind, epoch, run, index, count, piece: reader.rest() };
}

async function read({ cluster }: Context, key: string, query: Query): Promise<Slice> {
  const slice = await cluster.node.logs.store.read(PREFIX + key, query), type = slice.info?.contentType;
  if (type === undefined || type === CONTENT_TYPE) return slice;
  const why = `its format ${shown(type)} is of a later release; upgrade this node`;
  throw new FlotillaError("unsupported", `cannot load the actor ${shown(key)}: ${why}`);
}

/** Resolves with the latest claim on an actor and the size of its journal, or with undefined if it has no journal. */
export async function latestTenure(
  context: Context,
  key: string,
): Promise<Tenure & { readonly bytes: number } | undefined> {
  const { info, entries: [last] } = await read(context, key, LAST_ENTRY);
  if (last === undefined) return info && { epoch: context.clock.wallTime(), run: NOBODY, bytes: 0 };
  const { epoch, run } = decodeEntry(last.bytes);
  return { epoch, run, bytes: info?.bytes ?? 0 };
}

/** Passes on the records up to the claim of `own`. */
async function replay(
  context: Context,
  key: string,
  own: Tenure | undefined,
  take: (body: Uint8Array, isSnapshot: boolean) => void,
): Promise<Replayed> {
  let tenure: Tenure | undefined, pieces: Uint8Array[] = [], size = 0;
  // The store takes a host's append only right behind its previous one. So nothing is missing before this offset.
  let wholeTo: string | undefined;
  for (let offset: string | undefined;;) {
    const slice = await read(context, key, { ...SLICE, offset });
    const { entries, isCompacted } = slice;
    if (isCompacted && offset !== undefined) return { stop: "compacted", bytes: size };
    if (entries.length === 0) return { stop: "end", bytes: size };
    for (const { bytes, offset: end, time } of entries) {
      const entry = decodeEntry(bytes), { kind, index, piece } = entry;
      [offset, size] = [end, size + bytes.length];
      if (tenure === undefined || kind === KINDS.claim) tenure = entry;
      if (entry.epoch !== tenure.epoch || entry.run !== tenure.run) continue;
      if (entry.epoch === own?.epoch && entry.run === own.run) {
        return { stop: "claim", bytes: size, mayLack: isLossAfter(slice, wholeTo, time) };
      }
      if (kind !== KINDS.claim || entry.run === NOBODY) wholeTo = end;
      if (index === 0) pieces = [];
      if (kind === KINDS.claim || index !== pieces.length || pieces.push(piece) < entry.count) continue;
      take(joinBytes(pieces), kind === KINDS.snapshot);
    }
  }
}

/** Whether the store may have lost entries after `offset`, or else a whole journal. `now` is the store's time. */
function isLossAfter(slice: Slice, offset: string | undefined, now: number): boolean {
  if (offset !== undefined) return eraOf(offset) < floorOf(slice);
  const { lostAt = 0 } = slice;
  return lostAt > 0 && now < lostAt + AFTER_LOSS_MS;
}

/** Resolves with the body of an actor's latest record, without a claim on it. */
export async function latestRecord(context: Context, key: string): Promise<Uint8Array | undefined> {
  for (;;) {
    let latest: Uint8Array | undefined;
    const { stop } = await replay(context, key, undefined, (body) => latest = body);
    if (stop === "end") return latest;
  }
}

/** The journal as one instance writes it, one record at a time. */
export class Journal implements Tenure {
  readonly epoch: number;
  readonly run: string;
  /** The size of the entries since the latest snapshot began. */
  bytes = 0;
  /** Whether the journal has a `ttlMs`. */
  expires = false;
  readonly #context: Context;
  readonly #key: string;
  /** Tells this instance's appends from those of another one, which has the same epoch after a loss in the store. */
  readonly #checksum: number;
  #sequence = 0;

  constructor(context: Context, key: string, { epoch, run }: Tenure) {
    this.#context = context;
    this.#key = key;
    this.epoch = epoch;
    this.run = run;
    this.#checksum = getUint32(context.cluster.node.random.bytes(4), 0);
  }

  /** Resolves with false if another node was first. */
  claim(): Promise<boolean> {
    // A later claim cannot know whether the earlier host has just stored something.
    this.expires = this.epoch === 0;
    return this.#append(this.#claimFor(this.run), this.expires ? EXPIRING : KEPT, this.epoch > 0);
  }

  /** Says that this instance has ended. It must commit nothing afterwards. */
  async release(): Promise<void> {
    await this.#append(this.#claimFor(NOBODY), this.expires ? EXPIRING : KEPT, true);
  }

  #claimFor(run: string): Omit<Entry, "epoch"> {
    return { kind: KINDS.claim, run, index: 0, count: 1, piece: new Uint8Array() };
  }

  /** Passes on the records before this instance's claim. Resolves with false if the store may have lost some. */
  async load(take: (body: Uint8Array, isSnapshot: boolean) => void): Promise<boolean> {
    const { stop, bytes, mayLack } = await replay(this.#context, this.#key, this, take);
    if (stop !== "claim") throw this.#fenced();
    this.bytes += bytes;
    return mayLack !== true;
  }

  /** Resolves when the store has the record. A snapshot replaces all earlier ones. */
  async commit(body: Uint8Array, { isSnapshot, isEmpty, mayOverfill }: Terms): Promise<void> {
    const size = Math.max(this.#context.cluster.node.logs.appendBytesMax - HEAD_BYTES_MAX, 1);
    const count = Math.ceil(body.length / size), kind = isSnapshot ? KINDS.snapshot : KINDS.changes;
    const settings = isEmpty ? EXPIRING : KEPT;
    if (isSnapshot) this.bytes = 0;
    for (let index = 0; index < count; index++) {
      const last = isSnapshot ? { ...settings, retain: { entries: count } } : settings;
      const piece = body.subarray(index * size, (index + 1) * size);
      const entry = { kind, run: this.run, index, count, piece };
      if (!await this.#append(entry, index === count - 1 ? last : KEPT, mayOverfill)) {
        throw this.#fenced();
      }
    }
    this.expires = isEmpty;
  }

  touch(): void {
    this.#context.cluster.node.logs.store.write(PREFIX + this.#key, { kind: "touch" }).catch(() => {});
  }

  /** Resolves with false if the store has fenced this instance. Tries for as long as this node's run is alive. */
  async #append(
    { kind, run, index, count, piece }: Omit<Entry, "epoch">,
    settings: LogSettings,
    mayOverfill: boolean,
  ): Promise<boolean> {
    const { clock, cluster: { node: { logs: { store }, leases: runs } } } = this.#context;
    const producer = { id: "host", epoch: this.epoch, sequence: this.#sequence++, checksum: this.#checksum };
    writer.byte(kind);
    writer.varint(this.epoch);
    writer.text(run);
    writer.varint(index);
    writer.varint(count);
    writer.rest(piece);
    const entry = writer.take();
    // To find room for the piece that sets `retain`, a full store would drop the snapshot's earlier pieces.
    const makesRoom = (settings.retain !== undefined && count > 1) || undefined;
    const fields = { settings, replacesSettings: true, makesRoom };
    const append: Append = { kind: "append", entries: [entry], producer, ...fields };
    const name = PREFIX + this.#key;
    let written: Written | undefined;
    while (written === undefined) {
      if (runs.own !== this.run) throw lost(this.#key, "its host has lost touch with the store");
      try {
        written = await (mayOverfill ? writeToErase(store, name, append) : store.write(name, append));
      } catch (thrown) {
        if (!isPassing(thrown)) throw thrown;
        await sleep(clock, RETRY_MS);
      }
    }
    const { outcome, producer: latest } = written;
    if (outcome === "full") offsetOfAppend(written, `store the actor ${shown(this.#key)}`);
    if (kind !== KINDS.claim) this.bytes += entry.length;
    return outcome === "done" ||
      (outcome === "duplicate" && latest?.sequence === producer.sequence &&
        latest.checksum === this.#checksum);
  }

  #fenced(): FlotillaError {
    this.#context.cluster.node.tally.actors.fenced++;
    return lost(this.#key, "another node has taken it over");
  }
}
