import { describe, expect, test } from "bun:test";
import { createCluster } from "../../../mod.ts";
import { silentLogger } from "../../../src/lib/logger.ts";
import { someRedis, withoutBrokers } from "../../support/redis.ts";
import { serveNode } from "../../support/served_node.ts";

describe.skipIf(withoutBrokers)("nodes with logs in Redis", () => {
  test("a node without Raft follows what a guest writes, and asks it to stop", async () => {
    await using redis = await someRedis();
    const common = {
      clusterName: crypto.randomUUID(),
      dev: true,
      logger: silentLogger,
      logs: { store: redis.url },
    };
    await using node = await serveNode({ ...common, nodeId: "a", raft: false });
    const guest = createCluster({ ...common, nodeId: "guest", guest: true, nodes: [node.url] });
    try {
      await guest.start();
      const written = guest.log("answer"), writer = written.writable().getWriter();
      written.stopped.addEventListener("abort", () => void writer.write("last").then(() => writer.close()));
      await writer.write("first");
      const texts: unknown[] = [];
      for await (const { data } of node.cluster.log("answer").read()) {
        texts.push(data);
        await node.cluster.log("answer").stop();
      }
      expect(texts).toEqual(["first", "last"]);
      expect(await node.cluster.logs()).toEqual(["answer"]);
    } finally {
      await guest.shutdown();
    }
  });

  test("createCluster() refuses a wrong URL without showing its password", () => {
    const create = () => createCluster({ nodeId: "a", logs: { store: "redis://:secret@127.0.0.1/path" } });
    expect(create).toThrow(/logs\.store/);
    expect(create).not.toThrow(/secret/);
  });
});
