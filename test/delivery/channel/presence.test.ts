/** Tests `Presence` without a cluster, so that a test controls the order of changes that would otherwise race. */
import { expect, test } from "bun:test";
import { silentLogger } from "../../../mod.ts";
import { Presence } from "../../../src/delivery/channel/presence/presence.ts";
import { encodeMember } from "../../../src/delivery/channel/stored_member.ts";
import { Claims } from "../../../src/peers/replica/claims.ts";
import type { Owner } from "../../../src/peers/replica/table.ts";
import { SimClock } from "../../support/sim_clock.ts";

test.each([
  ["starts no grace period for the same user", "bob", []],
  ["starts a grace period for the previous user if the user has changed", "eve", ["bob"]],
])(
  "if a peer's new session claims a connectionId before the old claim is swept, a node %s",
  (_, userId, awaited) => {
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
  },
);
