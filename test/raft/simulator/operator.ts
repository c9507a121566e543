/**
 * Simulates an operator who requests valid and invalid configuration changes, and replaces members that have
 * lost their disk.
 */
import { randomBelow } from "../../../src/lib/random.ts";
import { changeConfiguration } from "../../../src/raft/core/conf_change.ts";
import { type Configuration, isJoint } from "../../../src/raft/core/configuration.ts";
import { voterIds } from "../../../src/raft/core/quorum.ts";
import type { ConfChange, ConfOperation, ConfStep } from "../../../src/raft/core/types.ts";
import type { Machine } from "./machine.ts";
import type { World } from "./world.ts";

const VOTERS_MAX = 7;
const OPERATIONS: readonly ConfOperation[] = ["add-voter", "add-learner", "remove", "update"];
const TRANSITIONS: readonly ConfChange["transition"][] = ["auto", "implicit", "explicit"];
const NOTHING = new Uint8Array();

export function startOperator(world: World, until: number): void {
  const { changeEveryMs, faults } = world.plan;
  const meanMs = changeEveryMs > 0 ? changeEveryMs : faults.includes("disk-loss") ? 300 : 0;
  if (meanMs === 0) return;
  const next = (): void =>
    world.after(world.exponential(meanMs), () => {
      if (world.now >= until) return;
      operate(world);
      next();
    });
  next();
}

/** Proposes a configuration change on one of the members that consider themselves the leader. */
export function operate(world: World): void {
  const leaders = world.machines.filter(({ raw, pausedUntil }) =>
    pausedUntil <= world.now && raw?.status().softState.role === "leader"
  );
  const leader = world.pick(leaders);
  if (leader?.raw === undefined) return;
  const change = nextChange(world, leader.raw.status().configuration);
  if (change === undefined) return;
  world.trace(() =>
    `member ${leader.raftId} is asked for ${JSON.stringify(change.steps)} ${change.transition}`
  );
  leader.asked = change;
  leader.raw.proposeConfChange(change);
  world.settle(leader);
}

function nextChange(world: World, configuration: Configuration): ConfChange | undefined {
  if (isJoint(configuration)) return { transition: "auto", steps: [], context: NOTHING };
  const lost = lostMembers(world.machines, configuration);
  if (lost.length > 0) return replacement(world, configuration, lost);
  // A member that has lost its disk must be replaced before any other change. A leader with an outdated
  // configuration may not know that member and so cannot replace it. The operator then proposes nothing.
  if (lostMembers(world.machines, world.history.configuration).length > 0 || world.plan.changeEveryMs === 0) {
    return undefined;
  }
  const change: ConfChange = {
    transition: world.pick(TRANSITIONS) ?? "auto",
    steps: Array.from({ length: 1 + randomBelow(world.random, 3) }, () => randomStep(world)),
    context: NOTHING,
  };
  const changed = changeConfiguration(configuration, change);
  // The operator also proposes invalid changes, but none that would leave too few or too many voters.
  if ("refused" in changed) return change;
  const voters = changed.configuration.voters.incoming.size;
  return voters >= world.plan.votersMin && voters <= VOTERS_MAX ? change : undefined;
}

function lostMembers(machines: readonly Machine[], { voters, learners }: Configuration): number[] {
  const present = new Set(machines.map(({ raftId }) => raftId));
  return [...voterIds(voters), ...learners].filter((id) => !present.has(id));
}

/**
 * Returns a joint-consensus change that removes the `lost` members. It adds the same number of voters, from
 * the machines that are not members.
 */
function replacement(world: World, configuration: Configuration, lost: readonly number[]): ConfChange {
  const members = new Set([...voterIds(configuration.voters), ...configuration.learners]);
  const fresh = world.machines.map(({ raftId }) => raftId).filter((id) => !members.has(id));
  const steps = lost.map((id): ConfStep => ({ operation: "remove", id }));
  const added = fresh.slice(0, lost.length).map((id): ConfStep => ({ operation: "add-voter", id }));
  return { transition: "implicit", steps: [...steps, ...added], context: NOTHING };
}

function randomStep(world: World): ConfStep {
  const machine = world.pick(world.machines);
  return {
    operation: world.pick(OPERATIONS) ?? "update",
    id: world.chance(0.03) ? 9_999 : machine?.raftId ?? 0,
  };
}
