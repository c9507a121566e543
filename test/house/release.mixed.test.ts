/** Tests which files `npm run verify -- release` runs, and how it goes on where it stopped. */
import { expect, test } from "bun:test";
import { join } from "node:path";
import { planOf } from "../../scripts/release.mjs";
import { resume } from "../../scripts/release_progress.mjs";
import { scenarios } from "../../scripts/scenarios.mjs";
import { errorOf } from "../support/code_of.ts";
import { emptyFolder, type Folder } from "../support/getting.ts";

type Outcome = "passed" | "failed" | "skipped";
type Recorder = (file: string, outcome: Outcome, ms: number) => void;

interface Call {
  readonly commit?: string;
  readonly fresh?: boolean;
  /** Other files pass. */
  readonly outcomes?: Readonly<Record<string, Outcome>>;
  readonly stopsAt?: string;
}

interface Called {
  readonly ran: readonly string[];
  readonly isFinished: boolean;
  readonly summary: readonly string[];
}

const PLAN = {
  first: { files: ["a", "shared"] },
  second: { files: ["shared", "b"] },
  third: { files: ["c"], missing: "SOME_VARIABLE" },
};
const ALL = ["a", "shared", "b"];

async function call(
  folder: Folder,
  { commit = "one", fresh, outcomes, stopsAt }: Call = {},
): Promise<Called> {
  const ran: string[] = [];
  const run = (files: readonly string[], record: Recorder): void => {
    for (const file of files) {
      if (file === stopsAt) throw new Error("interrupted");
      ran.push(file);
      record(file, outcomes?.[file] ?? "passed", 1_000);
    }
  };
  return { ran, ...await resume(PLAN, { path: join(folder.path, "state.json"), commit, fresh, run }) };
}

test("a file that fails runs once, and fails each scenario that lists it", async () => {
  await using folder = emptyFolder();
  expect(await call(folder, { outcomes: { shared: "failed" } })).toEqual({
    ran: ALL,
    isFinished: false,
    summary: [
      "failed  first: 1 of 2 files, 1 s, on one; failed: shared",
      "failed  second: 1 of 2 files, 1 s, on one; failed: shared",
      "skipped third: needs SOME_VARIABLE",
      "release: 0 scenarios passed, 2 failed, 1 skipped",
    ],
  });
});

test("the next call runs what has failed or was not reached, and names the commits", async () => {
  await using folder = emptyFolder();
  expect((await errorOf(call(folder, { outcomes: { shared: "failed" }, stopsAt: "b" }))).message).toMatch(
    "interrupted",
  );
  expect(await call(folder, { commit: "two" })).toEqual({
    ran: ["shared", "b"],
    isFinished: true,
    summary: [
      "passed  first: 2 of 2 files, 2 s, on one, two",
      "passed  second: 2 of 2 files, 2 s, on two",
      "skipped third: needs SOME_VARIABLE",
      "release: 2 scenarios passed, 0 failed, 1 skipped",
    ],
  });
});

test("a call starts afresh when it is told to, and once all has passed", async () => {
  await using folder = emptyFolder();
  await call(folder, { outcomes: { b: "failed" } });
  expect(await call(folder, { fresh: true })).toMatchObject({ ran: ALL, isFinished: true });
  expect((await call(folder)).ran).toEqual(ALL);
});

test("a scenario has not passed if all tests of one of its files were skipped", async () => {
  await using folder = emptyFolder();
  const { summary } = await call(folder, { outcomes: { b: "skipped" } });
  expect(summary[1]).toBe("skipped second: 1 of 2 files, 1 s, on one; skipped: b");
});

test("a damaged state is refused with the option that replaces it", async () => {
  await using folder = emptyFolder();
  folder.write("state.json", "{");
  expect((await errorOf(call(folder))).message).toMatch("--fresh");
  expect((await call(folder, { fresh: true })).ran).toEqual(ALL);
});

test("each scenario has files to run, and short lengths only for its own files", () => {
  const plan = planOf(scenarios, {});
  for (const [name, { short = {} }] of Object.entries(scenarios)) {
    const { files } = plan[name], strangers = Object.keys(short).filter((file) => !files.includes(file));
    expect({ name, hasFiles: files.length > 0, strangers }).toEqual({ name, hasFiles: true, strangers: [] });
  }
});

test("the plan leaves out what npm test runs in the same way, and scenarios that lack their variable", () => {
  const plan = planOf(scenarios, {});
  expect(plan.leaving.files).not.toContain("test/processes/leaving/rolling.mixed.test.ts");
  expect(plan.leaving.files).toContain("test/processes/leaving/killed.mixed.test.ts");
  expect(plan["socket.io"].missing).toBe("SOCKET_IO_TESTS");
  expect(planOf(scenarios, { SOCKET_IO_TESTS: "folder" })["socket.io"].missing).toBeUndefined();
});
