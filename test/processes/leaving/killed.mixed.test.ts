/** A node is killed while it leaves the cluster or while another node leaves. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { MESHES } from "../../support/meshes.ts";
import { withoutBrokers } from "../../support/redis.ts";
import { scale } from "../../support/scale.ts";
import { until } from "../../support/until.ts";
import { BACK_MS, LeavingFleet, type LeavingNode, PATIENCE_MS, PLAIN_SHARE } from "./leaving_fleet.ts";

const CLIENTS = scale(30, 600);

interface Case {
  readonly name: string;
  readonly leaves: "the leader" | "a follower";
  /** Whether the leaving node itself is killed. Otherwise the leader of the remaining nodes is killed. */
  readonly killsLeaving: boolean;
  /**
   * If true, the kill happens after some clients have moved. If false, it happens as soon as the leave
   * begins.
   */
  readonly midway: boolean;
}

const CASES: readonly Case[] = [
  {
    name: "the new leader is killed while the former leader leaves",
    leaves: "the leader",
    killsLeaving: false,
    midway: true,
  },
  {
    name: "the leader is killed as soon as it begins to leave",
    leaves: "the leader",
    killsLeaving: true,
    midway: false,
  },
  {
    name: "a follower is killed while it leaves and its clients move",
    leaves: "a follower",
    killsLeaving: true,
    midway: true,
  },
  {
    name: "the leader is killed while a follower leaves",
    leaves: "a follower",
    killsLeaving: false,
    midway: true,
  },
];

for (const mesh of MESHES) {
  describe.skipIf(mesh.isBroker && withoutBrokers)(`over ${mesh.name}`, () => {
    let fleet: LeavingFleet;
    beforeAll(async () => {
      fleet = await LeavingFleet.start(mesh, ["deno", "bun", "node"]);
    }, PATIENCE_MS);
    afterAll(() => fleet[Symbol.asyncDispose]());

    for (const { name, leaves, killsLeaving, midway } of CASES) {
      test(`when ${name}, all clients reconnect and all restarted nodes work`, async () => {
        await fleet.connect(CLIENTS, PLAIN_SHARE);
        const leader = await fleet.leader();
        const leaving = leaves === "the leader" ? leader : fleet.others(leader)[0] as LeavingNode;
        await connectDeserter(leaving);
        fleet.send();
        leaving.child.signal("SIGTERM");
        if (!midway) await until("the node begins to leave", () => leaving.isLeaving());
        const killed = killsLeaving ? leaving : await fleet.leader(fleet.others(leaving));
        if (midway) {
          await until("some clients have moved", () => fleet.countOn([leaving]) < CLIENTS / 3, BACK_MS);
        }
        expect(leaving.runs).toBe(true);
        await killed.kill();
        if (killed !== leaving) await leaving.left();
        // Restarts the stopped nodes, because a plain WebSocket client without a working redirect can
        // reconnect only to its original node.
        await Promise.all([...new Set([leaving, killed])].map((node) => node.start(fleet.others(node))));
        await fleet.whole();
        await until("all clients are connected", () => fleet.connected === CLIENTS, BACK_MS);
        await until("all clients receive messages", () => fleet.reachesAll(), BACK_MS);
        expect(await fleet.account()).toMatchObject({ repeated: 0, reordered: 0, unreached: 0 });
        await fleet.disconnect();
        await fleet.leader();
        const writes = fleet.nodes.map((node) => node.write(`by ${node.nodeId}`, "still here"));
        for (const status of await Promise.all(writes)) expect([200, 201]).toContain(status);
      }, PATIENCE_MS);
    }
  });
}

/**
 * Connects a client that does not reconnect elsewhere. The leaving node waits a few seconds for this client,
 * so the node is still running after the other clients have moved.
 */
async function connectDeserter({ url }: LeavingNode): Promise<void> {
  const deserter = new WebSocket(`${url}/ws?id=deserter`);
  await new Promise((resolve) => deserter.addEventListener("open", resolve));
}
