/**
 * The claims of all nodes, by id. What a claim means depends on the table: "I have the connection `alice`", or
 * "I have subscribers of the channel `news`".
 *
 * Several owners may claim one id at once. All these claims stay in the table until their owners withdraw
 * them. The claim with the latest stamp wins, and the higher nodeId breaks a tie. So nodes that know the same
 * claims agree on the winner, in whatever order the claims arrived.
 *
 * The table is built for a million claims. An index leads from an id to the slot of the winner, and arrays
 * hold the claims by slot. The claims on one id form a chain, strongest first.
 *
 * Each claim belongs to a *generation* of its owner. A snapshot is received into a new generation. When the
 * snapshot is complete, the old generation is dropped, and with it every claim that the snapshot did not
 * repeat. Dropping a generation takes constant time. Its claims are ignored from then on, and `sweep()` frees
 * their memory later.
 */
import { IdIndex, NONE } from "../../lib/collections/id_index.ts";
import { countClaim, emptyDigest, equalDigests } from "./digest.ts";
import type { Digest } from "./digest.ts";
import type { Claim } from "./wire.ts";

/**
 * Represents a node that makes claims: this node, or a peer during one session. Compare owners with `===`,
 * not by nodeId.
 */
export interface Owner {
  readonly nodeId: string;
  /**
   * The generations (see the top of this file) of the owner's claims, oldest first. New claims go into the
   * newest generation. Empty after `drop()`.
   */
  readonly generations: Generation[];
}

/** Reports that the winning claim on an id was added, replaced or removed. */
export interface WinnerChange {
  readonly id: string;
  /**
   * The claim that won before the change. Also set if that claim was dropped, for example because its node has
   * failed. Undefined if the id had no claim.
   */
  readonly previous: { readonly owner: Owner; readonly value: string } | undefined;
}

interface Generation {
  readonly index: number;
  readonly owner: Owner;
  readonly digest: Digest;
}

/**
 * The progress of a garbage collection pass. The pass visits every slot and frees the claims whose
 * `Generation` was dropped.
 */
interface Sweep {
  next: number;
  readonly end: number;
  /** The indexes of the dropped generations whose claims this sweep frees. */
  readonly dead: readonly number[];
}

/** The progress of a pass over all slots that recomputes the digests of the claims. */
interface Recount {
  next: number;
  /**
   * The recomputed digests, by generation index. Changes to slots that were already counted must update these
   * digests too.
   */
  readonly digests: (Digest | undefined)[];
}

const GENERATIONS_MAX = 65_535;
const SLOTS_AT_FIRST = 256;

export class ClaimTable {
  /** Maps an id to the slot of its strongest claim, which is the claim with the latest stamp. */
  readonly #heads: IdIndex;
  /**
   * A generation is a group of claims that have the same owner and are dropped together. Dropping a
   * generation sets its element in this array to `undefined`.
   */
  readonly #generations: (Generation | undefined)[] = [];
  /** The owner of each generation, by index. Unlike `#generations`, also covers dropped generations. */
  readonly #owners: Owner[] = [];
  readonly #freeGenerations: number[] = [];
  /**
   * The indexes in `#generations` of dropped generations. They cannot be reused yet, because slots may still
   * refer to them.
   */
  #dead: number[] = [];
  #sweep: Sweep | undefined;
  #recount: Recount | undefined;

  // These arrays are indexed by slot. A 47-bit handle is split into `#handleLow` and `#handleHigh`. Free
  // slots have the id "" and form a linked list: `#handleLow` holds the index of the next free slot, plus
  // one.
  readonly #ids: string[] = [];
  #generationOf = new Uint16Array(SLOTS_AT_FIRST);
  #handleLow = new Uint32Array(SLOTS_AT_FIRST);
  #handleHigh = new Uint16Array(SLOTS_AT_FIRST);
  #stamps = new Float64Array(SLOTS_AT_FIRST);
  /**
   * The slot of the next weaker claim on the same id, or NONE. Every node may claim a popular channel, and each change
   * walks the whole chain. A Map would be too slow: with 30 nodes, loading their snapshots would block for seconds.
   */
  #weaker = new Int32Array(SLOTS_AT_FIRST);
  /** The claims' values. Sparse, because a value is optional. */
  readonly #values: string[] = [];
  #firstFree = NONE;

  /** For `seed`, see the constructor of `IdIndex`. */
  constructor(seed = 0) {
    this.#heads = new IdIndex(this.#ids, seed);
  }

