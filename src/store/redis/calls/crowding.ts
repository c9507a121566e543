/** Keeps histories from filling Redis: see "Crowding" in ../README.md. */
import { WARNING_SHARE } from "../../log/fullness.ts";

/** A server counts as full for this many milliseconds after it has said so. */
const FULL_MS = 5_000;
/** In a crowded server, a history may keep this share of `maxmemory`, or these bytes if that is unknown. */
export const HISTORY_SHARE: number = 1 / 16;
export const HISTORY_SHARE_BYTES = 16_777_216;
/** Redis itself takes more than this, so smaller histories are not what fills it. */
export const HISTORY_SHARE_BYTES_MIN = 262_144;
/** One call shortens a history by this many bytes, so that it blocks Redis only briefly. */
export const SHED_BYTES = 2_097_152;
/** A node asks for the used memory again when it has written or dropped this share of `maxmemory`. */
const UNSAMPLED_SHARE = 1 / 128;
/**
 * A _flood_ of one bucket counts as if it went on for so many ms, but for at most this share of `maxmemory`. It also
 * fills Redis's buffers, by megabytes at a time, for which a small server that stays at 80% has no room.
 */
const FLOOD = { aheadMs: 2_000, shareMin: 1 / 32, shareMax: 0.3 };
/** Above this share of `maxmemory`, a server is _tight_: no history grows beyond `HISTORY_SHARE_BYTES_MIN`. */
const TIGHT_SHARE = 0.9;

/** What a node knows of the memory of a master. */
export interface Memory {
  /** Not the class, whose types would need the package redis. */
  readonly link: { check(): void };
  /** The share of `maxmemory` that is used; 0 without that limit. */
  fullness: number;
  /** 0 if there is no such limit, or the server does not tell. */
  maxmemory: number;
  /** When a call last found the server out of memory, by `Clock.now()`. */
  fullAt: number;
  /** See `countChange()`. */
  unsampledBytes: number;
}

/** Returns the share of its memory that a server uses. */
export function fullnessOf({ fullness, fullAt }: Memory, now: number): number {
  return Math.max(fullness, fullAt > now - FULL_MS ? 1 : 0);
}

/** Returns the size above which a history must drop entries, or undefined unless the server is crowded. For `floodShare`, see `Inflow`. */
export function shareBytesOf(master: Memory, now: number, floodShare = 0): number | undefined {
  if (fullnessOf(master, now) + floodShare <= WARNING_SHARE) return undefined;
  const { maxmemory } = master;
  return maxmemory === 0
    ? HISTORY_SHARE_BYTES
    : Math.max(Math.ceil(maxmemory * HISTORY_SHARE), HISTORY_SHARE_BYTES_MIN);
}

/** Only a search finds out which histories are the largest, and a flood of many rooms could fill the server meanwhile. */
export function isTight(master: Memory): boolean {
  return master.fullness > TIGHT_SHARE;
}

/** Counts bytes that this node has written or dropped. One client could fill a small Redis between two regular checks. */
export function countChange(master: Memory, bytes: number): void {
  if (master.maxmemory === 0 || (master.unsampledBytes += bytes) < master.maxmemory * UNSAMPLED_SHARE) return;
  master.unsampledBytes = 0;
  master.link.check();
}

/** What this node's clients have lately published in one bucket. An import by the application is no flood. */
export class Inflow {
  /** Fades, so that a steady flow keeps it at the bytes of `FLOOD.aheadMs`. */
  #bytes = 0;
  #at = 0;

  /** Counts the bytes of a call. Returns the share of `maxmemory` that a flood is about to take, or 0. */
  add(bytes: number, now: number, { maxmemory }: Memory): number {
    if (maxmemory === 0) return 0;
    const share = (this.#bytes = this.#bytes * Math.exp((this.#at - now) / FLOOD.aheadMs) + bytes) /
      maxmemory;
    this.#at = now;
    return share < FLOOD.shareMin ? 0 : Math.min(share, FLOOD.shareMax);
  }
}
