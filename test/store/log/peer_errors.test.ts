import { expect, test } from "bun:test";
import { type FlotillaError, hasCondition, restoring } from "../../../src/lib/errors.ts";
import { peerError } from "../../../src/peers/rpc/log_calls.ts";
import { movedAway } from "../../../src/store/embedded/move.ts";

// Nodes of released versions send these texts, and recognize them in the errors of this version.
const MOVED =
  "cannot read a log: the logs have moved to Redis; give this node its URL in logs.store (--logs) or engine (--engine)";
const RESTORING = "cannot read a log: a backup is being restored; if the restore was interrupted, repeat it";

function conditionsOf(error: FlotillaError): string[] {
  return (["moved", "restoring"] as const).filter((condition) => hasCondition(error, condition));
}

test("the errors for moved logs and for a restore keep the texts that released versions recognize", () => {
  expect(movedAway("read a log")).toMatchObject({ code: "unavailable", message: MOVED, condition: "moved" });
  expect(restoring("read a log")).toMatchObject({
    code: "unavailable",
    message: RESTORING,
    condition: "restoring",
  });
});

test("a peer's error gets its condition from the end of its message", () => {
  expect(conditionsOf(peerError("unavailable", MOVED))).toEqual(["moved"]);
  expect(conditionsOf(peerError("unavailable", RESTORING))).toEqual(["restoring"]);
  expect(conditionsOf(peerError("no-leader", `an earlier write got no answer (${MOVED})`))).toEqual([]);
  expect(peerError("unavailable", MOVED)).toMatchObject({
    name: "FlotillaError",
    code: "unavailable",
    message: MOVED,
  });
});
