import { describe, expect, test } from "bun:test";
import { silentLogger } from "../../src/lib/logger.ts";
import { seededRandom } from "../../src/lib/random.ts";
import type { Session } from "../../src/peers/link/contract.ts";
import {
  judgeMember,
  judgeNewcomer,
  type MemberScene,
  objectionTo,
  type Verdict,
} from "../../src/raft/membership/formation.ts";
import { Founder } from "../../src/raft/membership/founder.ts";
import { decodeFrame, encodeFrame, type Plan, type RaftFrame } from "../../src/raft/peers/frames.ts";
import type { Identity } from "../../src/raft/peers/identity.ts";
import { PeerTable } from "../../src/raft/peers/peer_table.ts";
import { type Configuration, configurationOf, EMPTY_CONF_STATE } from "../../src/raft/core/configuration.ts";
import { errandsOf, type Estate, removalOf } from "../../src/raft/membership/errands.ts";
import { Invitations } from "../../src/raft/membership/invitations.ts";
import type { MemberHolder } from "../../src/raft/member/member.ts";
import type { MemberRecord } from "../../src/raft/state/commands.ts";
import { SimClock } from "../support/sim_clock.ts";

const OURS = "00000000000000aa", OTHER = "00000000000000bb";

function identity(raftId: number, clusterId: string | null, lastIndex = 10): Identity {
  return {
    raftId,
    clusterId,
    lineage: [],
    lastTerm: clusterId === null ? 0 : 2,
    lastIndex: clusterId === null ? 0 : lastIndex,
    members: clusterId === null ? 0 : 3,
    hasData: false,
    hasLeader: false,
    inactive: false,
    leaving: false,
    nodesToReform: 0,
    expects: { kind: "list", nodeIds: ["a", "b", "c"], unresolved: [] },
    score: 100,
  };
}

interface SceneOf {
  readonly nodeId: string;
  readonly own: Identity;
  readonly peers: Record<string, Identity>;
  readonly incoming: readonly number[];
  readonly outgoing?: readonly number[];
  readonly learners?: readonly number[];
  readonly witnesses?: readonly number[];
  readonly nodes: Record<number, string>;
}

function scene(
  { nodeId, own, peers, incoming, outgoing = [], learners = [], witnesses = [], nodes }: SceneOf,
): MemberScene {
  return {
    nodeId,
    own,
    peers: new Map(Object.entries(peers)),
    voters: { incoming: new Set(incoming), outgoing: new Set(outgoing) },
    members: new Set([...incoming, ...outgoing, ...learners]),
    witnesses: new Set(witnesses),
    nodeOf: (raftId) => nodes[raftId],
  };
}

function membersOf(verdict: Verdict): [string, number][] | string {
  return verdict.kind === "form"
    ? verdict.members.map(({ nodeId, raftId }) => [nodeId, raftId])
    : verdict.kind;
}

test("node lists do not differ just because only one node has reached the witness at its URL", () => {
  const listing = (raftId: number, unresolved: string[]): Identity => ({
    ...identity(raftId, null),
    expects: { kind: "list", nodeIds: ["a", "b"], unresolved },
  });
  const judge = (own: string[], peer: string[], hasWitnessProcess: boolean): Verdict =>
    judgeNewcomer(
      { nodeId: "a", own: listing(1, own), peers: new Map([["b", listing(2, peer)]]) },
      hasWitnessProcess,
    );
  expect(judge(["ws://w"], [], true)).toMatchObject({ refused: false, reason: "waiting for ws://w" });
  expect(judge([], ["ws://w"], true)).toMatchObject({ refused: false });
  expect(judge([], ["ws://w", "ws://c"], true)).toMatchObject({ refused: true });
  expect(judge([], ["ws://c"], false)).toMatchObject({ refused: true });
});

