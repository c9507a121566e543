import { expect, test } from "bun:test";
import { startChild } from "../support/child.ts";
import { commandFor, ROOT } from "../support/runtimes.ts";

test("a node frees the long replies that it cannot send to a client that never reads", async () => {
  const [command, args] = commandFor("node", `${ROOT}/test/cluster/reply_memory.ts`, []);
  await using child = startChild(command, ["--expose-gc", ...args]);
  const [, kept] = await child.waitFor(/(\d+) replies/);
  // The outbox accepts about a third of the replies as a burst.
  expect(Number(kept)).toBeLessThan(50);
}, 30_000);
