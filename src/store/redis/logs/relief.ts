/** Shortens the largest histories of a crowded server, however many they are: see "Crowding" in ../README.md. */
import type { Clock } from "../../../lib/clock.ts";
import { HISTORY_PREFIXES, type LogArchive, type LogSummary, surveyAll } from "../../log/archive.ts";
import { WARNING_SHARE } from "../../log/fullness.ts";
import {
  HISTORY_SHARE,
  HISTORY_SHARE_BYTES,
  type Memory,
  shareBytesOf,
  SHED_BYTES,
} from "../calls/crowding.ts";

/** A history may always keep this much. Its keys take a good part of that, and no shortening frees those. */
export const HISTORY_BYTES_MIN = 16_384;
/** A relief aims this far below the mark, so that the next one is not due at once. */
const MARGIN_SHARE = 0.01;
/** The pause after a search: at least so many ms, and so many times as long as it took. */
const PAUSES = { useful: { ms: 500, factor: 10 }, vain: { ms: 10_000, factor: 50 } };

interface Parts {
  readonly clock: Clock;
  readonly archive: Pick<LogArchive, "survey">;
  /** Whether any master is crowded. */
  isCrowded(): boolean;
  /** That of the history's master, if it is connected. */
  memoryOf(name: string): Memory | undefined;
  /** Drops the oldest entries of a history, until it has at most `bytesMax`. */
  shorten(name: string, bytesMax: number): Promise<LogSummary | undefined>;
}

/** The histories of one master. */
interface Found {
  bytes: number;
  /** Those above `HISTORY_BYTES_MIN`. */
  readonly large: LogSummary[];
}

/** Returns the size to which the largest must be cut, so that they give up `wanted` bytes. `sizes` are in descending order. */
function levelOf(sizes: readonly number[], wanted: number): number {
  let sum = 0;
  for (const [index, size] of sizes.entries()) {
    sum += size;
    const level = Math.floor((sum - wanted) / (index + 1));
    if (level >= (sizes[index + 1] ?? HISTORY_BYTES_MIN)) return level;
  }
  return HISTORY_BYTES_MIN;
}

/** Returns how many bytes the histories of a master must give up. If other data fill it, they keep one share together. */
function surplusOf({ fullness, maxmemory }: Memory, historyBytes: number): number {
  if (fullness <= WARNING_SHARE) return 0;
  const excess = (fullness - WARNING_SHARE + MARGIN_SHARE) * maxmemory;
  return Math.min(excess, historyBytes - HISTORY_SHARE * maxmemory);
}

export class Relief {
  readonly #parts: Parts;
  #searchAt = -Infinity;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** See `LogArchive.relieve`. */
  async relieve(): Promise<void> {
    const { clock, isCrowded } = this.#parts;
    const startedAt = clock.now();
    if (!isCrowded() || startedAt < this.#searchAt) return;
    this.#searchAt = startedAt + PAUSES.vain.ms;
    const byMaster = await this.#search();
    const searchMs = clock.now() - startedAt;
    let freed = 0;
    for (const [master, found] of byMaster) freed += await this.#relieveMaster(master, found);
    const { ms, factor } = freed > 0 ? PAUSES.useful : PAUSES.vain;
    this.#searchAt = clock.now() + Math.max(ms, factor * searchMs);
  }

  async #search(): Promise<Map<Memory, Found>> {
    const { archive, clock, memoryOf } = this.#parts;
    const byMaster = new Map<Memory, Found>();
    for await (const page of surveyAll(archive, clock, HISTORY_PREFIXES)) {
      for (const history of page) {
        const master = memoryOf(history.name);
        if (master === undefined) continue;
        const found = byMaster.get(master) ?? { bytes: 0, large: [] };
        byMaster.set(master, found);
        found.bytes += history.bytes;
        if (history.bytes > HISTORY_BYTES_MIN) found.large.push(history);
      }
    }
    return byMaster;
  }

  /** Resolves with how many bytes the histories have given up. */
  async #relieveMaster(master: Memory, { bytes, large }: Found): Promise<number> {
    const { clock, shorten } = this.#parts;
    large.sort((one, other) => other.bytes - one.bytes);
    const isSizeKnown = master.maxmemory > 0;
    const wanted = isSizeKnown ? surplusOf(master, bytes) : Infinity;
    const level = isSizeKnown ? levelOf(large.map((history) => history.bytes), wanted) : HISTORY_SHARE_BYTES;
    let freed = 0;
    for (const history of large) {
      for (let size = history.bytes; size > level;) {
        if (freed >= wanted || shareBytesOf(master, clock.now()) === undefined) return freed;
        const after = await shorten(history.name, Math.max(size - SHED_BYTES, level));
        if (after === undefined || after.bytes >= size) break;
        freed += size - after.bytes;
        size = after.bytes;
      }
    }
    return freed;
  }
}
