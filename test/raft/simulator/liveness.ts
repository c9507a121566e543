/**
 * Checks that the cluster recovers from the faults. A quorum of the machines is repaired, and the others stay
 * broken. Then all requests must be answered in time.
 */
import { changeConfiguration } from "../../../src/raft/core/conf_change.ts";
import { type Configuration, configurationOf } from "../../../src/raft/core/configuration.ts";
import type { Voters } from "../../../src/raft/core/quorum.ts";
import { LEAVE_JOINT } from "../../../src/raft/core/members.ts";
import type { Entry } from "../../../src/raft/core/types.ts";
import { beginRead, freshData, restartLater } from "./chaos.ts";
import { SimulationFailure } from "./failure.ts";
import type { Machine } from "./machine.ts";
import { ELECTION_TICKS, TICK_MS } from "./plan.ts";
import type { World } from "./world.ts";

/** How long the recovery may take, as a multiple of the longest election timeout. */
const BOUND_ELECTIONS = 60;
export const BOUND_MS: number = BOUND_ELECTIONS * 2 * ELECTION_TICKS * TICK_MS;
const RETRY_MS = 150;

interface Answered {
  wrote: boolean;
  read: boolean;
}

/**
 * Repairs a quorum of machines and checks that the cluster recovers. Throws if it does not. Skips the check
 * and returns false if no quorum is possible or the plan disables pre-vote.
 *
 * Without pre-vote, recovery depends on chance. Suppose that voter A lacks entries and knows only an older
 * configuration. It campaigns again and again, which raises its term. Candidate B needs A's vote, but never
 * learns A's term. So A ignores B's vote requests as stale.
 */
export function checkLiveness(world: World): boolean {
  if (world.plan.options.preVote !== true) return false;
  const healed = healQuorum(world);
  if (healed === undefined) return false;
  const pending = new Map<Machine, Answered>();
  for (const machine of healed) pending.set(machine, { wrote: false, read: false });
  const writes = new Map<number, Machine>();
  const reads = new Map<number, Answered>(), answered = new Set<number>();
  world.hooks = {
    ...world.hooks,
    turningPoint: () => {},
    handedOver: () => {},
    committed: (entry) => {
      const owner = writes.get(numberIn(entry));
      const done = owner && pending.get(owner);
      if (done !== undefined) done.wrote = true;
    },
    answered: (context) => {
      answered.add(context);
      const done = reads.get(context);
      if (done !== undefined) done.read = true;
    },
  };
  const isMember = (machine: Machine): boolean => memberOf(world.history.configuration, machine.raftId);
  const ask = (): void => {
    for (const [machine, done] of pending) {
      if (machine.raw === undefined || machine.pausedUntil > world.now || !isMember(machine)) continue;
      if (!done.wrote) {
        const data = freshData(world);
        writes.set(leadingNumber(data), machine);
        machine.raw.propose(data);
        world.settle(machine);
      }
      if (!done.read) {
        const context = beginRead(world, machine);
        reads.set(context, done);
        // If the leader has a lease, it answers the read at once, while `beginRead()` runs.
        if (answered.has(context)) done.read = true;
      }
    }
    world.after(RETRY_MS, ask);
  };
  ask();
  const recovered = (): boolean => {
    const members = healed.filter(isMember);
    const leader = members.find(({ raw }) => raw?.status().softState.role === "leader");
    const { maxCommitted } = world.history;
    return leader !== undefined && members.every((machine) => {
      const status = machine.raw?.status(), done = pending.get(machine);
      return status?.softState.lead === leader.raftId && done?.wrote === true && done.read &&
        machine.state.index === maxCommitted;
    });
  };
  if (world.runUntil(world.now + BOUND_MS, recovered)) return true;
  const view = healed.map((machine) => {
    const status = machine.raw?.status();
    return `member ${machine.raftId} ${isMember(machine) ? "" : "(outside) "}${status?.softState.role} of ` +
      `${status?.term} under ${status?.softState.lead}, applied ${machine.state.index}, ` +
      `${JSON.stringify(pending.get(machine))}`;
  });
  throw new SimulationFailure(
    `liveness: no recovery in ${BOUND_MS} ms, committed ${world.history.maxCommitted}; ${view.join("; ")}`,
  );
}

