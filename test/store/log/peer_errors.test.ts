import { expect, test } from "bun:test";
import { restoring } from "../../../src/lib/errors.ts";
import { errorOf } from "../../../src/peers/rpc/errors.ts";
import { movedAway } from "../../../src/store/embedded/move.ts";

// Nodes of released versions send these texts, and recognize them in the errors of this version.
const MOVED =
  "cannot read a log: the logs have moved to Redis; give this node its URL in logs.store (--logs) or engine (--engine)";
const RESTORING = "cannot read a log: a backup is being restored; if the restore was interrupted, repeat it";

test("the errors for moved logs and for a restore keep the texts that released versions recognize", () => {
  expect(movedAway("read a log")).toMatchObject({ code: "unavailable", message: MOVED, reason: "moved" });
  expect(restoring("read a log")).toMatchObject({
    code: "unavailable",
    message: RESTORING,
    reason: "restoring",
  });
});

test("the error of a node that sends no reason gets one from the end of its message", () => {
  const reasonIn = (code, message) => errorOf({ code, message }).reason;
  expect([reasonIn("unavailable", MOVED), reasonIn("unavailable", RESTORING)]).toEqual([
    "moved",
    "restoring",
  ]);
  expect(reasonIn("no-leader", `an earlier write got no answer (${MOVED})`)).toBe(undefined);
});
