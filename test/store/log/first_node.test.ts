/** All nodes list only the first one, and none has a disk. */
import { expect, test } from "bun:test";
import { setTimeout as sleep } from "node:timers/promises";
import { silentLogger } from "../../../mod.ts";
import { freePort } from "../../support/free_port.ts";
import { serveNode } from "../../support/served_node.ts";
import { until } from "../../support/until.ts";
import { collect } from "./logs_suite.ts";

test("a restarted first node joins the running cluster, instead of writing to one of its own", async () => {
  const port = await freePort();
  const options = {
    nodes: [`ws://127.0.0.1:${port}`],
    dev: true,
    logger: silentLogger,
    electionTimeoutMs: 300,
  };
  const start = (nodeId) =>
    serveNode({ ...options, nodeId, heartbeatMs: 50 }, nodeId === "a" ? { port } : {});
  await using first = await start("a");
  await first.cluster.log("x").append("before");
  await using second = await start("b");
  await until("the second node to be ready", () => second.cluster.ready);
  await second.cluster.log("x").append("together");
  await first.cluster.shutdown();
  await first.listener.close();
  // Long enough for an ordinary backoff to have grown.
  await sleep(1_000);
  await using again = await start("a");
  await again.cluster.log("x").append("after");
  for (const { cluster } of [again, second]) {
    expect(await collect(cluster.log("x").read({ live: false }))).toEqual(["before", "together", "after"]);
  }
}, 20_000);
