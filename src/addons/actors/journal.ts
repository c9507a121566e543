/**
 * An actor's log, which is also its lock: see README.md. It has the records of ../../store/log/records.ts.
 *
 *   head = kind: 1 byte | epoch: varint | run of the host
 *
 * A _release_ is an acquisition for `NOBODY`, or after `erase()` for `ERASED`.
 */
import { type Bytes, getUint32 } from "../../lib/bytes.ts";
import { ByteReader, type ByteWriter } from "../../lib/codec/varint.ts";
import { type FlotillaError, shown } from "../../lib/errors.ts";
import { eraOf } from "../../lib/offset.ts";
import { ACTORS_PREFIX } from "../../store/log/archive.ts";
import { writeToErase } from "../../store/log/erasing.ts";
import { type KeepAlive, keepAlive } from "../../store/log/keep_alive.ts";
import { floorOf } from "../../store/log/losses.ts";
import { patiently, whenRefused } from "../../store/log/patience.ts";
import {
  cutRecord,
  entryOfPiece,
  isLastPiece,
  Joiner,
  readPiece,
  type RecordPiece,
  unknownFormat,
} from "../../store/log/records.ts";
import { offsetOfAppend } from "../../store/log/refusals.ts";
import type { Append, LogSettings, Query, Slice, Written } from "../../store/log/store.ts";
import { Contents } from "./contents.ts";
import { type Context, lost } from "./context.ts";
import { FIRST_VERSION } from "./kind.ts";

export const PREFIX: string = ACTORS_PREFIX;
const FORMAT_1 = "application/x-flotilla-actor.1";
/** It is followed by the version of the actor, so that a node learns that without loading the journal. */
const FORMAT_2 = "application/x-flotilla-actor.2;version=";
/** How long the journal of an actor without storage and alarm stays, in ms. Deleting it would not be fenced. */
const EMPTY_MS = 3_600_000;
const KINDS = { acquisition: 1, changes: 2, snapshot: 3 } as const;
/** A run that is in no lease table, so any node may acquire the actor without asking. */
const NOBODY = "nobody";
const ERASED = "erased";
/** For so many ms after a loss in the store, an actor without records may be one whose whole journal was lost. */
const AFTER_LOSS_MS = 3_600_000;
const HEAD_BYTES_MAX = 64;
const NO_BODY: RecordPiece = { index: 0, count: 1, bytes: new Uint8Array() };
const LAST_ENTRY: Query = { direction: "backward", limit: 1, bytesMax: 1, isFresh: true };
/** A journal up to this size is read together with its acquisition. A store may answer that read too early. */
const EARLY_READ_BYTES_MAX = 65_536;
const SLICE = {
  direction: "forward",
  limit: 2_000,
  bytesMax: 1_048_576,
  isFresh: false,
  awaitsLossCheck: true,
} as const;

export interface Tenure {
  readonly epoch: number;
  readonly run: string;
}

/** What the end of a journal says. */
export interface Latest extends Tenure {
  readonly bytes: number;
  readonly version: number;
  readonly isReleased: boolean;
  /** Whether the actor has neither storage nor an alarm. */
  readonly isEmpty: boolean;
  /** Whether nobody has acquired the actor since `erase()`. */
  readonly isErased: boolean;
}

interface Entry extends Tenure {
  readonly kind: number;
  readonly piece: RecordPiece;
}

/** How a record is kept. */
export interface Terms {
  readonly isSnapshot: boolean;
  /** Whether the actor has neither storage nor an alarm. */
  readonly isEmpty: boolean;
  readonly version: number;
  /** Whether a full store must take the record, because the actor could otherwise not delete anything. */
  readonly mayOverfill: boolean;
}

interface Replayed {
  readonly stop: "acquisition" | "end" | "compacted";
  /** The size of what was read. */
  readonly bytes: number;
  /** At the acquisition: whether the store may have lost records. */
  readonly mayLack?: boolean;
}

function isRelease(run: string): boolean {
  return run === NOBODY || run === ERASED;
}

function decodeEntry(bytes: Uint8Array): Entry {
  const reader = new ByteReader(bytes, "an entry of an actor");
  const kind = reader.byte();
  const epoch = reader.varint();
  const run = reader.text(HEAD_BYTES_MAX);
  return { kind, epoch, run, piece: readPiece(reader) };
}

function encodeEntry({ kind, epoch, run, piece }: Entry): Bytes {
  const writeHead = (entry: ByteWriter): void => {
    entry.byte(kind);
    entry.varint(epoch);
    entry.text(run);
  };
  return entryOfPiece(writeHead, piece);
}

