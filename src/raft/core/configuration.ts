/** The members of the cluster and their kinds: voters and learners. */
import { type JointVoters, voterIds } from "./quorum.ts";
import type { ConfState, RaftId } from "./types.ts";

/**
 * The voters and learners of a cluster. A member is never both. So while a joint configuration demotes a
 * voter to a learner, that voter is listed in `learnersNext`, not in `learners`.
 */
export interface Configuration {
  readonly voters: JointVoters;
  readonly learners: ReadonlySet<RaftId>;
  readonly learnersNext: ReadonlySet<RaftId>;
  /**
   * Whether the leader leaves this joint configuration by itself, as soon as the configuration is applied.
   */
  readonly autoLeave: boolean;
}

export const EMPTY_CONFIGURATION: Configuration = {
  voters: { incoming: new Set(), outgoing: new Set() },
  learners: new Set(),
  learnersNext: new Set(),
  autoLeave: false,
};

export const EMPTY_CONF_STATE: ConfState = {
  voters: [],
  votersOutgoing: [],
  learners: [],
  learnersNext: [],
  autoLeave: false,
};

export function isJoint(configuration: Configuration): boolean {
  return configuration.voters.outgoing.size > 0;
}

/** All voters and learners, in ascending order. */
export function memberIds(configuration: Configuration): RaftId[] {
  return [...new Set([...voterIds(configuration.voters), ...configuration.learners])].sort((a, b) => a - b);
}

export function confStateOf(configuration: Configuration): ConfState {
  const ascending = (ids: ReadonlySet<RaftId>): RaftId[] => [...ids].sort((a, b) => a - b);
  return {
    voters: ascending(configuration.voters.incoming),
    votersOutgoing: ascending(configuration.voters.outgoing),
    learners: ascending(configuration.learners),
    learnersNext: ascending(configuration.learnersNext),
    autoLeave: configuration.autoLeave,
  };
}

/** Converts `state` to a configuration. Returns an error message instead if `state` is invalid. */
export function configurationOf(state: ConfState): Configuration | string {
  const incoming = new Set(state.voters), outgoing = new Set(state.votersOutgoing);
  const learners = new Set(state.learners), learnersNext = new Set(state.learnersNext);
  const configuration = {
    voters: { incoming, outgoing },
    learners,
    learnersNext,
    autoLeave: state.autoLeave,
  };
  if (
    incoming.size !== state.voters.length || outgoing.size !== state.votersOutgoing.length ||
    learners.size !== state.learners.length || learnersNext.size !== state.learnersNext.length
  ) return "a member is listed twice";
  return faultOf(configuration) ?? configuration;
}

/** Says why `configuration` is invalid; undefined if it is valid. */
export function faultOf(configuration: Configuration): string | undefined {
  const { voters: { incoming, outgoing }, learners, learnersNext, autoLeave } = configuration;
  if (incoming.size === 0 && (outgoing.size > 0 || learners.size > 0)) return "there are no voters";
  for (const id of learners) {
    if (incoming.has(id) || outgoing.has(id)) return `member ${id} is both a learner and a voter`;
  }
  for (const id of learnersNext) {
    if (!outgoing.has(id)) return `member ${id} is a future learner, but not an outgoing voter`;
    if (incoming.has(id)) return `member ${id} is both a future learner and an incoming voter`;
  }
  if (outgoing.size === 0 && autoLeave) return "autoLeave is set, but the configuration is not joint";
  return undefined;
}
