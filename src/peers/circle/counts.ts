import type { Unsubscribe } from "../../lib/events.ts";
import type { CirclePeer } from "./circle.ts";
import type { ConnectionCount, NodeLease } from "./contract.ts";

/** A peer whose lease has this age, in ms, does not read the counts in the index. */
export const CURRENT_LEASE_MS = 2_000;

/** How many connections each peer has. The counts travel with the leases, and over the links when they must be current. */
export class Counts {
  readonly #peers: () => Iterable<CirclePeer>;
  readonly #own: () => ConnectionCount;
  readonly #watchers = new Set<CirclePeer>();
  #watches = 0;

  constructor(peers: () => Iterable<CirclePeer>, own: () => ConnectionCount) {
    this.#peers = peers;
    this.#own = own;
  }

  /** Makes the peers tell each change of their counts, until `end` is called. `ready` resolves when they do. */
  watch(): { readonly ready: Promise<unknown>; readonly end: Unsubscribe } {
    const ask = (isWatching: boolean): unknown[] =>
      Array.from(this.#peers(), ({ out }) => out.confirmed(out.write({ kind: "watch", isWatching }), false));
    this.#watches++;
    return { ready: Promise.all(ask(true)), end: () => void (--this.#watches === 0 && ask(false)) };
  }

  met(peer: CirclePeer): void {
    this.#tell(peer);
    if (this.#watches > 0) peer.out.write({ kind: "watch", isWatching: true });
  }

  heard(peer: CirclePeer, count: ConnectionCount): void {
    if (count.change >= peer.count.change) peer.count = count;
  }

  watchedBy(peer: CirclePeer, isWatching: boolean): void {
    if (isWatching) this.#watchers.add(peer);
    else this.#watchers.delete(peer);
    peer.out.beforeFlush = isWatching ? () => this.#tell(peer) : undefined;
    this.#tell(peer);
  }

  /** Must be called when this node's count has changed. */
  changed(): void {
    for (const peer of this.#watchers) {
      if (peer.session.live) peer.out.flushSoon();
      else this.#watchers.delete(peer);
    }
  }

  /** See `EnrolmentContext.attended`. A peer without a current lease rests or cannot reach the index, so it is told. */
  attended(leases: readonly NodeLease[] = []): void {
    const byIncarnation = new Map(leases.map((lease) => [lease.incarnation, lease]));
    for (const peer of this.#peers()) {
      const lease = byIncarnation.get(peer.session.incarnation);
      if (lease !== undefined) this.heard(peer, lease);
      if (lease === undefined || lease.ageMs >= CURRENT_LEASE_MS) this.#tell(peer);
    }
  }

  #tell(peer: CirclePeer): void {
    const count = this.#own();
    if (count.change === peer.toldChange) return;
    peer.toldChange = count.change;
    peer.out.write({ kind: "count", count });
  }
}