describe("re-forming a cluster that lost its quorum", () => {
  test("a cluster in a joint configuration is re-formed if most of the outgoing voters have lost their data", () => {
    // Node a lost its disk, so its raftId changed from 1 to 4. During that configuration change, node b
    // (raftId 2) lost its disk too. Of the outgoing voters 1, 2 and 3, only 3 is left.
    const nodes = { 1: "a", 2: "b", 3: "c", 4: "a" };
    const peers = { a: identity(4, OURS, 9), b: identity(5, null) };
    const joint = { incoming: [4, 2, 3], outgoing: [1, 2, 3], nodes };
    expect(membersOf(judgeMember(scene({ nodeId: "c", own: identity(3, OURS), peers, ...joint })))).toEqual([
      ["a", 4],
      ["b", 5],
      ["c", 3],
    ]);
  });

  test("a cluster is not re-formed after its nodes have swapped their disks", () => {
    const nodes = { 1: "a", 2: "b", 3: "c" };
    const peers = { a: identity(2, OURS), b: identity(1, OURS) };
    const own = identity(3, OURS);
    expect(membersOf(judgeMember(scene({ nodeId: "c", own, peers, incoming: [1, 2, 3], nodes })))).toBe(
      "run",
    );
  });

  test("a node does not re-form the cluster if its peers are already members under new raftIds", () => {
    const nodes = { 1: "a", 2: "b", 3: "c" };
    const peers = { a: identity(4, OURS), b: identity(5, OURS) };
    const own = identity(3, OURS);
    expect(membersOf(judgeMember(scene({ nodeId: "c", own, peers, incoming: [1, 2, 3], nodes })))).toBe(
      "run",
    );
  });

  describe("when the witness has acknowledged entries that are not in the remaining log", () => {
    // The cluster consists of the nodes a and b, and of the witness w, which is member 3. Node a has lost
    // its log.
    const nodes = { 1: "a", 2: "b", 3: "w" };
    const rest = { nodeId: "b", incoming: [1, 2, 3], witnesses: [3], nodes };
    const own = (nodesToReform: number): Identity => ({ ...identity(2, OURS), nodesToReform });

    test("two nodes re-form their cluster after one loses its log, unless a third node might have the lost entries", () => {
      const peers = { a: identity(4, null) };
      expect(membersOf(judgeMember(scene({ ...rest, own: own(2), peers })))).toEqual([["a", 4], ["b", 2]]);
      expect(membersOf(judgeMember(scene({ ...rest, own: own(0), peers })))).toBe("run");
    });

    test("a node does not re-form a two-node cluster alone, because the absent node may still have its log", () => {
      expect(membersOf(judgeMember(scene({ ...rest, own: own(2), peers: {} })))).toBe("run");
    });

    test("before re-forming its cluster, a restarted node waits for a member that joined during the downtime", () => {
      const peers = { a: identity(4, null) };
      const alone = judgeMember(scene({ ...rest, own: own(3), peers }));
      expect(alone.kind === "wait" && alone.reason).toContain(
        "waiting for a node that became a member while b",
      );
      const withThird = judgeMember(
        scene({ ...rest, own: own(3), peers: { ...peers, c: identity(5, OURS, 12) } }),
      );
      expect(withThird.kind === "wait" && withThird.reason).toContain(
        "waiting for c, which has the longest log",
      );
    });
  });

  test("the node with the longest log re-forms the cluster, even if that node is a learner", () => {
    const nodes = { 1: "a", 2: "b", 3: "c", 4: "d" };
    const all = {
      a: identity(5, null),
      b: identity(6, null),
      c: identity(3, OURS, 10),
      d: identity(4, OURS, 12),
    };
    const { c, d, ...gone } = all;
    const rest = { incoming: [1, 2, 3], learners: [4], nodes };
    const atVoter = judgeMember(scene({ nodeId: "c", own: c, peers: { ...gone, d }, ...rest }));
    expect(atVoter.kind === "wait" && atVoter.reason).toContain("waiting for d, which has the longest log");
    const atLearner = judgeMember(scene({ nodeId: "d", own: d, peers: { ...gone, c }, ...rest }));
    expect(membersOf(atLearner)).toEqual([["a", 5], ["b", 6], ["c", 3], ["d", 4]]);
  });

  test("a node refuses a plan to re-form the cluster if a reachable node has a longer log than the coordinator", () => {
    const members = [["a", 5], ["b", 6], ["c", 3]] as const;
    const plan: Plan = {
      clusterId: OTHER,
      from: OURS,
      base: { term: 2, index: 10 },
      members: members.map(([nodeId, raftId]) => ({ nodeId, raftId, voter: true })),
    };
    const peers = new Map([["c", identity(3, OURS, 10)], ["d", identity(4, OURS, 12)]]);
    const newcomer = { nodeId: "a", own: identity(5, null), peers };
    expect(objectionTo(plan, "c", newcomer)).toBe("d has a longer log");
    peers.delete("d");
    expect(objectionTo(plan, "c", newcomer)).toBeUndefined();
  });
});

