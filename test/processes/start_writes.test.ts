import { expect, test } from "bun:test";
import { Demo, type DemoNode } from "../../examples/start_nodes.ts";
import { Writes } from "../../examples/start_writes.ts";

test("npm start does not count a write that began before the leader was killed as a sign of recovery", async () => {
  const writes = new Writes(new Demo([]));
  const node = { put: () => Promise.resolve(true) } as Pick<DemoNode, "put"> as DemoNode;
  const inFlight = writes.write(node);
  const hasRecovered = writes.watchLater();
  await inFlight;
  expect(await hasRecovered()).toBe(false);
  await writes.write(node);
  expect(await hasRecovered()).toBe(true);
});
