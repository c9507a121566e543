/** Starts real nodes whose node lists differ. There must never be two clusters that both accept writes. */
import { describe, expect, test } from "bun:test";
import { freePort } from "../../support/free_port.ts";
import { RUNTIMES } from "../../support/runtimes.ts";
import { share } from "../../support/scale.ts";
import { StateNode, untilNodes } from "./state_fleet.ts";

const PATIENCE_MS = 90_000;
const START_MS = 30_000;

/** Each node's configured node list, keyed by nodeId. */
type Lists = Readonly<Record<string, readonly string[]>>;

async function started(lists: Lists): Promise<StateNode[]> {
  const ports = new Map<string, number>();
  for (const name of new Set(Object.entries(lists).flat(2))) ports.set(name, await freePort());
  const urlOf = (name: string): string => `ws://127.0.0.1:${ports.get(name)}`;
  const nodes = Object.entries(lists).map(([nodeId, others], index) =>
    new StateNode({
      nodeId,
      runtime: RUNTIMES[index % RUNTIMES.length] ?? "node",
      port: ports.get(nodeId) as number,
      dataDir: undefined,
      flags: others.length === 0 ? [] : ["--nodes", others.map(urlOf).join(",")],
    })
  );
  await Promise.all(nodes.map((node) => node.start()));
  return nodes;
}

async function withNodes(lists: Lists, act: (nodes: StateNode[]) => Promise<void>): Promise<void> {
  const nodes = await started(lists);
  try {
    await act(nodes);
  } finally {
    await Promise.all(nodes.map((node) => node.kill()));
  }
}

async function write(node: StateNode): Promise<{ status: number; message: string }> {
  const response = await fetch(`${node.url}/api/state/k`, {
    method: "PUT",
    body: node.nodeId,
    signal: AbortSignal.timeout(START_MS),
  });
  const body = await response.json() as { error?: { message: string } };
  return { status: response.status, message: body.error?.message ?? "" };
}

describe("node lists of real nodes", () => {
  const refused: readonly [string, Lists][] = [
    ["one node lists more nodes than the other", { a: ["b"], b: ["a", "c"] }],
    ["one node lists a node that no other lists", { a: ["b"], b: ["a"].concat("x"), c: ["a", "b"] }],
  ];
  test.each([...share(refused, 0, 2)])(
    "nodes with different lists refuse writes and name the lists: %s",
    async (_name, lists) => {
      await withNodes(lists, async (nodes) => {
        await untilNodes(nodes, "all nodes report that the lists differ", async () => {
          const views = await Promise.all(nodes.map((node) => node.view()));
          return views.every((view) => view?.raft.reason?.includes("node lists differ: ") === true);
        }, START_MS);
        for (const node of nodes) {
          const { status, message } = await write(node);
          expect(status).toBe(503);
          expect(message).toContain("node lists differ: ");
        }
      });
    },
    PATIENCE_MS,
  );

  const joined: readonly [string, Lists][] = [
    ["the first lists none, and the others list it", { a: [], b: ["a"], c: ["a", "b"] }],
    ["each lists the one before it", { a: [], b: ["a"], c: ["b"] }],
    ["two list each other, and a third lists one of them", { a: ["b"], b: ["a"], c: ["b"] }],
  ];
  test.each([...share(joined, 1, 3)])(
    "nodes with overlapping lists become one cluster: %s",
    async (_name, lists) => {
      await withNodes(lists, async (nodes) => {
        await untilNodes(nodes, "all nodes report the same leader", async () => {
          const views = await Promise.all(nodes.map((node) => node.view()));
          const leaders = new Set(views.map((view) => view?.leaderId ?? null));
          return leaders.size === 1 && !leaders.has(null) &&
            views.filter((view) => view?.role === "leader").length === 1;
        }, START_MS);
        for (const node of nodes) expect((await write(node)).status).toBe(200);
      });
    },
    PATIENCE_MS,
  );
});
