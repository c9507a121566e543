import type { Clock } from "../../lib/clock.ts";
import type { Logger } from "../../lib/logger.ts";
import type { Session } from "../../peers/link/contract.ts";
import type { Message } from "../core/types.ts";
import type { MemberHolder } from "../member/member.ts";
import type { Identity } from "../peers/identity.ts";
import type { PeerTable } from "../peers/peer_table.ts";
import { FORK_WARNING, haveDiverged, reactionToFork } from "./forks.ts";

interface ForkWatchContext {
  readonly clock: Pick<Clock, "wallTime">;
  readonly logger: Logger;
  readonly peers: PeerTable;
}

type Holder = MemberHolder & { identity(): Identity };
type Arrival = [session: Session, clusterId: string, message: Message];

/** Keeps out the peers whose copies have diverged from this node's (forks.ts). */
export class ForkWatch {
  readonly #holder: Holder;
  readonly #context: ForkWatchContext;
  /** Whether such a peer knows a leader. */
  #hasRival = false;
  /** A new leader's first message, if it has overtaken the announcement of the leader's mark. */
  #early: Arrival | undefined;

  constructor(holder: Holder, context: ForkWatchContext) {
    this.#holder = holder;
    this.#context = context;
  }

  /** Whether the cluster runs on another copy than this node's. */
  get isLeftBehind(): boolean {
    return this.#hasRival && this.#holder.active?.hasLeader !== true;
  }

  hasDivergedFrom({ clusterId, standing }: Identity): boolean {
    const { member } = this.#holder;
    return standing !== undefined && member?.state.clusterId === clusterId &&
      haveDiverged({ marks: member.marks, commit: member.storedCommit }, standing);
  }

  /** Compares the peers' logs with this node's again. Returns what this node must do if it has to give way. */
  look(): { readonly own: "dissolve" | "refuse"; readonly reason: string } | undefined {
    const { peers, clock, logger } = this.#context, hadRival = this.#hasRival;
    this.#hasRival = false;
    for (const { session, announced, hasDiverged: before } of peers.values()) {
      if (announced === undefined) continue;
      const hasDiverged = this.hasDivergedFrom(announced);
      if (hasDiverged !== before) peers.identified(session, announced, hasDiverged);
      if (!hasDiverged || !announced.hasLeader) continue;
      const own = reactionToFork(this.#holder.identity(), announced, clock.wallTime());
      this.#hasRival = own !== "dissolve";
      if (own === "refuse") return { own, reason: FORK_WARNING };
      if (own === "dissolve") {
        return {
          own,
          reason: `its data come from an old copy, and have diverged from those of ${session.nodeId}`,
        };
      }
    }
    if (this.isLeftBehind && !hadRival) logger.error(FORK_WARNING);
    return undefined;
  }

  /** Whether the sender is known not to have diverged. For a leader, that takes its latest mark. */
  admits(session: Session, clusterId: string, message: Message): boolean {
    const peer = this.#context.peers.get(session.nodeId), { type, term } = message;
    if (peer?.hasDiverged === true) return false;
    const isFromLeader = type === "append" || type === "heartbeat" || type === "snapshot";
    if (!isFromLeader || this.#holder.member?.state.marks.length === 0) return true;
    if ((peer?.identity?.standing?.marks.at(-1)?.term ?? 0) >= term) return true;
    if (type === "append") this.#early = [session, clusterId, message];
    return false;
  }

  /** Returns the message that has waited for the identity that `session` has just brought, if there is one. */
  takeEarly(session: Session): Arrival | undefined {
    const early = this.#early;
    if (early?.[0] !== session) return undefined;
    this.#early = undefined;
    return early;
  }
}