describe("Founder", () => {
  const members = ["a", "b", "c"].map((nodeId, at) => ({
    nodeId,
    raftId: at + 1,
    voter: true,
  }));
  const verdict: Verdict = { kind: "form", members };
  const peers = new Map([["b", identity(2, null)], ["c", identity(3, null)]]);

  function makeFounder(keeps = true, wallMs = 0): {
    founder: Founder;
    sent: string[];
    plans: Plan[];
    formed: string[];
  } {
    const sent: string[] = [], plans: Plan[] = [], formed: string[] = [];
    const send = (nodeId: string, frame: RaftFrame): void => {
      sent.push(`${frame.kind} ${nodeId}`);
      if (frame.kind === "propose") plans.push(frame.plan);
    };
    const made = new Founder({
      nodeId: "a",
      clock: { wallTime: () => wallMs },
      random: seededRandom(1 + wallMs % 997),
      logger: silentLogger,
      scene: () => ({ nodeId: "a", own: identity(1, null), peers }),
      send,
      form: ({ clusterId }) => {
        formed.push(clusterId);
        return keeps;
      },
    });
    return { founder: made, sent, plans, formed };
  }

  test("an older cluster has the lower id, and so wins a tie", () => {
    const ids = Array.from({ length: 20 }, (_, second) => {
      const { founder, plans } = makeFounder(true, 1_800_000_000_000 + 1_000 * second);
      founder.follow(verdict);
      return plans[0]?.clusterId;
    });
    expect(ids.toSorted()).toEqual(ids);
  });

  test("a coordinator withdraws its plan to form a cluster when it joins another cluster", () => {
    const { founder, sent } = makeFounder();
    founder.follow(verdict);
    founder.reset();
    expect(sent).toEqual(["propose b", "propose c", "withdraw b", "withdraw c"]);
  });

  test("a coordinator withdraws its plan to form a cluster if it cannot store the new cluster", () => {
    const { founder, sent, plans } = makeFounder(false);
    founder.follow(verdict);
    for (const nodeId of ["b", "c"]) founder.agreed(nodeId, plans[0]?.clusterId ?? "");
    expect(sent.slice(2)).toEqual(["withdraw b", "withdraw c"]);
  });

  test("a node never takes part in two cluster formations at once", () => {
    const { founder, sent, plans } = makeFounder();
    founder.follow(verdict);
    const [plan] = plans as [Plan];
    const others = { ...plan, clusterId: OTHER };
    founder.asked("b", others);
    expect(sent).not.toContain("agree b");
    founder.reset();
    founder.asked("b", others);
    expect(sent.at(-1)).toBe("agree b");
    founder.asked("c", plan);
    expect(sent).not.toContain("agree c");
    founder.follow(verdict);
    expect(sent.at(-1)).toBe("agree b");
    founder.withdrawn("b", OTHER);
    founder.asked("c", plan);
    expect(sent.at(-1)).toBe("agree c");
  });

  test("a coordinator ignores agreement from a node that is not part of the planned cluster", () => {
    const { founder, plans, formed } = makeFounder();
    founder.follow(verdict);
    const clusterId = plans[0]?.clusterId ?? "";
    for (const nodeId of ["b", "stranger"]) founder.agreed(nodeId, clusterId);
    expect(formed).toEqual([]);
    founder.agreed("c", clusterId);
    expect(formed).toEqual([clusterId]);
  });

  test("a coordinator withdraws its plan to form a cluster if not all nodes agree, and proposes a new plan", () => {
    const { founder, sent, plans } = makeFounder();
    for (let round = 0; round < 40; round++) {
      founder.follow(verdict);
      founder.remind();
    }
    const clusters = new Set(plans.map(({ clusterId }) => clusterId));
    expect(clusters.size).toBeGreaterThan(2);
    expect(sent.filter((line) => line === "withdraw b").length).toBeGreaterThanOrEqual(clusters.size - 1);
  });
});

test("if several nodes announced the same raftId, PeerTable returns the node that announced it last", () => {
  const table = new PeerTable(new SimClock());
  const session = (nodeId: string): Session => ({
    nodeId,
    incarnation: "0000000000000001",
    live: true,
    cutLanes: [],
    frameBytesMax: Infinity,
    send: () => "sent",
    datagram: () => true,
    pendingBytes: () => 0,
    totalBytes: () => 0,
  });
  const [before, after] = [session("b"), session("a")];
  table.up(before);
  table.identified(before, identity(2, OURS));
  table.up(after);
  table.identified(after, identity(2, OURS));
  expect(table.down(before)).toBe(2);
  expect(table.byRaftId(2)?.session.nodeId).toBe("a");
});

test("a plan to form a cluster can contain 1,024 members, the maximum size of a cluster", () => {
  const members = Array.from(
    { length: 1_024 },
    (_, at) => ({ nodeId: `${at}`, raftId: at + 1, voter: at < 5 }),
  );
  const frame: RaftFrame = {
    kind: "propose",
    plan: { clusterId: OTHER, from: OURS, base: { term: 2, index: 10 }, members },
  };
  expect(decodeFrame(encodeFrame(frame))).toEqual(frame);
});

