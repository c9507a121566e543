import { describe, expect, test } from "bun:test";
import { sleep, systemClock } from "../../src/lib/clock.ts";
import { report } from "../support/measure.ts";
import { type Runtime, RUNTIMES } from "../support/runtimes.ts";
import { scale, share } from "../support/scale.ts";
import { Fleet } from "./fleet.ts";
import type { Worker } from "./fleet_worker.ts";

/** The peer timeout of the nodes. `npm run verify` uses the library's default. */
const PEER_TIMEOUT_MS: number = scale(1_500, 5_000);
const OPTIONS = { pingIntervalMs: PEER_TIMEOUT_MS / 5, peerTimeoutMs: PEER_TIMEOUT_MS };
/** On a busy machine, the routes of a lost node may be removed this much later than the peer timeout. */
const SLACK_MS = 2_000;
const TRAFFIC_MS: number = scale(600, 5_000);

const PATIENCE_MS: number = scale(60_000, 180_000);

/**
 * Returns the order in which the nodes start. Each node dials the nodes that started before it. The victim's
 * position depends on its runtime, so the tests cover a victim with only inbound connections (first), with
 * only outbound connections (last), and with both kinds (second).
 */
function order(victim: Runtime): Runtime[] {
  const others = RUNTIMES.filter((runtime) => runtime !== victim);
  const at = RUNTIMES.indexOf(victim);
  return [...others.slice(0, at), victim, ...others.slice(at)];
}

function split(fleet: Fleet, runtime: Runtime): { victim: Worker; others: Worker[] } {
  const victim = fleet.workers.find((worker) => worker.runtime === runtime);
  if (victim === undefined) throw new Error(`the fleet has no node on ${runtime}`);
  return { victim, others: fleet.workers.filter((worker) => worker !== victim) };
}

async function cleared(fleet: Fleet, victim: Worker, others: readonly Worker[]): Promise<number> {
  return await fleet.until("the routes of the lost node are removed", async () => {
    for (const other of others) {
      const { nodes, connections } = await other.view();
      const seen = nodes.find(({ nodeId }) => nodeId === victim.nodeId);
      if (seen?.status !== "down" || seen.connections !== 0 || connections.total !== others.length) {
        return false;
      }
    }
    return true;
  });
}

function comesBackWhenKilled(runtime: Runtime): void {
  test(
    `a killed node on ${runtime} can rejoin after its peers have removed its routes`,
    async () => {
      await using fleet = await Fleet.start(order(runtime), { options: OPTIONS });
      const { victim, others } = split(fleet, runtime);
      await sleep(systemClock, TRAFFIC_MS);
      victim.child.signal("SIGKILL");
      const clearedMs = await cleared(fleet, victim, others);
      expect(clearedMs).toBeLessThan(PEER_TIMEOUT_MS + SLACK_MS);
      await sleep(systemClock, TRAFFIC_MS);
      await victim.start();
      await victim.connect();
      await fleet.until("the mesh is whole again", () => fleet.isWhole());
      await sleep(systemClock, TRAFFIC_MS);
      const before = others[0]?.log.ends().length ?? 0;
      expect(before).toBeGreaterThan(100);
      await fleet.quiesce();
      const outcomes = fleet.check(fleet.workers, others);
      for (const other of others) {
        expect(
          other.log.lines("down ").filter((line) =>
            !line.startsWith(`down ${victim.nodeId} `) && !line.endsWith(" left") &&
            !line.endsWith(" stopping")
          ),
        ).toEqual([]);
      }
      report(`kill ${runtime}`, { clearedMs, peerTimeoutMs: PEER_TIMEOUT_MS, ...outcomes });
    },
    PATIENCE_MS,
  );
}

function comesBackWhenPaused(runtime: Runtime): void {
  test(
    `a node on ${runtime} rejoins by itself after a long pause`,
    async () => {
      await using fleet = await Fleet.start(order(runtime), { options: OPTIONS });
      const { victim, others } = split(fleet, runtime);
      await sleep(systemClock, TRAFFIC_MS);
      victim.child.signal("SIGSTOP");
      const clearedMs = await cleared(fleet, victim, others);
      expect(clearedMs).toBeLessThan(PEER_TIMEOUT_MS + SLACK_MS);
      await sleep(systemClock, TRAFFIC_MS);
      victim.child.signal("SIGCONT");
      const backMs = await fleet.until("the mesh is whole again", () => fleet.isWhole());
      expect(victim.clientOpen).toBe(true);
      await sleep(systemClock, TRAFFIC_MS);
      const reasons = victim.log.lines("down ").map((line) => line.split(" ").at(-1));
      expect(reasons.filter((reason) => reason === "timeout")).toEqual([]);
      await fleet.quiesce();
      const outcomes = fleet.check(fleet.workers, fleet.workers);
      expect(outcomes["delivered"]).toBeGreaterThan(100);
      report(`pause ${runtime}`, { clearedMs, backMs, peerTimeoutMs: PEER_TIMEOUT_MS, ...outcomes });
    },
    PATIENCE_MS,
  );
}

describe("three nodes on three runtimes that exchange messages", () => {
  for (const [index, runtime] of RUNTIMES.entries()) {
    for (const comesBack of share([comesBackWhenKilled, comesBackWhenPaused], index, 3)) comesBack(runtime);
  }
});
