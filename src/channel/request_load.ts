import type { ChannelsOptions } from "./contract.ts";

/** The memory that a short request takes while it waits, in bytes. */
const REQUEST_BYTES = 6_500;
/** Each 2 KiB of payload add 1 to a request's weight. The node keeps up to three copies of the payload. */
const COUNTED_LENGTH = 2_048;
/** The bounds of `RequestLoad.#overloadRequests`, which depends on the node's memory. */
const OVERLOAD_REQUESTS_MIN = 5_000;
const OVERLOAD_REQUESTS_MAX = 20_000;
/** By how many requests `RequestLoad.firstShare` exceeds `connectionChannelsMax`. */
const SHARE_REQUESTS = 1_000;
/** A client may have this many requests waiting, unless the node has reached `RequestLoad.#requestsMax`. */
const SHARE_MIN = 16;
/** How many times a client's share has halved when the excess requests have used up `spareBytes`. */
const HALVINGS = 8;

/** Returns the weight of a request whose payload has this length. A short request weighs 1. */
export function weightOf(length: number): number {
  return 1 + Math.floor(length / COUNTED_LENGTH);
}

/**
 * Counts the unanswered channel requests of this node's clients. Even a client without rights can send requests
 * faster than `authorize` answers, so an overloaded node limits each client to a share. The share shrinks as the
 * load grows, because an attacker can open many connections.
 */
export class RequestLoad {
  /** How many requests each client may have waiting when the overload begins. */
  readonly firstShare: number;
  /** The node is overloaded while this many requests wait. */
  readonly #overloadRequests: number;
  /** The load at which each client is limited to one pending request. */
  readonly #requestsMax: number;
  /** The share halves each time the load grows by this many requests. */
  readonly #halvingRequests: number;
  /** Limits the exempt requests, because they still take memory: see `exempt()`. */
  readonly #exemptMax: number;
  #count = 0;
  /** How many granted subscriptions wait for the confirmation of peers. */
  #unconfirmed = 0;

  /** `spareBytes` is the approximate memory budget for the requests that exceed `#overloadRequests`. */
  constructor({ connectionChannelsMax, nodeSubscriptionsMax }: ChannelsOptions, spareBytes: number) {
    const spareRequests = spareBytes / REQUEST_BYTES;
    const affordable = Math.max(spareRequests, OVERLOAD_REQUESTS_MIN);
    this.#overloadRequests = Math.min(affordable, OVERLOAD_REQUESTS_MAX);
    this.#requestsMax = this.#overloadRequests + affordable;
    const raisedLimit = Math.min(nodeSubscriptionsMax, OVERLOAD_REQUESTS_MAX + spareRequests);
    this.#exemptMax = Math.max(raisedLimit - this.#overloadRequests, 0);
    this.firstShare = SHARE_REQUESTS + connectionChannelsMax;
    this.#halvingRequests = spareRequests / HALVINGS;
  }

  /** Counts a new request of a client whose waiting requests weigh `openWeight`. Returns false to refuse it. */
  take(weight: number, openWeight: number): boolean {
    const excess = this.#load - this.#overloadRequests;
    if (excess >= 0 && openWeight + weight > this.#shareAt(excess)) return false;
    this.#count += weight;
    return true;
  }

  /** Must be called when a counted request has been answered. */
  give(weight: number): void {
    this.#count -= weight;
  }

  /** Counts one request until `confirmed` settles, even if the node is overloaded. */
  countUntil(confirmed: Promise<void>): void {
    this.#count++;
    const end = (): void => this.give(1);
    confirmed.then(end, end);
  }

  /**
   * Exempts one request from the load until the peers have confirmed a granted subscription. After a peer has
   * crashed, its clients subscribe here, and all their requests wait until that peer is declared down. If these
   * requests counted, this node would refuse the remaining clients.
   */
  exempt(): void {
    this.#unconfirmed++;
  }

  /** Must be called once for each call of `exempt()`, when the confirmation has arrived or failed. */
  endExemption(): void {
    this.#unconfirmed--;
  }

  /** The weight of the waiting requests that are not exempt. */
  get #load(): number {
    return this.#count - Math.min(this.#unconfirmed, this.#exemptMax);
  }

  #shareAt(excess: number): number {
    if (this.#load >= this.#requestsMax) return 1;
    return Math.max(this.firstShare / 2 ** (excess / this.#halvingRequests), SHARE_MIN);
  }
}
