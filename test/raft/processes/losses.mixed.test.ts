/** Checks what remains of the state when real nodes lose their disks or have none. */
import { describe, expect, test } from "bun:test";
import { freePort } from "../../support/free_port.ts";
import { RUNTIMES } from "../../support/runtimes.ts";
import { scale, share } from "../../support/scale.ts";
import { HttpKeyValue } from "../linearizability/http_client.ts";
import { StateFleet, type StateNode } from "./state_fleet.ts";

const REQUEST_TIMEOUT_MS = 12_000;
const ROUNDS: number = scale(1, 5);
const PATIENCE_MS: number = scale(150_000, 900_000);

function storeOf(node: StateNode): HttpKeyValue {
  return new HttpKeyValue(node.url, REQUEST_TIMEOUT_MS);
}

/** The latest acknowledged value of every key. */
class Ledger {
  readonly #kept = new Map<string, string>();

  async write(node: StateNode, key: string, value: string): Promise<void> {
    await storeOf(node).set(key, value);
    this.#kept.set(key, value);
  }

  async check(nodes: readonly StateNode[]): Promise<void> {
    for (const node of nodes) {
      for (const [key, value] of this.#kept) {
        expect([node.nodeId, key, (await storeOf(node).get(key))?.value]).toEqual([node.nodeId, key, value]);
      }
    }
  }
}

/** Waits until `node` is a voter again, so that the next node may be stopped. */
async function returned(fleet: StateFleet, node: StateNode): Promise<void> {
  await fleet.until(`${node.nodeId} is a voter again`, async () => {
    const role = (await node.view())?.role;
    return role === "follower" || role === "leader";
  });
  await fleet.settled();
}

describe("three nodes of three runtimes", () => {
  test(
    "a node that keeps its disk rejoins the cluster after it restarts on a different port",
    async () => {
      await using fleet = await StateFleet.start(RUNTIMES, { storage: true });
      const ledger = new Ledger();
      await fleet.settled();
      const [first, , moving] = fleet.nodes as [StateNode, StateNode, StateNode];
      await ledger.write(first, "before", "it moved");
      await moving.kill();
      moving.moveTo(await freePort());
      await ledger.write(first, "while", "it was away");
      await moving.start();
      await returned(fleet, moving);
      await ledger.check(fleet.nodes);
    },
    PATIENCE_MS,
  );

  test(
    "a cluster with storage keeps its state when all nodes crash and then lose their disks one by one",
    async () => {
      await using fleet = await StateFleet.start(RUNTIMES, { storage: true });
      const ledger = new Ledger();
      await fleet.settled();
      for (const [index, node] of fleet.nodes.entries()) await ledger.write(node, `at once ${index}`, "kept");
      await Promise.all(fleet.nodes.map((node) => node.kill()));
      await Promise.all(fleet.nodes.map((node) => node.start()));
      await fleet.settled();
      await ledger.check(fleet.nodes);
      for (let round = 0; round < ROUNDS; round++) {
        for (const node of share(fleet.nodes, 0, 3)) {
          await ledger.write(node, `round ${round} of ${node.nodeId}`, `written before its disk was wiped`);
          await node.kill();
          node.wipe();
          await node.start();
          await returned(fleet, node);
        }
      }
      await ledger.check(fleet.nodes);
    },
    PATIENCE_MS,
  );

  test(
    "a cluster without storage keeps its state through restarts as long as one node stays up",
    async () => {
      await using fleet = await StateFleet.start(RUNTIMES);
      const ledger = new Ledger();
      await fleet.settled();
      for (let round = 0; round < ROUNDS; round++) {
        for (const node of share(fleet.nodes, 1, 3)) {
          await ledger.write(node, `round ${round} of ${node.nodeId}`, "written before it was killed");
          await node.kill();
          await node.start();
          await returned(fleet, node);
        }
      }
      await ledger.check(fleet.nodes);
      for (const [index, survivor] of share(fleet.nodes, 0, 3).entries()) {
        await ledger.write(survivor, `survivor ${index}`, "kept");
        // After these reads, the survivor has applied all acknowledged writes.
        await ledger.check([survivor]);
        const others = fleet.nodes.filter((node) => node !== survivor);
        await Promise.all(others.map((node) => node.kill()));
        await Promise.all(others.map((node) => node.start()));
        await fleet.settled();
        await ledger.check(fleet.nodes);
      }
    },
    PATIENCE_MS,
  );
});