/** Returns the numeric prefix that `freshData()` put in `data`, or 0 if there is none. */
function leadingNumber(data: Uint8Array): number {
  return Number.parseInt(new TextDecoder().decode(data), 10) || 0;
}

function numberIn(entry: Entry): number {
  return entry.type === "normal" ? leadingNumber(entry.data) : 0;
}

/**
 * Repairs random machines until they form a quorum of every configuration that may be in force. The other
 * machines stay broken. Returns undefined if no quorum is possible.
 */
function healQuorum(world: World): Machine[] | undefined {
  const { machines, network } = world;
  const voterSets = possibleConfigurations(machines).flatMap((
    { voters },
  ) => [voters.incoming, voters.outgoing]);
  const shuffled = machines.map((machine) => ({ machine, key: world.random.float() }))
    .sort((a, b) => a.key - b.key).map(({ machine }) => machine);
  const healed: Machine[] = [];
  for (const machine of shuffled) {
    if (healed.length > 0 && voterSets.every((voters) => isQuorum(voters, healed))) break;
    healed.push(machine);
  }
  if (!voterSets.every((voters) => isQuorum(voters, healed))) return undefined;
  network.heal();
  // A member that can send but not receive keeps starting elections. Only `checkQuorum` protects the cluster
  // from such a member, so this fault is injected only with that option.
  const mayTalk = world.plan.options.checkQuorum === true;
  for (const machine of machines) {
    if (healed.includes(machine)) {
      machine.rate = 1;
      if (machine.raw === undefined) restartLater(world, machine);
    } else breakForGood(world, machine, mayTalk);
  }
  world.trace(() => `healed: members ${healed.map(({ raftId }) => raftId)}`);
  return healed;
}

function breakForGood(world: World, machine: Machine, mayTalk: boolean): void {
  machine.dead = true;
  const isDown = world.chance(0.5), isDeaf = mayTalk && world.chance(0.5);
  if (isDown) world.crash(machine);
  for (const other of world.machines) {
    world.network.cut(other.index, machine.index, Infinity);
    if (!isDeaf) world.network.cut(machine.index, other.index, Infinity);
  }
}

function isQuorum(voters: Voters, healed: readonly Machine[]): boolean {
  return voters.size === 0 || healed.filter(({ raftId }) => voters.has(raftId)).length * 2 > voters.size;
}

function memberOf({ voters, learners }: Configuration, id: number): boolean {
  return voters.incoming.has(id) || voters.outgoing.has(id) || learners.has(id);
}

/**
 * Returns all configurations that are in force at a member, or that may come into force when the changes in a
 * log are committed.
 */
function possibleConfigurations(machines: readonly Machine[]): Configuration[] {
  const possible: Configuration[] = [];
  for (const { disk, state, writing, asked } of machines) {
    const stored = configurationOf(state.confState);
    if (typeof stored === "string" || stored.voters.incoming.size === 0) continue;
    possible.push(stored);
    const from = Math.max(disk.firstIndex(), state.index + 1);
    const log = [...disk.entries(from, disk.lastIndex() + 1, Infinity) ?? [], ...writing?.entries ?? []];
    const changes = log.flatMap((entry) => entry.type === "conf-change" ? [entry.change] : []);
    if (asked !== undefined) changes.push(asked);
    let current = stored;
    for (const change of [LEAVE_JOINT, ...changes.flatMap((each) => [each, LEAVE_JOINT])]) {
      const changed = changeConfiguration(current, change);
      if ("refused" in changed) continue;
      possible.push(changed.configuration);
      current = changed.configuration;
    }
  }
  return possible;
}
