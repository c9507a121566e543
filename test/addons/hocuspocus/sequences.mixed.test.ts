/** The test of sequences for documents, with one short sequence for each store. */
import { describe, expect, test } from "bun:test";
import { firstSeed } from "../../support/measure.ts";
import { withoutBrokers } from "../../support/redis.ts";
import { runSequence } from "./sequences.ts";

const TITLE = "pages, a new page and the database agree, and have each edit that was shown as saved";

async function expectAgreement(store, steps) {
  const { saved, pastes, trimmed } = await runSequence(store, firstSeed(1), steps);
  expect(Math.min(saved, pastes, trimmed)).toBeGreaterThan(0);
}

describe("with the embedded store", () => {
  test(
    TITLE,
    () => expectAgreement("embedded", ["openAtOnce", "savedAndKilled", "freeze", "erase", "deploy"]),
    170_000,
  );
});

describe.skipIf(withoutBrokers)("with engine", () => {
  test(
    TITLE,
    () =>
      expectAgreement("engine", [
        "databaseFault",
        "killedWithoutStore",
        "directEdits",
        "erase",
        "savedAndKilled",
      ]),
    170_000,
  );
});
