import type { Clock } from "../../lib/clock.ts";
import type { Logger } from "../../lib/logger.ts";
import { asWarning, type Warning } from "../../lib/warning.ts";
import type { RaftMember } from "../member/member.ts";
import type { PeerTable } from "../peers/peer_table.ts";
import { STATE_BYTES_MAX } from "../state/limits.ts";

/** A cluster passes through two voters while it grows or is deployed. So a risk counts only after this many ms. */
const LASTING_MS = 8_000;
const TWO_VOTERS =
  "only two nodes vote, so a crash of either stops the shared state and the embedded logs: " +
  "run a third node, or give both a witness (witness, --witness)";
const NEARLY_FULL = "the shared state is above 80% of its size: delete keys, or keep large values in logs";

interface RisksContext {
  readonly clock: Pick<Clock, "now">;
  readonly logger: Logger;
  readonly peers: PeerTable;
  readonly voterReplaceAfterMs: number;
}

/** Warns of what will stop the shared state, while all is still well. */
export class Risks {
  warning: Warning | undefined;
  readonly #context: RisksContext;
  #since: number | undefined;

  constructor(context: RisksContext) {
    this.#context = context;
  }

  /** Must be called regularly. */
  beat(member: RaftMember | undefined, hasWitness: boolean): void {
    const { clock, logger } = this.#context, risk = member && this.#riskOf(member, hasWitness);
    this.#since = risk === undefined ? undefined : this.#since ?? clock.now();
    const warning = clock.now() - (this.#since ?? Infinity) >= LASTING_MS ? risk : undefined;
    if (warning !== undefined && warning !== this.warning) logger.warn(warning);
    this.warning = warning;
  }

  #riskOf(member: RaftMember, hasWitness: boolean): Warning | undefined {
    const { peers, voterReplaceAfterMs } = this.#context, { state, raftId } = member;
    if (state.stateBytes > 0.8 * STATE_BYTES_MAX) return asWarning(NEARLY_FULL);
    if (hasWitness || !state.hasUserData) return undefined;
    const voters = member.voters.filter((id) =>
      id === raftId || peers.awayMs(state.member(id)?.nodeId ?? "") <= voterReplaceAfterMs
    );
    return voters.length === 2 ? asWarning(TWO_VOTERS) : undefined;
  }
}
