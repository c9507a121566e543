import type { Clock } from "../../lib/clock.ts";
import type { Logger } from "../../lib/logger.ts";
import type { RaftMember } from "../member/member.ts";
import type { PeerTable } from "../peers/peer_table.ts";

/** A cluster passes through two voters while it grows or is deployed. So it warns only after this many ms. */
const LASTING_MS = 8_000;
const WARNING = "only two nodes vote, so a crash of either stops the shared state and the embedded logs: " +
  "run a third node, or give both a witness";

interface PairRiskContext {
  readonly clock: Pick<Clock, "now">;
  readonly logger: Logger;
  readonly peers: PeerTable;
  readonly voterReplaceAfterMs: number;
}

/** Warns of two voters with data and no witness, while all is still well. */
export class PairRisk {
  warning: string | undefined;
  readonly #context: PairRiskContext;
  #since: number | undefined;

  constructor(context: PairRiskContext) {
    this.#context = context;
  }

  /** Must be called regularly. `member` is undefined if this node has no cluster, or has a witness. */
  beat(member: RaftMember | undefined): void {
    const { clock, logger, peers, voterReplaceAfterMs } = this.#context;
    const voters = member?.state.hasUserData !== true
      ? []
      : member.voters.filter((id) =>
        id === member.raftId || peers.awayMs(member.state.member(id)?.nodeId ?? "") <= voterReplaceAfterMs
      );
    this.#since = voters.length === 2 ? this.#since ?? clock.now() : undefined;
    const isLasting = clock.now() - (this.#since ?? Infinity) >= LASTING_MS;
    if (isLasting && this.warning === undefined) logger.warn(WARNING);
    this.warning = isLasting ? WARNING : undefined;
  }
}
