/** Tests `Presence` on a bare table, where a test can order the changes that race in a cluster. */
import { expect, test } from "bun:test";
import { silentLogger } from "../../mod.ts";
import { Presence } from "../../src/channel/presence.ts";
import { encodeMember } from "../../src/channel/stored_member.ts";
import { Claims } from "../../src/replica/claims.ts";
import type { Owner } from "../../src/replica/table.ts";
import { SimClock } from "../support/sim_clock.ts";

test.each([
  ["does not wait for a member that the new session has repeated", "bob", []],
  ["still waits for a user whose connectionId now belongs to another user", "eve", ["bob"]],
])("if a peer's new session overtakes the sweep of its old one, a node %s", (_, userId, awaited) => {
  const clock = new SimClock();
  const claims = new Claims({ nodeId: "a", clock, logger: silentLogger, seed: 1, clockSkewMaxMs: 1_000 });
  const presence = new Presence(claims, clock, () => false, () => 5_000);
  let handle = 0;
  const put = (owner: Owner, value: string): void => {
    const change = claims.table.put(owner, "room\0phone", ++handle, handle, value);
    if (change !== undefined) claims.changed(change);
  };
  const [oldSession, newSession] = [claims.table.open("b"), claims.table.open("b")];
  put(oldSession, encodeMember({ userId: "bob", joinedAt: 0, info: "null" }));
  claims.table.drop(oldSession);
  put(newSession, encodeMember({ userId, joinedAt: 0, info: '"changed meanwhile"' }));

  put(newSession, "left");
  expect(presence.members("room").map((member) => member.userId)).toEqual(awaited);
});
