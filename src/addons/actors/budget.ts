/** Shares a node's memory and the store among actors and their holders: see ../../lib/load/growth.ts. */
import type { Node } from "../../node/node.ts";
import { ByteBudget } from "../../lib/byte_budget.ts";
import { type ErrorReason, FlotillaError, shown } from "../../lib/errors.ts";
import { leavesReserve, Quotas, RESERVE_SHARE, storeHasRoomFor } from "../../lib/load/growth.ts";
import { openAccount } from "../../lib/load/ledger.ts";
import { CLOSE } from "../../lib/net/close_codes.ts";
import type { Closing } from "./peers.ts";

/** So many bytes of messages may wait even if the actors have little memory. */
export const HELD_BYTES_MIN = 16_777_216;
/** Growth up to this size is a move. It may use half of the reserve, so that the players of a large actor go on. */
const MOVE_BYTES = 4_096;
/** A holder whose other actors take more than this share of the account is refused for good. */
const GREEDY_SHARE = RESERVE_SHARE / 2;

export const HOLDS_TOO_MUCH: Closing = [
  CLOSE.overLimit,
  "memory-limit: this client's actors take too much of the memory (memoryBytesMax)",
];
const NO_MEMORY: Closing = [
  CLOSE.tryAgainLater,
  "memory-limit: the actor is too large for the memory that is left (memoryBytesMax)",
];
const NO_STORE: Closing = [
  CLOSE.tryAgainLater,
  "store-full: the actor is too large for the room that is left",
];

export interface Limits {
  readonly memoryBytesMax?: number | undefined;
  readonly userBytesPerHour: number;
}

/** What one running actor takes, and for whom. */
export interface Held {
  readonly key: string;
  readonly bytes: number;
  readonly holders: Iterable<string>;
}

/** Why an actor may not grow. */
export interface Shortage {
  readonly code: "too-large" | "store-full";
  readonly reason?: ErrorReason;
  readonly why: string;
  /** What the client of the failed handler is told. */
  closingFor(holder: string | undefined): Closing;
}

export class Budget {
  readonly memory: ByteBudget;
  /** Limits the messages that wait for the links to other nodes, as when each client of a room is sent its whole state. */
  readonly outgoing: ByteBudget;
  readonly quotas: Quotas;
  readonly #node: Node;
  readonly #byHolder = new Map<string, Set<Held>>();

  constructor(node: Node, { memoryBytesMax, userBytesPerHour }: Limits) {
    this.#node = node;
    this.memory = openAccount("actors", memoryBytesMax);
    this.outgoing = new ByteBudget(Math.max(HELD_BYTES_MIN, this.memory.bytesMax / 4));
    this.quotas = new Quotas(node.clock, userBytesPerHour);
  }

  hold(holder: string, held: Held): void {
    const all = this.#byHolder.get(holder) ?? new Set();
    this.#byHolder.set(holder, all.add(held));
  }

  release(holder: string, held: Held): void {
    const all = this.#byHolder.get(holder);
    all?.delete(held);
    if (all?.size === 0) this.#byHolder.delete(holder);
  }

  /** Returns a close if a holder's quota could not pay for storing a message of this size. */
  closingBefore(holder: string | undefined, bytes: number): Closing | undefined {
    const { bytesPerHour } = this.quotas;
    if (holder === undefined || this.quotas.allows(holder, Math.min(bytes, bytesPerHour))) return undefined;
    return [
      CLOSE.overLimit,
      `hourly-limit: a client may add ${bytesPerHour} bytes an hour (userBytesPerHour)`,
    ];
  }

  /** Whether this node may start an actor of about `bytes` for a holder. */
  mayLoad(holder: string | undefined, bytes: number): boolean {
    const heldBytes = (): number => this.#heldBy(holder);
    return leavesReserve(this.memory, bytes, heldBytes) || !this.#isGreedy(holder);
  }

  /** Throws `too-large` unless `mayLoad()`. */
  demandLoad(key: string, holder: string | undefined, bytes: number): void {
    if (this.mayLoad(holder, bytes)) return;
    const why = this.#refused(key, holder, this.#heldBy(holder) + bytes);
    throw new FlotillaError("too-large", `cannot start the actor ${shown(key)}: ${why}`, {
      reason: "memory-limit",
    });
  }

  /** Without `holder`, the actor grows for the one of its holders who has the least. */
  shortageOf(own: Held, bytes: number, holder: string | undefined): Shortage | undefined {
    if (!storeHasRoomFor(own.bytes + bytes, this.#node.logs.fullness)) {
      const why = "the store is nearly full, and keeps its last room for smaller actors; delete keys";
      return { code: "store-full", why, closingFor: () => NO_STORE };
    }
    const { used, bytesMax } = this.memory;
    if (bytes <= MOVE_BYTES && used + bytes <= bytesMax * (1 - RESERVE_SHARE / 2)) return undefined;
    const heldBytes = (): number =>
      own.bytes + this.#leastHeld(holder === undefined ? own.holders : [holder], own);
    if (leavesReserve(this.memory, bytes, heldBytes)) return undefined;
    return {
      code: "too-large",
      reason: "memory-limit",
      why: this.#refused(own.key, holder, heldBytes() + bytes),
      closingFor: (each) => this.#isGreedy(each, own) ? HOLDS_TOO_MUCH : NO_MEMORY,
    };
  }

  /** Tells the operator that this node starts no further actor. */
  noteFull(key: string): void {
    this.#node.shortages.refused("actors", { actor: shown(key), bytesMax: this.memory.bytesMax });
  }

  /** Tells the operator, and returns the reason. */
  #refused(key: string, holder: string | undefined, heldBytes: number): string {
    const { bytesMax } = this.memory;
    const fields = { actor: shown(key), ...holder && { holder: shown(holder) }, heldBytes, bytesMax };
    this.#node.shortages.refused("actors", fields);
    return `that would take ${heldBytes} bytes of memory, and all actors of this node have ${bytesMax} (memoryBytesMax)`;
  }

  #isGreedy(holder: string | undefined, besides?: Held): boolean {
    return this.#heldBy(holder, besides) > GREEDY_SHARE * this.memory.bytesMax;
  }

  #heldBy(holder: string | undefined, besides?: Held): number {
    if (holder === undefined) return 0;
    let bytes = 0;
    for (const held of this.#byHolder.get(holder) ?? []) if (held !== besides) bytes += held.bytes;
    return bytes;
  }

  #leastHeld(holders: Iterable<string>, besides: Held): number {
    let least = Infinity;
    for (const holder of holders) {
      least = Math.min(least, this.#heldBy(holder, besides));
      if (least === 0) break;
    }
    return least === Infinity ? 0 : least;
  }
}
