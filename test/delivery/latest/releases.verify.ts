/** Latest values beside a node and an SDK of the last release. */
import { afterAll, expect, test } from "bun:test";
import { removeFolders } from "../../raft/storage/folders.ts";
import { firstSeed } from "../../support/measure.ts";
import { startRedis } from "../../support/redis.ts";
import { importRelease, LAST_RELEASE } from "../../support/release.ts";
import { runSequence } from "./sequence.ts";

afterAll(removeFolders);

test.each(["embedded", "Redis"])("all clients end with the newest value (%s)", async (store) => {
  await using redis = await startRedis();
  const { createCluster, serve, connect } = await importRelease(LAST_RELEASE);
  // The protocols of one release do not fit the nodes of another.
  const release = {
    createCluster,
    connect,
    serve: (cluster, { protocols: _, ...options }) => serve(cluster, options),
  };
  const { published } = await runSequence(firstSeed(1), {
    engine: store === "Redis" ? redis.url : undefined,
    release,
  });
  expect(published).toBeGreaterThan(100);
}, 180_000);
