/** Notices when the cluster has lost its majority, and forms it anew on request or after `recoverAfterMs`. */
import { type Clock, sleep } from "../../lib/clock.ts";
import { type FlotillaError, reasonOf } from "../../lib/errors.ts";
import type { Logger } from "../../lib/logger.ts";
import { asWarning, relayedWarning, type Warning } from "../../lib/warning.ts";
import type { Recovered, WaitOptions } from "../contract.ts";
import type { Reads } from "../map/reads.ts";
import { type CallContext, Waits } from "../map/waits.ts";
import { BEAT_MS } from "../member/pulse.ts";
import type { PeerTable } from "../peers/peer_table.ts";
import type { Post } from "../peers/post.ts";
import type { Membership } from "./membership.ts";
import type { Roster } from "./roster.ts";

/** The majority counts as lost after this many ms, so that nodes that start together raise no alarm. */
const LOST_AFTER_MS = 3_000;
/**
 * No recovery starts until the majority has been missing for this many ms. A node that has just started, or has lost its
 * links for a moment, would otherwise replace a healthy cluster by its outdated copy.
 */
const RECOVER_AFTER_MS_MIN = 6_000;
/** The default timeout of `recover()`. It covers the time in which the links notice that nodes have crashed. */
const RECOVER_MS = 30_000;
const CALLS_MAX = 256;

const MAJORITY_WARNING: string = "the shared state has lost its majority: start the missing nodes again " +
  "or, if they are gone for good, call cluster.recover() or POST /api/recover, or run flotilla recover";

const APART_WARNING: string =
  "the shared state has a majority that this node cannot reach: check the network " +
  "between the nodes";

export interface MajorityContext {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly calls: CallContext;
  readonly recoverAfterMs: number | undefined;
  /** A node that its peers or its broker refuse cannot tell whether the majority is lost. */
  readonly links: { readonly refusal?: string | undefined; readonly outage?: string | undefined };
  /** See `NodeKnowledge.isCutOff`. */
  readonly isCutOff: () => boolean;
  /** See `RaftNodeContext.newerFile`. */
  readonly newerFile?: ((clusterId: string, commit: number) => string | undefined) | undefined;
  readonly peers: PeerTable;
  readonly post: Pick<Post, "frame">;
  readonly reads: Pick<Reads, "barrier">;
  readonly roster: Pick<Roster, "lacksMajority" | "awaited" | "haveVotersGoneBack">;
  readonly membership: Pick<Membership, "member" | "allowRecovery">;
}

export class Majority {
  readonly #context: MajorityContext;
  readonly #waits: Waits;
  /** Since when this node has reached no majority; undefined while it does. */
  #missingSince: number | undefined;
  #isLost = false;
  #pendingCalls = 0;

  constructor(context: MajorityContext) {
    this.#context = context;
    this.#waits = new Waits("recover the cluster", CALLS_MAX, context.calls);
  }

  get isLost(): boolean {
    return this.#isLost;
  }

  /** What to do about a lost majority. While the broker is away, a recovery would split a healthy cluster. */
  get warning(): Warning {
    const { links, roster, isCutOff } = this.#context, awaited = roster.awaited().join(", ");
    if (isCutOff()) return asWarning(APART_WARNING);
    return relayedWarning(links.outage) ??
      asWarning(MAJORITY_WARNING + (awaited === "" ? "" : `; it waits for ${awaited}`));
  }

  /** Must be called every `BEAT_MS`. */
  beat(): void {
    const { clock, logger, links, roster, calls, recoverAfterMs = Infinity } = this.#context;
    const isMissing = roster.lacksMajority() && links.refusal === undefined;
    this.#missingSince = isMissing ? this.#missingSince ?? clock.now() : undefined;
    const missingMs = clock.now() - (this.#missingSince ?? Infinity);
    const isLost = missingMs >= LOST_AFTER_MS;
    if (isLost && !this.#isLost) logger.error(this.warning, { reason: calls.obstacle() });
    if (this.#isLost && !isLost && links.refusal === undefined) {
      logger.info("the shared state has a majority again");
    }
    this.#isLost = isLost;
    const isDue = this.#pendingCalls > 0 || (isLost && roster.haveVotersGoneBack());
    const isWanted = missingMs >= Math.max(isDue ? 0 : recoverAfterMs, RECOVER_AFTER_MS_MIN);
    if (isWanted && !this.#context.isCutOff() && this.#newerFile() === undefined) this.#ask();
  }

  /** See `Cluster.recover()`. */
  async recover({ timeoutMs = RECOVER_MS, signal }: WaitOptions): Promise<Recovered> {
    const { clock, calls, links, roster, reads, membership } = this.#context;
    const wait = this.#waits.begin<Recovered>({ timeoutMs, signal });
    wait.late = () => this.#waits.error("timeout", calls.obstacle() ?? "the leader did not answer");
    const before = this.#clusterIds();
    if (before.length === 0) {
      wait.reject(this.#waits.error("not-found", `no connected node has a copy of it: ${calls.obstacle()}`));
    }
    const watch = async (): Promise<void> => {
      while (wait.open) {
        if (roster.lacksMajority() && links.refusal !== undefined) {
          throw this.#waits.error("unauthorized", links.refusal);
        }
        if (this.#context.isCutOff()) throw this.#waits.error("conflict", APART_WARNING);
        const newer = roster.lacksMajority() ? this.#newerFile() : undefined;
        if (newer !== undefined) {
          throw this.#waits.error(
            "conflict",
            `${newer} has newer data: restart this node, which then continues them`,
          );
        }
        // A leader that has just crashed is still known for a moment. Only an answer proves that one works.
        const works = await reads.barrier({ timeoutMs: LOST_AFTER_MS }).then(() => true, () => false);
        const state = membership.member?.state;
        if (!works || state === undefined) await sleep(clock, BEAT_MS);
        else wait.resolve({ recovered: !before.includes(state.clusterId), revision: state.revision });
      }
    };
    this.#pendingCalls++;
    watch().catch((thrown: FlotillaError) => wait.reject(thrown));
    return await wait.promise.finally(() => this.#pendingCalls--);
  }

  stop(reason: string): void {
    this.#waits.stop(reason);
  }

  /** Lets all connected nodes take part in a recovery. The one with the longest log then carries it out. */
  #ask(): void {
    const { peers, post, membership } = this.#context;
    membership.allowRecovery();
    for (const { session, identity } of peers.values()) {
      if (identity?.clusterId) {
        post.frame(session, { kind: "recover" });
      }
    }
  }

  #newerFile(): string | undefined {
    const { newerFile, logger, membership: { member } } = this.#context;
    try {
      return member && newerFile?.(member.state.clusterId, member.storage.lastIndex());
    } catch (thrown) {
      return void logger.warn("cannot look for newer data in dataDir", { reason: reasonOf(thrown) });
    }
  }

  /** The clusters of this node and its peers. */
  #clusterIds(): string[] {
    const { peers, membership: { member } } = this.#context;
    const others = [...peers.identities().values()].map(({ clusterId }) => clusterId);
    return [member?.state.clusterId ?? null, ...others].filter((clusterId) => clusterId !== null);
  }
}
