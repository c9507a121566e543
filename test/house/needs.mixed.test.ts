/** Runs `npm test` as a user who is not root, and has no Redis. */
import { expect, test } from "bun:test";
import { symlinkSync } from "node:fs";
import { join } from "node:path";
import { groupedByNeeds } from "../../scripts/needs.mjs";
import { type Ended, runChild } from "../support/child.ts";
import { emptyFolder } from "../support/getting.ts";
import { programOf, ROOT } from "../support/runtimes.ts";

const TIMEOUT_MS = 120_000;
const WITH_REDIS = "test/store/redis/warnings.test.ts", PLAIN = "test/lib/heap.test.ts";

async function testWithoutRedis(ci: string | undefined): Promise<Ended> {
  await using path = emptyFolder();
  for (const name of ["sh", "nice"]) symlinkSync(`/usr/bin/${name}`, join(path.path, name));
  const notRoot = "--import=data:text/javascript,process.getuid=()=>1000";
  const args = [notRoot, "scripts/test.mjs", "--runtime=bun", "--only", WITH_REDIS, "--only", PLAIN];
  return await runChild(programOf("node"), args, {
    cwd: ROOT,
    env: { PATH: path.path, CI: ci, REDIS_URL: undefined, REDIS_SERVER: undefined },
    timeoutMs: TIMEOUT_MS,
  });
}

test("npm test runs what it can, and ends by naming what it has skipped and how to get it", async () => {
  const { code, output } = await testWithoutRedis(undefined);
  expect(output.trim().split("\n").slice(-4)).toEqual([
    `redis-server is missing (or set REDIS_SERVER to the path of one), so tests were skipped in ${WITH_REDIS}`,
    expect.stringMatching(/apt-get install .* redis-server$/),
    expect.stringMatching(/^[1-9]\d* skipped$/),
    expect.stringMatching(/^[1-9]\d* passed, 0 failed$/),
  ]);
  expect(code).toBe(0);
}, TIMEOUT_MS);

test("with CI set, npm test fails for a missing program", async () => {
  expect(await testWithoutRedis("true")).toMatchObject({
    code: 1,
    output: expect.stringContaining("the tests need redis-server"),
  });
}, TIMEOUT_MS);

test("a missing RabbitMQ does not skip the tests that need only Redis", () => {
  const lacking = [{ supports: ["support/rabbitmq.ts"], kind: "brokers" }];
  expect(groupedByNeeds([WITH_REDIS, PLAIN], [], lacking)).toEqual([{
    files: [WITH_REDIS, PLAIN],
    without: [],
  }]);
});
