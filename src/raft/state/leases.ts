/**
 * Leases: each name has at most one holder at a time. The replicated state has no clock, so the leader ends
 * an expired lease by appending a command to the Raft log. All leases take their fencing tokens from one
 * increasing counter, so that a protected resource can reject requests from a former holder.
 */
import { utf8Length } from "../../lib/codec/utf8_length.ts";
import { ITEM_BYTES } from "./limits.ts";

export interface Lease {
  readonly name: string;
  readonly holder: string;
  readonly token: number;
  readonly ttlMs: number;
  /**
   * Index of the entry that granted or last renewed the lease. 0 after the cluster was re-formed, because
   * that entry is not in the new log.
   */
  readonly renewedAt: number;
}

export class Leases {
  /** The leases by name, in ascending order of token. */
  readonly #leases: Map<string, Lease> = new Map();
  #lastToken: number;
  #everGranted = false;
  #bytes = 0;

  /** Creates an empty set of leases. The tokens of all new leases will be above `tokenFloor`. */
  constructor(tokenFloor: number) {
    this.#lastToken = tokenFloor;
  }

  get size(): number {
    return this.#leases.size;
  }

  get lastToken(): number {
    return this.#lastToken;
  }

  get everGranted(): boolean {
    return this.#everGranted;
  }

  /** Bytes of all names and holders, plus `ITEM_BYTES` for each lease. */
  get bytes(): number {
    return this.#bytes;
  }

  get(name: string): Lease | undefined {
    return this.#leases.get(name);
  }

  /** All leases, in ascending order of token. */
  all(): Iterable<Lease> {
    return this.#leases.values();
  }

  /** Grants the lease `name`, which must have no holder. */
  grant(name: string, holder: string, ttlMs: number, renewedAt: number): Lease {
    const lease = { name, holder, token: ++this.#lastToken, ttlMs, renewedAt };
    this.#everGranted = true;
    this.#add(lease);
    return lease;
  }

  renew(lease: Lease, ttlMs: number, renewedAt: number): Lease {
    const renewed = { ...lease, ttlMs, renewedAt };
    this.#leases.set(lease.name, renewed);
    return renewed;
  }

  end(lease: Lease): void {
    this.#leases.delete(lease.name);
    this.#bytes -= leaseBytes(lease.name, lease.holder);
  }

  /**
   * Adapts the leases to a re-formed cluster. New tokens will be above `tokenFloor`. Resets each lease's
   * `renewedAt` to 0, because it is an index into the old cluster's log.
   */
  reform(tokenFloor: number): void {
    this.skipTo(tokenFloor);
    for (const [name, lease] of this.#leases) this.#leases.set(name, { ...lease, renewedAt: 0 });
  }

  /** Makes all later tokens larger than `floor`. */
  skipTo(floor: number): void {
    this.#lastToken = Math.max(this.#lastToken, floor);
  }

  /** Restores the leases of a snapshot, which must come in the order of `all()`. */
  restore(everGranted: boolean, leases: Iterable<Lease>): void {
    this.#everGranted = everGranted;
    for (const lease of leases) this.#add(lease);
  }

  #add(lease: Lease): void {
    this.#leases.set(lease.name, lease);
    this.#bytes += leaseBytes(lease.name, lease.holder);
  }
}

/** Bytes that a lease adds to the size of the state. */
export function leaseBytes(name: string, holder: string): number {
  return utf8Length(name) + utf8Length(holder) + ITEM_BYTES;
}
