import { describe, expect, test } from "bun:test";
import type { Session } from "../../../src/peers/link/contract.ts";
import { configurationOf, EMPTY_CONF_STATE } from "../../../src/raft/core/configuration.ts";
import { LeaderDuties, type LeaderDutiesContext } from "../../../src/raft/leader_duties.ts";
import { LeaseKeeper } from "../../../src/raft/lease_keeper.ts";
import type { RaftMember } from "../../../src/raft/member/member.ts";
import type { Identity } from "../../../src/raft/peers/identity.ts";
import { PeerTable } from "../../../src/raft/peers/peer_table.ts";
import type { Lease } from "../../../src/raft/state/replicated_state.ts";
import { SimClock } from "../../support/sim_clock.ts";

const LEASE: Lease = { name: "job", holder: "a", token: 7, ttlMs: 3_000, renewedAt: 1 };

function endedAt(looks: readonly number[]): number | undefined {
  const keeper = new LeaseKeeper();
  return looks.find((now) => [...keeper.expired({ leases: () => [LEASE] }, now)].length > 0);
}

describe("LeaseKeeper", () => {
  test("a lease expires if it is not renewed within its TTL", () => {
    expect(endedAt(Array.from({ length: 60 }, (_, at) => at * 100))).toBe(3_000);
  });

  test("a lease's TTL restarts when a suspended leader resumes", () => {
    const looks = Array.from({ length: 60 }, (_, at) => 20_000 + at * 100);
    expect(endedAt([0, 100, 200, ...looks])).toBe(23_000);
  });
});

describe("LeaderDuties", () => {
  test.each([["hands over the leadership to a more suitable node", 9, 1], [
    "does not hand over the leadership before the other node has all committed entries",
    8,
    0,
  ]])(
    "a leader of two nodes %s",
    async (_name, match, transfers) => {
      const clock = new SimClock(), peers = new PeerTable(clock), session = { nodeId: "b" } as Session;
      peers.up(session);
      peers.identified(session, { raftId: 2, score: 90 } as Identity);
      const transferred: number[] = [];
      const configuration = configurationOf({ ...EMPTY_CONF_STATE, voters: [1, 2] });
      const member = {
        raftId: 1,
        dataVoters: [1, 2],
        matchOf: () => match,
        marks: [],
        state: { members: () => [], leases: () => [], isRemoved: () => false, capabilities: new Set() },
        raw: {
          status: () => ({ applied: 9, commit: 9, lastIndex: 9, term: 3, configuration }),
          termAt: () => 3,
          transferLeader: (to: number) => transferred.push(to),
        },
      };
      const roster = {
        present: () => new Map(),
        hasWitness: true,
        witness: () => undefined,
        score: () => 50,
      };
      const duties = new LeaderDuties(
        {
          clock,
          peers,
          roster,
          capabilities: () => [],
          voterReplaceAfterMs: 60_000,
        } as unknown as LeaderDutiesContext,
      );
      for (let beat = 0; beat < 21; beat++) {
        duties.attend(member as unknown as RaftMember);
        await clock.advance(100);
      }
      expect(transferred).toHaveLength(transfers);
    },
  );
});
