/** The long-polls and event streams of one set of routes. They end when the node sends its clients away. */
import type { ClusterManager } from "../../node/manager.ts";
import { every, type Timer } from "../../lib/clock.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { Changes } from "../../store/log/changes.ts";

const LIVE_READS_MAX = 20_000;
/** How often to check whether the node is leaving, in milliseconds. No event tells that. */
const LEAVING_CHECK_MS = 100;

export interface LiveRead {
  /** Aborts when the read must end. */
  readonly signal: AbortSignal;
  /** Resolves with whether the log may have changed: with false after `timeoutMs`, and when the read ends. */
  changed(timeoutMs?: number): Promise<boolean>;
  end(): void;
}

export class LiveReads {
  readonly #cluster: ClusterManager;
  readonly #open = new Set<AbortController>();
  #checks: Timer | undefined;

  constructor(cluster: ClusterManager) {
    this.#cluster = cluster;
  }

  /** Watches a log for at most `durationMs`. Throws `not-running` or `backpressure`. */
  begin(name: string, durationMs: number): LiveRead {
    const { clock, logs } = this.#cluster.node, action = `cannot follow the log ${shown(name)}`;
    if (this.#isLeaving()) {
      throw new FlotillaError("not-running", `${action}: this node takes no clients; ask another`);
    }
    if (this.#open.size >= LIVE_READS_MAX) {
      throw new FlotillaError(
        "backpressure",
        `${action}: this node has ${LIVE_READS_MAX} live reads; try again later`,
      );
    }
    const life = new AbortController(), { signal } = life, end = (): void => life.abort();
    const changes = new Changes(logs.store, name, clock),
      deadline = clock.timer(Math.max(durationMs, 1), end);
    this.#open.add(life);
    this.#checks ??= every(clock, LEAVING_CHECK_MS, () => {
      if (this.#isLeaving()) { for (const each of this.#open) each.abort(); }
    });
    signal.addEventListener("abort", () => {
      changes.end();
      deadline.cancel();
      this.#open.delete(life);
      if (this.#open.size > 0) return;
      this.#checks?.cancel();
      this.#checks = undefined;
    });
    return { signal, end, changed: (timeoutMs) => changes.next(signal, timeoutMs) };
  }

  #isLeaving(): boolean {
    return !this.#cluster.running || this.#cluster.node.lifecycle.turnAway("/", null) !== null;
  }
}
