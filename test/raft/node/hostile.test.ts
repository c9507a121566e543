/**
 * Tests invalid messages from a peer that knows the cluster's secret. Such a message may end the session, but
 * must not change the receiver's membership or disk.
 */
import { describe, expect, test } from "bun:test";
import { type Bytes, concatBytes, unhex, utf8 } from "../../../src/lib/bytes.ts";
import { encodeCbor } from "../../../src/lib/codec/cbor.ts";
import { CONTROL, type Lane, STREAMS } from "../../../src/peers/link/contract.ts";
import { RAFT_PORT } from "../../../src/peers/link/ports.ts";
import type { Message, Snapshot } from "../../../src/raft/core/types.ts";
import { encodeFrame, type RaftFrame } from "../../../src/raft/peers/frames.ts";
import { encodeMessage } from "../../../src/raft/peers/message_codec.ts";
import { encodeSnapshot } from "../../../src/raft/storage/log_codec.ts";
import { ReplicatedState } from "../../../src/raft/state/replicated_state.ts";
import { SimRaft, type SimRaftNode } from "../../support/sim_raft.ts";

type Three = [SimRaftNode, SimRaftNode, SimRaftNode];

const WELCOME = 4;

function say(from: SimRaftNode, to: SimRaftNode, bytes: Bytes, lane: Lane = CONTROL): void {
  from.links.session(to.nodeId)?.send(lane, RAFT_PORT, bytes);
}

function stateOf(clusterId: string): Bytes {
  return ReplicatedState.begin({ clusterId, lineage: [], tokenFloor: 0, members: [] }).snapshot();
}

function snapshotFor(voters: number[], data: Bytes, index = 1): Snapshot {
  const confState = { voters, votersOutgoing: [], learners: [], learnersNext: [], autoLeave: false };
  return { index, term: 1, confState, data };
}

async function served(seed: number): Promise<[SimRaft, SimRaftNode, SimRaftNode, SimRaftNode]> {
  const sim = new SimRaft(seed);
  const [a, b, c] = await sim.listed(["a", "b", "c"], { disk: true }) as Three;
  await sim.led();
  await sim.settle(a.map.set("k", "v"));
  return [sim, a, b, c];
}

/** Restarts `node`, and checks that all nodes are then still members with the given `raftIds`. */
async function demandUnharmed(sim: SimRaft, node: SimRaftNode, raftIds: readonly number[]): Promise<void> {
  await sim.clock.advance(2_000);
  await sim.led();
  await sim.settle(node.map.set("k", "again"));
  await node.kill();
  await node.start();
  await sim.led();
  expect(sim.nodes.map(({ raftId }) => raftId)).toEqual([...raftIds]);
  await sim.stop();
}

describe("a hostile peer", () => {
  test("a member ignores a removal notice (a `retire` frame) from a peer whose log is behind its own", async () => {
    const [sim, a, b, c] = await served(71);
    const raftIds = sim.nodes.map(({ raftId }) => raftId);
    const clusterId = c.clusterId ?? "";
    for (const again of [true, false]) {
      for (const raftId of [c.raftId, b.raftId]) {
        // A deposed leader could send this frame if it does not know that node c has joined.
        say(a, c, encodeFrame({ kind: "retire", clusterId, lineage: [], raftId, index: 1, again }));
      }
    }
    await demandUnharmed(sim, c, raftIds);
  });

  test("a member refuses a snapshot whose state is invalid or belongs to another cluster", async () => {
    const [sim, , , c] = await served(72);
    const leader = await sim.led();
    const target = leader === c ? sim.nodes[0] as SimRaftNode : c;
    const raftIds = sim.nodes.map(({ raftId }) => raftId);
    const clusterId = target.clusterId ?? "";
    for (const data of [utf8("garbage"), stateOf("00000000000000ff")]) {
      const message: Message = {
        type: "snapshot",
        from: leader.raftId,
        to: target.raftId,
        term: leader.raft.term,
        snapshot: snapshotFor([...raftIds], data, 1_000),
      };
      const frame: RaftFrame = { kind: "message", clusterId, message: encodeMessage(message) };
      say(leader, target, encodeFrame(frame), STREAMS);
      await sim.clock.advance(1_000);
    }
    expect(target.raft.view().reason ?? "").not.toContain("storage failed");
    await demandUnharmed(sim, target, raftIds);
  });

  test("a member ignores messages that a peer sends under the raftId of another member", async () => {
    const [sim, a, b, c] = await served(73);
    const { term } = await sim.led().then(({ raft }) => raft);
    const message: Message = {
      type: "heartbeat",
      from: a.raftId,
      to: c.raftId,
      term: term + 9,
      commit: 0,
      round: 1,
    };
    b.links.session("c")?.datagram(RAFT_PORT, concatBytes(unhex(c.clusterId ?? ""), encodeMessage(message)));
    await sim.clock.advance(50);
    expect(c.raft.term).toBe(term);
    await sim.led();
    await sim.stop();
  });

  test("a new node refuses invalid invitations to a cluster (`welcome` frames), and can join a valid cluster afterwards", async () => {
    const sim = new SimRaft(74);
    const a = await sim.node("a", { nodes: ["b", "c"], disk: true });
    const b = await sim.node("b", { nodes: ["a", "c"], disk: true });
    await sim.clock.advance(1_000);
    const clusterId = "00000000000000ee", { raftId } = b;
    const state = stateOf(clusterId);
    const welcomes: [string, Bytes][] = [
      ["zzzzzzzzzzzzzzzz", encodeSnapshot(snapshotFor([raftId], stateOf("zzzzzzzzzzzzzzzz")))],
      [clusterId, utf8("garbage")],
      [clusterId, encodeSnapshot(snapshotFor([raftId], utf8("garbage")))],
      [clusterId, encodeSnapshot(snapshotFor([raftId], stateOf("00000000000000dd")))],
      [clusterId, encodeSnapshot(snapshotFor([raftId === 7 ? 8 : 7], state))],
      [clusterId, encodeSnapshot(snapshotFor([raftId], state, 0))],
      [clusterId, encodeSnapshot({ ...snapshotFor([raftId], state), term: 0 })],
    ];
    for (const [id, snapshot] of welcomes) {
      say(a, b, concatBytes(Uint8Array.of(WELCOME), encodeCbor([id, [], snapshot])), STREAMS);
      await sim.clock.advance(1_000);
      expect([b.clusterId, b.raftId]).toEqual([undefined, raftId]);
    }
    await sim.node("c", { nodes: ["a", "b"], disk: true });
    await sim.led(sim.nodes, 60_000);
    await sim.stop();
  });
});