async function read({ cluster }: Context, key: string, query: Query): Promise<Slice> {
  const slice = await cluster.node.logs.store.read(PREFIX + key, query);
  const type = slice.info?.contentType;
  if (type === undefined || type === FORMAT_1 || type.startsWith(FORMAT_2)) return slice;
  throw unknownFormat(`load the actor ${shown(key)}`, type);
}

/** The stores encode the same object only once. */
const settingsByVersion = new Map<number, { lasting: LogSettings; expiring: LogSettings }>();

function settingsFor(version: number, expires: boolean): LogSettings {
  let settings = settingsByVersion.get(version);
  if (settings === undefined) {
    const contentType = `${FORMAT_2}${version}`;
    settings = { lasting: { contentType }, expiring: { contentType, ttlMs: EMPTY_MS } };
    settingsByVersion.set(version, settings);
  }
  return expires ? settings.expiring : settings.lasting;
}

/** Resolves with undefined if the actor has no journal. */
export async function latestTenure(context: Context, key: string): Promise<Latest | undefined> {
  const { info, entries: [last] } = await read(context, key, LAST_ENTRY);
  if (info === undefined) return undefined;
  const { epoch, run } = last === undefined
    ? { epoch: context.clock.wallTime(), run: NOBODY }
    : decodeEntry(last.bytes);
  const { bytes, contentType, ttlMs } = info;
  const version = contentType === FORMAT_1 ? FIRST_VERSION : Number(contentType.slice(FORMAT_2.length));
  const isEmpty = ttlMs !== undefined;
  return { epoch, run, bytes, version, isReleased: isRelease(run), isEmpty, isErased: run === ERASED };
}

/** Applies the records up to the acquisition of `own`. `first` is the first slice, if that was read already. */
async function replay(
  context: Context,
  key: string,
  own: Tenure | undefined,
  contents: Contents,
  first?: Slice,
): Promise<Replayed> {
  const joiner = new Joiner();
  let tenure: Tenure | undefined;
  let size = 0;
  // The store takes a host's append only right behind its previous one. So nothing is missing before this offset.
  let wholeTo: string | undefined;
  for (let offset: string | undefined;;) {
    const slice = (offset === undefined ? first : undefined) ??
      await read(context, key, { ...SLICE, offset });
    const { entries, isCompacted } = slice;
    if (isCompacted && offset !== undefined) return { stop: "compacted", bytes: size };
    if (entries.length === 0) return { stop: "end", bytes: size };
    for (const { bytes, offset: end, time } of entries) {
      const entry = decodeEntry(bytes);
      const { kind, piece } = entry;
      offset = end;
      size += bytes.length;
      if (tenure === undefined || kind === KINDS.acquisition) tenure = entry;
      if (entry.epoch !== tenure.epoch || entry.run !== tenure.run) continue;
      if (entry.epoch === own?.epoch && entry.run === own.run) {
        return { stop: "acquisition", bytes: size, mayLack: isLossAfter(slice, wholeTo, time) };
      }
      if (kind !== KINDS.acquisition || isRelease(entry.run)) wholeTo = end;
      const body = joiner.add(piece);
      if (body !== undefined && kind !== KINDS.acquisition) {
        contents.apply(body, kind === KINDS.snapshot, time);
      }
    }
  }
}

/** Whether the store may have lost entries after `offset`, or else a whole journal. `now` is the store's time. */
function isLossAfter(slice: Slice, offset: string | undefined, now: number): boolean {
  if (offset !== undefined) return eraOf(offset) < floorOf(slice);
  const { lostAt = 0 } = slice;
  return lostAt > 0 && now < lostAt + AFTER_LOSS_MS;
}

