/**
 * Decides whether a document or an actor may grow. When room runs out, the largest are refused first, so that small and
 * new ones go on. A _holder_ is a user, or the address of an anonymous client, or its connection
 * if that address may be a proxy's.
 */
import type { ByteBudget } from "../byte_budget.ts";
import type { Clock } from "../clock.ts";
import { OrderedNameMap } from "../collections/name_map.ts";

const MIB = 1_048_576;
const HOUR_MS = 3_600_000;

/** The share of an account that large holders must leave free. */
export const RESERVE_SHARE = 0.25;
/** From each share of a store on, what is larger than `bytesMax` may not grow. Histories shed from 80% on. */
export const STORE_MARKS: readonly { readonly share: number; readonly bytesMax: number }[] = [{
  share: 0.85,
  bytesMax: MIB,
}, { share: 0.93, bytesMax: 65_536 }];
/** Twice the largest document or actor. */
export const USER_BYTES_PER_HOUR_DEFAULT: number = 32 * 1_048_576;

/**
 * Whether a holder may take `bytes` more. It must leave the reserve free, or as much as it would then hold. `heldBytes` is
 * only called when the reserve is reached.
 */
export function leavesReserve(
  { used, bytesMax }: Pick<ByteBudget, "used" | "bytesMax">,
  bytes: number,
  heldBytes: () => number,
): boolean {
  const freeBytes = bytesMax - used - bytes;
  return freeBytes >= RESERVE_SHARE * bytesMax || freeBytes >= heldBytes() + bytes;
}

/** Whether a store that is `fullness` full has room for a document or an actor to grow to `bytes`. */
export function storeHasRoomFor(bytes: number, fullness: number = 0): boolean {
  return STORE_MARKS.every(({ share, bytesMax }) => fullness < share || bytes <= bytesMax);
}

/** How many bytes each holder may still add through this node. A token bucket that fills up within an hour. */
export class Quotas {
  readonly bytesPerHour: number;
  readonly #clock: Pick<Clock, "now">;
  /** When each bucket will be full again. The least recently used comes first. */
  readonly #fullAt = new OrderedNameMap<number>();

  constructor(clock: Pick<Clock, "now">, bytesPerHour: number) {
    this.#clock = clock;
    this.bytesPerHour = bytesPerHour;
  }

  allows(holder: string, bytes: number): boolean {
    return this.#fullAtAfter(holder, bytes) <= this.#clock.now() + HOUR_MS;
  }

  /** Negative `bytes` give back what has turned out not to be kept. */
  charge(holder: string, bytes: number): void {
    const fullAt = this.#fullAtAfter(holder, bytes);
    this.#fullAt.delete(holder);
    this.#fullAt.set(holder, fullAt);
    for (const [oldest, time] of this.#fullAt) {
      if (time > this.#clock.now()) break;
      this.#fullAt.delete(oldest);
    }
  }

  #fullAtAfter(holder: string, bytes: number): number {
    const fullAt = Math.max(this.#fullAt.get(holder) ?? -Infinity, this.#clock.now());
    return fullAt + bytes / this.bytesPerHour * HOUR_MS;
  }
}
