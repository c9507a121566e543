import { describe } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createCluster } from "../../../src/create.ts";
import { systemClock } from "../../../src/lib/clock.ts";
import { silentLogger } from "../../../src/lib/logger.ts";
import { systemRandom } from "../../../src/lib/random.ts";
import { MemoryHub } from "../../../transports/memory.ts";
import { storeSuite } from "./store_suite.ts";

async function open(bytesMax, optionsOfA, optionsOfB) {
  const hub = new MemoryHub({ clock: systemClock, random: systemRandom });
  const nodes = Object.entries({ a: optionsOfA, b: optionsOfB }).map(([nodeId, options]) =>
    createCluster({
      nodeId,
      transportType: hub.transport(nodeId, systemClock),
      dev: true,
      logger: silentLogger,
      electionTimeoutMs: 300,
      heartbeatMs: 50,
      logs: { bytesMax },
      ...options,
    })
  );
  for (const node of nodes) await node.start();
  const [a, b] = nodes.map(({ node: parts }) => parts.logs.store);
  await Promise.all(nodes.map((node) => node.logs()));
  return {
    a,
    b,
    close: async () => void await Promise.all(nodes.map((node) => node.shutdown({ force: true }))),
  };
}

describe("the embedded store", () => {
  storeSuite("in memory", (bytesMax) => open(bytesMax, { nodes: ["b"] }, { nodes: ["a"] }));

  storeSuite("in dataDir, used through a node without Raft", async (bytesMax) => {
    const dataDir = mkdtempSync(join(tmpdir(), "flotilla-logs-"));
    const pair = await open(bytesMax, { raft: false }, { dataDir });
    return { ...pair, close: () => pair.close().then(() => rmSync(dataDir, { recursive: true })) };
  });
});