/** Resolves with what an actor has kept, without acquiring it. */
export async function readContents(context: Context, key: string): Promise<Contents> {
  for (;;) {
    const contents = new Contents();
    const { stop } = await replay(context, key, undefined, contents);
    if (stop === "end") return contents;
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
  /** Makes the release say that the actor was erased. */
  isErased = false;
  /** Whether the store has the release. */
  isReleased = false;
  readonly #context: Context;
  readonly #key: string;
  /** Tells this instance's appends from those of another one, which has the same epoch after a loss in the store. */
  readonly #checksum: number;
  readonly #keepLog: KeepAlive;
  #sequence = 0;
  /** The end of the log after this instance's latest append. */
  #lastOffset = "";
  #earlyRead: Promise<Slice | undefined> | undefined;
  /** That of the latest record. */
  #version: number;

  constructor(context: Context, key: string, { epoch, run }: Tenure, version: number) {
    this.#version = version;
    this.#context = context;
    this.#key = key;
    this.epoch = epoch;
    this.run = run;
    this.#checksum = getUint32(context.cluster.node.random.bytes(4), 0);
    const { clock, cluster } = context;
    this.#keepLog = keepAlive(cluster.node.logs.store, PREFIX + key, clock, { touchedAt: clock.now() });
  }

  /** Resolves with false if another node was first. `bytes` is the size of the journal. */
  acquire(bytes: number): Promise<boolean> {
    // A later acquisition cannot know whether the earlier host has just stored something.
    this.expires = this.epoch === 0;
    const acquired = this.#append(
      this.#acquisitionFor(this.run),
      settingsFor(this.#version, this.expires),
      this.epoch > 0,
    );
    // Redis runs both in one call, and in this order.
    if (bytes <= EARLY_READ_BYTES_MAX) {
      this.#earlyRead = read(this.#context, this.#key, SLICE).catch(() => undefined);
    }
    return acquired;
  }

  /** Says that this instance has ended. It must commit nothing afterwards. */
  async release(): Promise<void> {
    const release = this.#acquisitionFor(this.isErased ? ERASED : NOBODY);
    this.isReleased = await this.#append(release, settingsFor(this.#version, this.expires), true);
  }

  #acquisitionFor(run: string): Entry {
    return { kind: KINDS.acquisition, epoch: this.epoch, run, piece: NO_BODY };
  }

  /** Applies the records before this instance's acquisition. Resolves with false if the store may have lost some. */
  async load(contents: Contents): Promise<boolean> {
    const early = await this.#earlyRead;
    this.#earlyRead = undefined;
    const first = early?.info?.lastOffset === this.#lastOffset ? early : undefined;
    const { stop, bytes, mayLack } = await replay(this.#context, this.#key, this, contents, first);
    if (stop !== "acquisition") throw this.#fenced();
    this.bytes += bytes;
    this.#version = contents.version;
    return mayLack !== true;
  }

  /** Resolves when the store has the record. A snapshot replaces all earlier ones. */
  async commit(body: Uint8Array, { isSnapshot, isEmpty, version, mayOverfill }: Terms): Promise<void> {
    const pieces = cutRecord(body, this.#context.cluster.node.logs.appendBytesMax - HEAD_BYTES_MAX);
    const kind = isSnapshot ? KINDS.snapshot : KINDS.changes;
    const settings = settingsFor(version, isEmpty);
    const unfinished = settingsFor(this.#version, false);
    const lastSettings = isSnapshot ? { ...settings, retain: { entries: pieces.length } } : settings;
    if (isSnapshot) this.bytes = 0;
    for (const piece of pieces) {
      const entry = { kind, epoch: this.epoch, run: this.run, piece };
      const isKept = await this.#append(entry, isLastPiece(piece) ? lastSettings : unfinished, mayOverfill);
      if (!isKept) throw this.#fenced();
    }
    this.expires = isEmpty;
    this.#version = version;
  }

  /** Must be called regularly while the instance runs. */
  keepAlive(): void {
    if (this.expires) this.#keepLog(EMPTY_MS);
  }

  /** Resolves with false if the store has fenced this instance. Tries for as long as this node's run is alive. */
  async #append(
    plain: Entry,
    settings: LogSettings,
    mayOverfill: boolean,
  ): Promise<boolean> {
    const { clock, cluster: { node: { logs: { store }, leases: runs } } } = this.#context;
    const producer = { id: "host", epoch: this.epoch, sequence: this.#sequence++, checksum: this.#checksum };
    const { kind, piece } = plain;
    const entry = encodeEntry(plain);
    // To find room for the piece that sets `retain`, a full store would drop the snapshot's earlier pieces.
    const makesRoom = (settings.retain !== undefined && piece.count > 1) || undefined;
    const entries = [entry];
    const append: Append = { kind: "append", entries, producer, settings, replacesSettings: true, makesRoom };
    const name = PREFIX + this.#key;
    const write = (): Promise<Written> => {
      if (runs.own !== this.run) throw lost(this.#key, "its host has lost touch with the store");
      return mayOverfill ? writeToErase(store, name, append) : store.write(name, append);
    };
    const written = await patiently(clock, write, whenRefused);
    const { outcome, producer: latest } = written;
    this.#lastOffset = written.offset;
    if (outcome === "full") offsetOfAppend(written, `store the actor ${shown(this.#key)}`);
    if (kind !== KINDS.acquisition) this.bytes += entry.length;
    return outcome === "done" ||
      (outcome === "duplicate" && latest?.sequence === producer.sequence &&
        latest.checksum === this.#checksum);
  }

  #fenced(): FlotillaError {
    this.#context.cluster.node.tally.actors.fenced++;
    return lost(this.#key, "another node has taken it over");
  }
}
