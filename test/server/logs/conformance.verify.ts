/** Runs the conformance tests of Durable Streams against a node on each runtime, with each store. */
import { describe, expect, test } from "bun:test";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { runChild, startChild } from "../../support/child.ts";
import { report } from "../../support/measure.ts";
import { someRedis, withoutBrokers } from "../../support/redis.ts";
import { commandFor, programOf, ROOT, type Runtime, RUNTIMES } from "../../support/runtimes.ts";

const FOLDER = `${ROOT}/test/server/logs`;
/** The tests that are neither about forks nor optional. */
const TESTS = 250;
const RUN_MS_MAX = 240_000;

interface Result {
  readonly fullName: string;
  readonly status: string;
  readonly failureMessages: readonly string[];
}

async function startNode(runtime: Runtime, ...args: string[]) {
  const child = startChild(...commandFor(runtime, `${FOLDER}/node_program.ts`, args));
  const [, url] = await child.waitFor(/serves (\S+)\n/);
  return { url: url as string, [Symbol.asyncDispose]: () => child[Symbol.asyncDispose]() };
}

async function conformance(runtime: Runtime, store: string): Promise<{ passed: number; failed: string[] }> {
  await using node = await startNode(runtime, store);
  const folder = mkdtempSync(join(tmpdir(), "conformance-")), file = join(folder, "results.json");
  try {
    const args = ["run", "--testNamePattern=^(?!Fork - )", "--reporter=json", `--outputFile=${file}`];
    const options = { cwd: FOLDER, env: { LOGS_URL: node.url }, timeoutMs: RUN_MS_MAX };
    await runChild(programOf("node"), [`${ROOT}/node_modules/vitest/vitest.mjs`, ...args], options);
    const results: Result[] = JSON.parse(readFileSync(file, "utf8")).testResults[0].assertionResults;
    const failed = results.filter(({ status }) => status === "failed")
      .map(({ fullName, failureMessages }) => `${fullName}: ${failureMessages[0]?.slice(0, 300)}`);
    return { passed: results.filter(({ status }) => status === "passed").length, failed };
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

/** The runtimes run side by side, because the tests mostly wait. */
async function conformsOnAllRuntimes(title: string, store: string): Promise<void> {
  const all = await Promise.all(
    RUNTIMES.map(async (runtime) => ({ runtime, ...await conformance(runtime, store) })),
  );
  for (const { runtime, passed, failed } of all) {
    report(`${title} on ${runtime}`, { passed, failed: failed.length });
  }
  expect(all).toEqual(RUNTIMES.map((runtime) => ({ runtime, passed: TESTS, failed: [] })));
}

describe("Durable Streams", () => {
  test("the embedded store passes the conformance tests on all runtimes", async () => {
    await conformsOnAllRuntimes("embedded", "embedded");
  }, 2 * RUN_MS_MAX);

  test.skipIf(withoutBrokers)("the Redis store passes the conformance tests on all runtimes", async () => {
    await using redis = await someRedis();
    await conformsOnAllRuntimes("Redis", redis.url);
  }, 2 * RUN_MS_MAX);

  test("live reads outlast the idle timeout of the application's Bun.serve", async () => {
    await using node = await startNode("bun", "embedded", "own");
    const events = await fetch(`${node.url}/ready?offset=now&live=sse`);
    expect((await fetch(`${node.url}/ready?offset=now&live=long-poll`)).status).toBe(204);
    const headers = { "content-type": "text/plain", "stream-closed": "true" };
    await fetch(`${node.url}/ready`, { method: "POST", headers, body: "late" });
    expect(await events.text()).toContain("data:late");
  }, RUN_MS_MAX);
});
