/** What the guide's programs do about rights. sequences.mixed.test.ts has their deliveries. */
import { expect, test } from "bun:test";
import { failureOf, LogNodes } from "../../support/log_nodes.ts";
import { recipe } from "./recipes.ts";

test("the recipe for tRPC refuses a stranger, and ends for good when its user is closed", async () => {
  await using all = await LogNodes.start(1, { channels: { "room:*": { history: { entries: 5 } } } });
  const [cluster] = all.clusters, router = (await recipe("routerOf"))(cluster, (userId) => userId === "ann");
  const follow = async (userId) =>
    (await router.createCaller({ userId }).messages({ room: "1" }))[Symbol.asyncIterator]();
  expect((await failureOf((await follow("eve")).next())).code).toBe("FORBIDDEN");
  const ann = await follow("ann");
  await ann.next();
  const ending = failureOf(ann.next());
  await cluster.user("ann").close();
  expect((await ending).code).toBe("UNAUTHORIZED");
});
