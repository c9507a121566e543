/**
 * Supports the deprecated `witness: true`. Only the witness has that option, so the other nodes learn from its
 * greeting that it is their witness. Their `bootstrapExpect` counts it, and their list of nodes contains it.
 */
import type { Expectation } from "../peers/identity.ts";

/** Returns `expected` without the witness `nodeId`. */
export function withoutWitness(expected: Expectation, nodeId: string): Expectation {
  if (expected.kind === "list") {
    return {
      ...expected,
      nodeIds: expected.nodeIds.filter((id) => id !== nodeId),
    };
  }
  return { kind: "count", count: Math.max(1, expected.count - 1) };
}
