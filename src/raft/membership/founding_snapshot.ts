/** The first snapshot of a new or re-formed cluster. */
import type { Snapshot } from "../core/types.ts";
import { confStateOf } from "./formation.ts";
import type { Plan } from "../peers/frames.ts";
import type { RaftMember } from "../member/member.ts";
import type { MemberRecord } from "../state/commands.ts";
import { ReplicatedState } from "../state/replicated_state.ts";

/**
 * The fencing tokens of a new cluster start above `TOKENS_PER_MS` × the Unix time in ms. They are therefore
 * larger than all tokens of earlier clusters, unless an earlier cluster has granted more than 1,024 leases
 * per ms.
 */
const TOKENS_PER_MS = 1_024;

/**
 * Returns the first snapshot of a cluster. A new cluster starts with an empty state and `capabilities`. For a re-formed cluster,
 * `former` is this node's member of the old cluster, and the snapshot covers that member's whole log.
 */
export function foundingSnapshot(
  { clusterId, members }: Plan,
  records: readonly MemberRecord[],
  wallMs: number,
  former: RaftMember | undefined,
  capabilities: readonly string[],
  isRecovery: boolean,
): Snapshot {
  const formation = { clusterId, tokenFloor: Math.floor(wallMs) * TOKENS_PER_MS, members: records };
  const confState = confStateOf(members);
  if (former === undefined) {
    const data = ReplicatedState.begin({ ...formation, lineage: [], capabilities }).snapshot();
    return { index: 1, term: 1, confState, data };
  }
  const { state, term, index } = former.wholeState();
  return {
    index: index + 1,
    term: term + 1,
    confState,
    data: state.reform(formation, isRecovery).snapshot(),
  };
}
