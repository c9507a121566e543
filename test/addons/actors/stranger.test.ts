import { expect, test } from "bun:test";
import { Actor } from "../../../src/addons/actors/mod.ts";
import { failureOf } from "../../support/log_nodes.ts";
import { startRedis, withoutBrokers } from "../../support/redis.ts";
import { Site } from "./site.ts";

test.skipIf(withoutBrokers)(
  "a request on a node that is refused its store gets the cause at once",
  async () => {
    await using redis = await startRedis();
    const cluster = { engine: redis.url, secret: "a".repeat(20) };
    await using site = await Site.start(1, { box: class extends Actor {} }, { cluster });
    const stranger = await site.add({ secret: "b".repeat(20) });
    const error = await failureOf(stranger.all.get("box", "1").request("", { timeoutMs: 5_000 }));
    expect([error.code, error.message]).toEqual(["unavailable", expect.stringContaining("another secret")]);
  },
);