  /** Creates an `Owner` for the node `nodeId`. The new owner has no claims yet. */
  open(nodeId: string): Owner {
    const owner: Owner = { nodeId, generations: [] };
    this.renew(owner);
    return owner;
  }

  /**
   * Starts a new generation of the owner's claims. The next `settle(owner)` keeps only the claims that
   * `put()` stores from now on.
   */
  renew(owner: Owner): void {
    if (this.#freeGenerations.length === 0 && this.#generations.length >= GENERATIONS_MAX) {
      while (!this.sweep(this.#ids.length + 1)) continue;
    }
    const index = this.#freeGenerations.pop() ?? this.#generations.length;
    const generation: Generation = { index, owner, digest: emptyDigest() };
    this.#generations[index] = generation;
    this.#owners[index] = owner;
    if (this.#recount) this.#recount.digests[index] = undefined;
    owner.generations.push(generation);
  }

  /**
   * Keeps the claims in the newest `keep` generations of `owner` (see `renew()`), and drops the owner's older
   * claims.
   */
  settle(owner: Owner, keep = 1): void {
    for (const generation of owner.generations.splice(0, Math.max(0, owner.generations.length - keep))) {
      this.#generations[generation.index] = undefined;
      this.#dead.push(generation.index);
    }
  }

  /** Drops all claims of `owner`. Do not use this owner afterwards. */
  drop(owner: Owner): void {
    this.settle(owner, 0);
  }

  /** Returns the digest of the owner's claims, which includes the number of claims. */
  digestOf(owner: Owner): Digest {
    const sum = emptyDigest();
    for (const { digest } of owner.generations) {
      sum.count += digest.count;
      sum.low = (sum.low + digest.low) >>> 0;
      sum.high = (sum.high + digest.high) >>> 0;
    }
    return sum;
  }

  countOf(owner: Owner): number {
    let count = 0;
    for (const { digest } of owner.generations) count += digest.count;
    return count;
  }

  /** Returns the slot of the winning claim on `id`, or NONE. */
  winner(id: string): number {
    let slot = this.#heads.find(id);
    while (slot !== NONE && this.#generationAt(slot) === undefined) slot = this.#next(slot);
    return slot;
  }

  /** Like `winner()`, but still returns a dropped winner until the table has reported the change. */
  reportedWinner(id: string): number {
    return this.#heads.find(id);
  }

  /** Returns the slot of `owner`'s claim on `id`, or NONE. The claim need not be the winner. */
  claim(owner: Owner, id: string): number {
    let slot = this.#heads.find(id);
    while (slot !== NONE && this.#generationAt(slot)?.owner !== owner) slot = this.#next(slot);
    return slot;
  }

  /** Whether there may be more than one claim on `id`. */
  contested(id: string): boolean {
    const head = this.#heads.find(id);
    return head !== NONE && this.#next(head) !== NONE;
  }

  ownerAt(slot: number): Owner {
    return this.#owners[this.#generationOf[slot] as number] as Owner;
  }

  handleAt(slot: number): number {
    return (this.#handleHigh[slot] as number) * 4_294_967_296 + (this.#handleLow[slot] as number);
  }

  stampAt(slot: number): number {
    return this.#stamps[slot] as number;
  }

  /** Returns the text that the owner has attached to the claim, or "". */
  valueAt(slot: number): string {
    return this.#values[slot] ?? "";
  }

  claimAt(slot: number): Claim {
    const id = this.#ids[slot] as string;
    return { id, handle: this.handleAt(slot), stamp: this.stampAt(slot), value: this.valueAt(slot) };
  }

  /** Returns the nodeIds of all owners that claim `id`. */
  ownersOf(id: string): string[] {
    const nodeIds: string[] = [];
    for (let slot = this.#heads.find(id); slot !== NONE; slot = this.#next(slot)) {
      const owner = this.#generationAt(slot)?.owner;
      if (owner !== undefined) nodeIds.push(owner.nodeId);
    }
    return nodeIds;
  }

  /** Returns the first `limit` claimed ids that begin with `prefix` and come after `after`, in order. */
  ids(prefix: string, after: string, limit: number): string[] {
    let found: string[] = [];
    const cut = (): void => {
      // A `Set` could be slow, because clients choose the ids: see `NameMap`.
      found = found.sort().filter((id, index, sorted) => id !== sorted[index - 1]).slice(0, limit);
    };
    // Once `found` has been cut to `limit` ids, this is the highest of them. Higher ids can be skipped.
    let last: string | undefined;
    for (let slot = 0; slot < this.#ids.length; slot++) {
      const id = this.#ids[slot] as string;
      if (id <= after || !id.startsWith(prefix) || (last !== undefined && id >= last)) continue;
      if (this.#generationAt(slot) === undefined) continue;
      if (found.push(id) < 2 * limit + 1_000) continue;
      cut();
      if (found.length === limit) last = found.at(-1);
    }
    cut();
    return found;
  }

  /**
   * Iterates over the claims of `owner`. The table may change during the iteration: claims that exist
   * throughout are always yielded, but new claims may be missed.
   */
  *claimsOf(owner: Owner): IterableIterator<Claim> {
    if (this.countOf(owner) === 0) return;
    for (let slot = 0; slot < this.#ids.length; slot++) {
      const id = this.#ids[slot] as string;
      if (id === "" || this.#generationAt(slot)?.owner !== owner) continue;
      yield this.claimAt(slot);
    }
  }

  /**
   * Stores `owner`'s claim on `id`, replacing any earlier claim by `owner` on that id. Returns a change if
   * the winning claim on `id` now has a different owner or handle.
   */
  put(owner: Owner, id: string, handle: number, stamp: number, value = ""): WinnerChange | undefined {
    const generation = owner.generations.at(-1);
    if (generation === undefined) return undefined;
    const head = this.#heads.find(id);
    const slot = this.#take(id, generation, handle, stamp, value);
    if (head === NONE) {
      this.#heads.set(id, slot);
      return { id, previous: undefined };
    }
    // If the previous winner was dropped, always report a change, because listeners still believe that the
    // dropped claim is the winner.
    const isDropped = this.#generationAt(head) === undefined;
    const before = isDropped ? undefined : { owner: this.ownerAt(head), handle: this.handleAt(head) };
    const change = this.#rebuild(id, head, owner, slot);
    const after = this.winner(id);
    const isSame = this.ownerAt(after) === before?.owner && this.handleAt(after) === before.handle;
    return isSame ? undefined : change;
  }

  /** Removes the claim of `owner` on `id`. Returns a change if the winner has changed. */
  remove(owner: Owner, id: string): WinnerChange | undefined {
    const head = this.#heads.find(id);
    if (head === NONE) return undefined;
    const winner = this.#generationAt(head)?.owner;
    const change = this.#rebuild(id, head, owner, NONE);
    return winner === undefined || winner === owner ? change : undefined;
  }

  /**
   * Incrementally frees the memory of dropped claims, visiting at most `slots` slots per call. Calls `gone`
   * for each id whose winning claim was dropped. Returns true when nothing is left to free.
   */
  sweep(slots: number, gone?: (change: WinnerChange) => void): boolean {
    if (this.#sweep === undefined) {
      if (this.#dead.length === 0) return true;
      this.#sweep = { next: 0, end: this.#ids.length, dead: this.#dead };
      this.#dead = [];
    }
    const sweep = this.#sweep;
    const until = Math.min(sweep.end, sweep.next + slots);
    for (; sweep.next < until; sweep.next++) {
      const id = this.#ids[sweep.next] as string;
      if (id === "" || this.#generationAt(sweep.next) !== undefined) continue;
      const head = this.#heads.find(id);
      const wasDropped = this.#generationAt(head) === undefined;
      const change = this.#rebuild(id, head, undefined, NONE);
      if (wasDropped) gone?.(change);
    }
    if (until < sweep.end) return false;
    this.#freeGenerations.push(...sweep.dead);
    this.#sweep = undefined;
    return this.#dead.length === 0;
  }

  /**
   * Verifies each owner's stored claim count and digest by recomputing them. The work is spread over several
   * calls, each of which visits at most `slots` slots. The last call corrects any wrong values and returns
   * the affected owners. Earlier calls return undefined.
   */
  recount(slots: number): Set<Owner> | undefined {
    const recount = this.#recount ??= { next: 0, digests: [] };
    const until = Math.min(this.#ids.length, recount.next + slots);
    for (; recount.next < until; recount.next++) {
      const generation = this.#generationAt(recount.next);
      if (this.#ids[recount.next] === "" || generation === undefined) continue;
      const digest = recount.digests[generation.index] ??= emptyDigest();
      this.#addTo(digest, 1, recount.next);
    }
    if (until < this.#ids.length) return undefined;
    this.#recount = undefined;
    const wrong = new Set<Owner>();
    for (const generation of this.#generations) {
      if (generation === undefined) continue;
      const counted = recount.digests[generation.index] ?? emptyDigest();
      if (equalDigests(generation.digest, counted)) continue;
      Object.assign(generation.digest, counted);
      wrong.add(generation.owner);
    }
    return wrong;
  }

  #generationAt(slot: number): Generation | undefined {
    return this.#generations[this.#generationOf[slot] as number];
  }

  #next(slot: number): number {
    return this.#weaker[slot] as number;
  }

  /**
   * Rebuilds the chain of claims on `id`, strongest first. Removes the claims of dropped generations.
   *
   * @param removed an owner whose claims are also removed, or undefined
   * @param added the slot of a claim to insert, or NONE
   * @returns the change to report if the winner is now a different one
   */
  #rebuild(id: string, head: number, removed: Owner | undefined, added: number): WinnerChange {
    const previous = { owner: this.ownerAt(head), value: this.valueAt(head) };
    const claims: number[] = [];
    const freed: number[] = [];
    for (let slot = head; slot !== NONE; slot = this.#next(slot)) {
      const owner = this.#generationAt(slot)?.owner;
      (owner === undefined || owner === removed ? freed : claims).push(slot);
    }
    if (added !== NONE) claims.splice(claims.findLastIndex((slot) => this.#beats(slot, added)) + 1, 0, added);
    claims.forEach((slot, at) => this.#weaker[slot] = claims[at + 1] ?? NONE);
    const strongest = claims[0];
    if (strongest === undefined) this.#heads.delete(id);
    else if (strongest !== head) this.#heads.set(id, strongest);
    // The slots are freed last, because updating `#heads` reads their ids.
    for (const slot of freed) this.#free(slot);
    return { id, previous };
  }

  /** Whether the claim in slot `a` is stronger than the one in slot `b`. */
  #beats(a: number, b: number): boolean {
    const byStamp = this.stampAt(a) - this.stampAt(b);
    return byStamp === 0 ? this.ownerAt(a).nodeId > this.ownerAt(b).nodeId : byStamp > 0;
  }

  /** Writes a claim into a free slot and returns the slot. */
  #take(id: string, generation: Generation, handle: number, stamp: number, value: string): number {
    let slot = this.#firstFree;
    if (slot === NONE) {
      slot = this.#ids.length;
      if (slot === this.#stamps.length) this.#grow();
    } else {
      this.#firstFree = (this.#handleLow[slot] as number) - 1;
    }
    this.#ids[slot] = id;
    this.#generationOf[slot] = generation.index;
    this.#handleLow[slot] = handle;
    this.#handleHigh[slot] = Math.floor(handle / 4_294_967_296);
    this.#stamps[slot] = stamp;
    this.#weaker[slot] = NONE;
    if (value !== "") this.#values[slot] = value;
    this.#count(generation, 1, slot);
    return slot;
  }

  #free(slot: number): void {
    const generation = this.#generationAt(slot);
    if (generation !== undefined) this.#count(generation, -1, slot);
    this.#ids[slot] = "";
    if (slot in this.#values) this.#values[slot] = "";
    this.#handleLow[slot] = this.#firstFree + 1;
    this.#firstFree = slot;
  }

  /** Adds the claim in `slot` to the digests (`times` 1) or subtracts it (-1). */
  #count(generation: Generation, times: 1 | -1, slot: number): void {
    this.#addTo(generation.digest, times, slot);
    const recount = this.#recount;
    if (recount === undefined || slot >= recount.next) return;
    this.#addTo(recount.digests[generation.index] ??= emptyDigest(), times, slot);
  }

  #addTo(digest: Digest, times: 1 | -1, slot: number): void {
    countClaim(digest, times, this.#ids[slot] as string, this.handleAt(slot), this.stampAt(slot));
  }

  /** Grows the arrays by an eighth: a compromise between unused memory and frequent copying. */
  #grow(): void {
    const slots = Math.ceil(this.#stamps.length * 1.125);
    this.#generationOf = enlarged(this.#generationOf, new Uint16Array(slots));
    this.#handleLow = enlarged(this.#handleLow, new Uint32Array(slots));
    this.#handleHigh = enlarged(this.#handleHigh, new Uint16Array(slots));
    this.#stamps = enlarged(this.#stamps, new Float64Array(slots));
    this.#weaker = enlarged(this.#weaker, new Int32Array(slots));
  }
}

function enlarged<Slots extends { set(values: Slots): void }>(old: Slots, larger: Slots): Slots {
  larger.set(old);
  return larger;
}
