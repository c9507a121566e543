/**
 * Decides whether a master without a working replica may take writes. It may be on the small side of a split network,
 * while the other side promotes its replica. So a majority of the sentinels, or of a Cluster's masters, must vouch for it.
 */
import { Bell } from "../../../lib/bell.ts";
import { sleep } from "../../../lib/clock.ts";
import type { RedisServer } from "../../../lib/net/redis/redis.ts";
import type { ServerLink } from "./server_link.ts";
import type { Surroundings, Topology } from "./topology.ts";

/** The pauses between two questions, in ms: after a yes, and after a no. */
const ASK_MS = { vouched: 1_000, doubted: 250 };
/** How long a yes counts, in ms. */
const VOUCHED_MS = 3_000;
/** After so many ms of doubt, writes fail, and the store counts as away. */
const DOUBT_MS_MAX = 2_500;
const POLL_MS = 20;
const DOUBT = "the master of Redis lacks its replica, and may have been replaced; check the network to the " +
  "replica, and to a majority of the sentinels or masters";

interface Options extends Pick<Surroundings, "clock" | "complain"> {
  readonly server: RedisServer;
  readonly link: Pick<ServerLink, "signal">;
  readonly topology: Pick<Topology, "rulesOutFailover">;
  isAlone(): boolean;
}

export class LoneMaster {
  readonly #options: Options;
  #vouchedUntil = -Infinity;
  #doubtedSince = 0;
  #isAsking = false;

  constructor(options: Options) {
    this.#options = options;
  }

  /** Whether the master must get no calls. Even its reads may be outdated. */
  get isInDoubt(): boolean {
    return this.#needsVouching && this.#options.clock.now() >= this.#vouchedUntil;
  }

  get #needsVouching(): boolean {
    return this.#options.isAlone() && this.#options.topology.rulesOutFailover !== undefined;
  }

  /** Must be called after each count of the replicas. */
  review(): void {
    if (this.#needsVouching && !this.#isAsking) void this.#keepAsking(0);
  }

  /** Resolves with why the writes that the master has answered must not be confirmed, if there is a reason. */
  async objection(): Promise<string | undefined> {
    const { clock, link } = this.#options;
    // A WAIT has just failed. If the sentinels have lost the master with the replica, that shows after this pause.
    if (this.#needsVouching && !this.#isAsking) void this.#keepAsking(ASK_MS.doubted);
    while (this.isInDoubt) {
      if (link.signal.aborted || clock.now() >= this.#doubtedSince + DOUBT_MS_MAX) return DOUBT;
      await sleep(clock, POLL_MS);
    }
    return undefined;
  }

  async #keepAsking(firstPauseMs: number): Promise<void> {
    const { clock, complain, server, link, topology } = this.#options;
    this.#isAsking = true;
    this.#vouchedUntil = -Infinity;
    this.#doubtedSince = clock.now();
    for (let pauseMs = firstPauseMs;;) {
      await new Bell(clock).wait(pauseMs, link.signal);
      if (link.signal.aborted || !this.#needsVouching) break;
      const askedAt = clock.now(), isVouched = await topology.rulesOutFailover?.(server.address) === true;
      this.#vouchedUntil = isVouched ? askedAt + VOUCHED_MS : -Infinity;
      if (isVouched) this.#doubtedSince = clock.now() + ASK_MS.vouched;
      else if (this.isInDoubt && clock.now() >= this.#doubtedSince + DOUBT_MS_MAX) complain(DOUBT, true);
      pauseMs = isVouched ? ASK_MS.vouched : ASK_MS.doubted;
    }
    this.#isAsking = false;
  }
}
