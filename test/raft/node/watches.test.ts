import { describe, expect, test } from "bun:test";
import { utf8 } from "../../../src/lib/bytes.ts";
import type { StateChange } from "../../../src/raft/contract.ts";
import { Watches } from "../../../src/raft/map/watches.ts";
import { Replica } from "../state/replica.ts";

const SECOND: StateChange = { revision: 2, key: "k", value: utf8("second") };

/** Returns a new replica in which the key `k` is set to `value`. */
function written(value: string): Replica {
  const replica = new Replica();
  replica.set("k", value);
  return replica;
}

describe("a watch whose map is replaced at the same revision", () => {
  test("a watch continues if a snapshot replaces the map by one with the same revision and content", async () => {
    const watches = new Watches(() => {});
    watches.restored(written("first").state);
    const next = watches.watch({}, 1).next();
    watches.restored(written("first").state);
    watches.changed(SECOND);
    watches.wake();
    expect((await next).value).toEqual(SECOND);
  });

  test("a watch ends with `compacted` if a snapshot changes the map's content but not its revision", async () => {
    const watches = new Watches(() => {});
    watches.restored(written("first").state);
    const idle = watches.watch({}, 1), waiting = watches.watch({}, 1).next();
    watches.restored(written("other").state);
    watches.changed(SECOND);
    watches.wake();
    for (const next of [waiting, idle.next()]) {
      expect(await next.then(() => "a change", (error) => error.code)).toBe("compacted");
    }
  });
});
