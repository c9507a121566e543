/** Checks `choose()` against the table in src/store/move/README.md. */
import { describe, expect, test } from "bun:test";
import type { LogLocation } from "../../src/store/embedded/locations.ts";
import { choose, type Facts, type Question } from "../../src/store/move/rules.ts";
import { textOf } from "../support/source.ts";

/** A member that has joined a new cluster, and is alone in it. */
const NEW_NODE: Facts = {
  peers: [],
  hasJoined: true,
  hasCopy: true,
  hasLogs: false,
  hasNote: false,
  keepsNotes: true,
  isMoving: false,
  isRollout: true,
  awaitsLeader: false,
  wasCutOff: false,
};
const WITHOUT_OPTION = { location: "embedded", hasRedis: false, isMember: true } as const;
const STILL_EMBEDDED = { location: "embedded", hasRedis: true, isMember: true } as const;
const ON_REDIS = { location: "redis", hasRedis: true, isMember: true } as const;
const UNSURE = { location: "unsure", hasRedis: true, isMember: true } as const;

/** The facts that differ from `NEW_NODE`, the answers in the order of the questions, and the result. */
type Case = readonly [Partial<Facts>, Partial<Record<Question, boolean>>, LogLocation];

/** By the first cell of the table's row. The first case of a row also has the facts of later rows, which must not count. */
const ROWS: Readonly<Record<string, readonly Case[]>> = {
  "a move that has begun in its copy": [
    [{ isMoving: true, peers: [ON_REDIS] }, {}, "embedded"],
    [{ isMoving: true, hasJoined: false }, {}, "embedded"],
  ],
  "the file `logs-in-redis` in its folder (`redis_note.ts`)": [
    [{ hasNote: true, peers: [STILL_EMBEDDED] }, { redisHasLogs: true }, "redis"],
    [{ hasNote: true, peers: [STILL_EMBEDDED] }, { redisHasLogs: false }, "embedded"],
    [{ hasNote: true, hasLogs: true }, { redisHasLogs: true }, "redis"],
    [{ hasNote: true, hasLogs: true }, { redisHasLogs: false, redisHasMarker: false }, "embedded"],
    [{ hasNote: true, awaitsLeader: true }, {}, "redis"],
  ],
  "a member with the option that uses the embedded logs": [
    [{ peers: [STILL_EMBEDDED, WITHOUT_OPTION, ON_REDIS], hasLogs: true }, {}, "embedded"],
    [{ peers: [{ ...STILL_EMBEDDED, isMember: false }] }, {}, "redis"],
  ],
  "a member without the option, and no peer on Redis": [
    [{ peers: [WITHOUT_OPTION], hasLogs: true }, { clusterHasEmbeddedLogs: true }, "embedded"],
    [{ peers: [WITHOUT_OPTION] }, { clusterHasEmbeddedLogs: false, redisIsNewer: false }, "embedded"],
    [{ peers: [WITHOUT_OPTION] }, { clusterHasEmbeddedLogs: false, redisIsNewer: true }, "redis"],
    [{ peers: [WITHOUT_OPTION], isRollout: false }, { redisIsNewer: true }, "redis"],
    [{ peers: [WITHOUT_OPTION, ON_REDIS] }, {}, "redis"],
  ],
  "logs in its own copy": [
    [{ hasLogs: true }, { redisHasMarker: false }, "embedded"],
    [{ hasLogs: true }, { redisHasMarker: true }, "redis"],
    [{ hasLogs: true, peers: [ON_REDIS] }, { redisHasConflicts: false }, "embedded"],
    [{ hasLogs: true, peers: [ON_REDIS] }, { redisHasConflicts: true }, "redis"],
  ],
  "logs of release 0.3, which changed stores without a trace": [
    [{ hasLogs: true, keepsNotes: false }, { redisIsNewer: false }, "embedded"],
    [{ hasLogs: true, keepsNotes: false }, { redisIsNewer: true }, "redis"],
    [{ hasLogs: true, keepsNotes: false, peers: [ON_REDIS] }, { redisHasLogs: true }, "redis"],
    [{ hasLogs: true, keepsNotes: false, peers: [ON_REDIS] }, { redisHasLogs: false }, "embedded"],
  ],
  "none of these": [
    [{}, {}, "redis"],
    [{ peers: [ON_REDIS, UNSURE], wasCutOff: true }, {}, "redis"],
    [{ wasCutOff: true }, { redisHadLogsLately: true }, "redis"],
  ],
};

const TOO_EARLY: readonly Case[] = [
  [{ hasJoined: false, hasNote: true }, {}, "unsure"],
  [{ hasJoined: false, hasCopy: false }, {}, "empty"],
  [{ awaitsLeader: true, peers: [ON_REDIS] }, {}, "unsure"],
  [{ peers: [UNSURE] }, {}, "empty"],
  [{ wasCutOff: true }, { redisHadLogsLately: false }, "empty"],
];

function check([given, answers, location]: Case): void {
  let facts: Facts = { ...NEW_NODE, ...given };
  for (const [needs, answer] of Object.entries(answers)) {
    expect([facts, choose(facts)]).toEqual([facts, { needs }]);
    facts = { ...facts, [needs]: answer };
  }
  expect([facts, choose(facts)]).toEqual([facts, location]);
}

describe("a node with a Redis in its options", () => {
  test("has cases for each row of the table in the README, in the same order", () => {
    const rows = textOf("src/store/move/README.md").split("\n").filter((line) => line.startsWith("|")).slice(
      2,
    );
    expect(rows.map((row) => row.split("|")[1]?.trim())).toEqual(Object.keys(ROWS));
  });

  test.each(Object.keys(ROWS))("chooses the store that the README names if it finds %s", (row) => {
    ROWS[row]?.forEach(check);
  });

  test("does not choose before it has joined, or while a leader or a peer may still bring logs", () => {
    TOO_EARLY.forEach(check);
  });
});
