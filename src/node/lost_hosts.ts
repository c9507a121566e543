import { type Hosts, PASSED_MS_MAX } from "../delivery/bans/contract.ts";
import type { Clock } from "../lib/clock.ts";
import type { ClusterLinks } from "../peers/link/links.ts";
import type { NodeStatuses } from "./node_status.ts";

/** The maximum number of lost hosts to remember. Those that crashed may never return under their nodeId. */
const LOST_HOSTS_MAX = 100;

/** Knows the hosts that may have clients although this node does not reach them. A crashed host looks the same. */
export class LostHosts implements Hosts {
  readonly #links: Pick<ClusterLinks, "outage">;
  readonly #clock: Clock;
  readonly #statuses: Pick<NodeStatuses, "mayBeHost" | "silentHosts">;
  /** When each host vanished, by nodeId, oldest first. */
  readonly #lostAt = new Map<string, number>();

  constructor(links: ClusterLinks, clock: Clock, statuses: NodeStatuses) {
    this.#links = links;
    this.#clock = clock;
    this.#statuses = statuses;
  }

  /** Must be called when the session with a host has ended, unless the host has left in good order. */
  lost(nodeId: string): void {
    this.#lostAt.set(nodeId, this.#clock.now());
    for (const [oldest, lostAt] of this.#lostAt) {
      if (this.#lostAt.size <= LOST_HOSTS_MAX && this.#clock.now() - lostAt < PASSED_MS_MAX) break;
      this.#lostAt.delete(oldest);
    }
  }

  met(nodeId: string): void {
    this.#lostAt.delete(nodeId);
  }

  mayBeHost(nodeId: string): boolean {
    return this.#statuses.mayBeHost(nodeId);
  }

  /** While the broker is away, a host may have started unseen. The empty nodeId stands for it, if no other is missing. */
  unreached(withinMs: number): string[] {
    const nodeIds = new Set(this.#statuses.silentHosts), since = this.#clock.now() - withinMs;
    for (const [nodeId, lostAt] of this.#lostAt) if (lostAt > since) nodeIds.add(nodeId);
    return nodeIds.size === 0 && this.#links.outage !== undefined ? [""] : [...nodeIds];
  }
}
