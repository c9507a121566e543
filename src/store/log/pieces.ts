/** Reads logs out of a store as pieces, each log as of one moment, while others write to them. */
import type { Clock } from "../../lib/clock.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { countOf, eraOf } from "../../lib/offset.ts";
import type { Exported, LogArchive, LogImage, LogSummary, Piece } from "./archive.ts";
import { patiently } from "./patience.ts";
import type { LogStore, Query, StoredEntry } from "./store.ts";

const PIECE_ENTRIES = 2_000;
const PIECE_BYTES = 262_144;
/** How many logs are read at once, and about how many bytes. */
const ROUND_LOGS = 128;
const ROUND_BYTES = 524_288;
/** What an entry in memory counts besides its content. */
export const PIECE_ENTRY_BYTES = 128;
/** A log that drops entries before they were read is read again, in pieces of twice the size. */
const ATTEMPTS = 6;

export interface PieceSource {
  readonly store: Pick<LogStore, "read">;
  readonly archive: Pick<LogArchive, "export">;
}

/** The arguments of `LogArchive.load()`. Null withdraws the earlier pieces of the log. */
export interface NamedPiece {
  readonly name: string;
  readonly piece: Piece | null;
}

/** Yields one log after the other. Leaves out those that no longer exist. */
export async function* piecesOf(
  source: PieceSource,
  clock: Clock,
  logs: readonly LogSummary[],
): AsyncGenerator<NamedPiece, void> {
  const begin = (name: string, scale: number): Promise<Exported | undefined> =>
    patiently(clock, () => source.archive.export(name, scale * PIECE_ENTRIES, scale * PIECE_BYTES));
  for (let at = 0; at < logs.length;) {
    const names: string[] = [];
    for (let size = 0; at < logs.length && size < ROUND_BYTES && names.length < ROUND_LOGS; at++) {
      const { name, bytes, entries } = logs[at] as LogSummary;
      names.push(name);
      size += bytes + entries * PIECE_ENTRY_BYTES;
    }
    const round = await Promise.all(names.map((name) => begin(name, 1)));
    for (const name of names) {
      let exported = round.shift();
      for (let attempt = 1; exported !== undefined; exported = await begin(name, 2 ** attempt++)) {
        if (yield* restOf(source, clock, name, exported)) break;
        if (attempt === ATTEMPTS) {
          const why = "it drops its entries faster than they are read; try again over a faster connection";
          throw new FlotillaError("backpressure", `cannot copy the log ${shown(name)}: ${why}`);
        }
        yield { name, piece: null };
      }
    }
  }
}

/** Returns false if the log has lost entries that its image has. */
async function* restOf(
  { store }: PieceSource,
  clock: Clock,
  name: string,
  exported: Exported,
): AsyncGenerator<NamedPiece, boolean> {
  const { firstOffset, lastOffset } = exported.image;
  let image: LogImage | undefined = exported.image, entries: readonly StoredEntry[] = exported.entries;
  for (let offset = firstOffset;; image = undefined) {
    const era = eraOf(entries[0]?.offset ?? offset), from = countOf(offset) + 1;
    const run = entries.slice(0, entries.findLastIndex((entry) => eraOf(entry.offset) === era) + 1);
    offset = run.at(-1)?.offset ?? offset;
    yield { name, piece: { image, era, from, entries: run, isLast: offset === lastOffset } };
    if (offset === lastOffset) return true;
    entries = entries.slice(run.length);
    if (entries.length > 0) continue;
    const limit = Math.min(PIECE_ENTRIES, countOf(lastOffset) - countOf(offset));
    const query: Query = {
      direction: "forward",
      offset,
      limit,
      bytesMax: PIECE_BYTES,
      isFresh: false,
      isLive: true,
    };
    const slice = await patiently(clock, () => store.read(name, query));
    if (slice.isCompacted || slice.entries.length === 0) return false;
    entries = slice.entries;
  }
}