/**
 * Returns a leader's view of members 1 to `size`. `down` lists the disconnected members, longest downtime
 * first.
 */
function estate(
  voters: number,
  size: number,
  down: readonly number[],
  newcomers: readonly number[] = [],
): Estate {
  const raftIds = Array.from({ length: size }, (_, at) => at + 1),
    rest = { incarnation: "1", publicUrl: null };
  const present = [...raftIds.filter((id) => !down.includes(id)), ...newcomers];
  const confState = {
    ...EMPTY_CONF_STATE,
    voters: raftIds.slice(0, voters),
    learners: raftIds.slice(voters),
  };
  const record = (raftId: number): MemberRecord => {
    return { raftId, nodeId: `${raftId}`, status: "up", witness: false, ...rest };
  };
  return {
    leader: size,
    clusterId: OURS,
    lineage: [],
    configuration: configurationOf(confState) as Configuration,
    records: new Map(raftIds.map((id) => [id, record(id)])),
    isRemoved: () => false,
    present: new Map(present.map((id) => {
      const node = { identity: identity(id, newcomers.includes(id) ? null : OURS), draining: false, ...rest };
      return [`${id}`, node];
    })),
    hasWitness: false,
    witness: undefined,
    commit: 10,
    match: () => 10,
    awayMs: (nodeId) => 70_000 - down.indexOf(Number(nodeId)),
    voterReplaceAfterMs: 60_000,
  };
}

test.each([["lets a connected voter welcome new members", OURS, 0], [
  "welcomes new members itself if no voter can",
  null,
  1,
]])(
  "while there is no leader, a learner %s",
  (_name, votersCluster, count) => {
    const clock = new SimClock(), peers = new PeerTable(clock), sent: string[] = [];
    for (const [raftId, clusterId] of [[1, votersCluster], [8, null]] as const) {
      const session = { nodeId: `${raftId}` } as Session;
      peers.up(session);
      peers.identified(session, identity(raftId, clusterId));
    }
    const state = { clusterId: OURS, lineage: [], member: () => undefined };
    const snapshot = { index: 1, term: 1, confState: EMPTY_CONF_STATE, data: new Uint8Array() };
    const member = {
      raftId: 7,
      voters: [1],
      members: [7, 8],
      hasLeader: false,
      state,
      snapshot: () => snapshot,
    };
    const holder = { member, active: member } as unknown as MemberHolder;
    const post = { frame: (_session: Session, { kind }: RaftFrame) => void sent.push(kind) };
    new Invitations(holder, { clock, peers, post }).tell();
    expect(sent.filter((kind) => kind === "welcome")).toHaveLength(count);
  },
);

test.each([[0, 1, 5], [2, 2, 5], [1, 1, 4], [0, 1, 3]])(
  "%i members lose their votes if %i of %i voters are down for long",
  (demoted, down, voters) => {
    const dead = [1, 2].slice(0, down);
    expect(errandsOf(estate(voters, voters, dead)).change?.steps ?? []).toEqual(
      dead.slice(0, demoted).map((id) => ({ operation: "add-learner", id })),
    );
  },
);

test.each([
  ["nothing if most of the remaining voters are connected", [1, 2, 3, 4], [], [4], ["remove 1"]],
  ["the votes of disconnected voters if the others would have no majority", [1, 2, 3], [], [3], [
    "remove 1",
    "add-learner 3",
  ]],
  ["the witness if only one other voter is left", [1, 2], [9], [], ["remove 1", "remove 9"]],
])(
  "besides a leaving voter, the leader removes %s",
  (_name, dataVoters, witnesses, absent, steps) => {
    const removal = removalOf([1], { dataVoters, witnesses }, (id) => !(absent as number[]).includes(id));
    expect(removal.map(({ operation, id }) => `${operation} ${id}`)).toEqual(steps);
  },
);

test("if a cluster is full, the leader removes the learner that was disconnected for the longest time, to make room for a new node", () => {
  const { change } = errandsOf(estate(5, 1_024, [700, 600], [2_000]));
  expect(change?.steps).toEqual([{ operation: "remove", id: 700 }]);
  expect(errandsOf(estate(5, 1_024, [700, 600])).change).toBeUndefined();
});

test("a new node refuses to join if its peers belong to different clusters", () => {
  const peers = { a: identity(1, OURS), b: identity(2, OTHER) };
  const verdict = judgeNewcomer(
    scene({ nodeId: "c", own: identity(3, null), peers, incoming: [], nodes: {} }),
  );
  expect(verdict).toEqual({
    kind: "wait",
    refused: true,
    reason: expect.stringContaining("a and b are in different clusters"),
  });
});
