import { describe, expect, test } from "bun:test";
import { rankTargets, type TargetCandidate } from "../../src/node/rank_targets.ts";

function node(nodeId: string, given: Partial<TargetCandidate> = {}): TargetCandidate {
  return { nodeId, status: "up", draining: false, connections: 0, quality: 100, latencyMs: 1, ...given };
}
const order = (...candidates: TargetCandidate[]): string[] =>
  rankTargets(candidates).map(({ nodeId }) => nodeId);

describe("rankTargets", () => {
  test("rankTargets() ranks nodes by number of connections, then quality, then latency, then nodeId", () => {
    expect(order(node("a", { connections: 2 }), node("b", { connections: 1, quality: 10 }))).toEqual([
      "b",
      "a",
    ]);
    expect(order(node("a", { quality: 50 }), node("b", { quality: 90, latencyMs: 50 }))).toEqual(["b", "a"]);
    expect(order(node("a", { latencyMs: 9 }), node("b", { latencyMs: 3 }))).toEqual(["b", "a"]);
    expect(order(node("b"), node("a"))).toEqual(["a", "b"]);
  });

  test("rankTargets() treats an unknown latency like the highest latency that is known", () => {
    expect(order(node("z", { latencyMs: null }), node("b", { latencyMs: 20 }), node("c"))).toEqual([
      "c",
      "b",
      "z",
    ]);
  });

  test("rankTargets() omits nodes that are suspect, down or draining", () => {
    const out = [
      node("a", { status: "suspect" }),
      node("b", { status: "down" }),
      node("c", { draining: true }),
    ];
    expect(order(...out)).toEqual([]);
    expect(order(...out, node("d", { connections: 1_000 }))).toEqual(["d"]);
  });

  test("rankTargets() ranks nodes by the weights that the application sets", () => {
    const candidates = [node("near", { connections: 10 }), node("far", { latencyMs: 100 })];
    expect(rankTargets(candidates)[0]?.nodeId).toBe("far");
    expect(rankTargets(candidates, { connections: 1, latency: 100 })[0]?.nodeId).toBe("near");
  });
});
