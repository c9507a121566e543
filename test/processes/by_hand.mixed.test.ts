import { describe, expect, test } from "bun:test";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { stripVTControlCharacters } from "node:util";
import { runChild } from "../support/child.ts";
import { startRedis, withoutBrokers } from "../support/redis.ts";
import { commandFor, ROOT, RUNTIMES } from "../support/runtimes.ts";
import { readmeSnippet } from "../support/snippets.ts";

describe("a cluster without createCluster (examples/by_hand.ts)", () => {
  test.each([...RUNTIMES])(
    "examples/by_hand.ts delivers messages and elects a leader on %s",
    async (runtime) => {
      const { code, output } = await runChild(...commandFor(runtime, `${ROOT}/examples/by_hand.ts`), {
        timeoutMs: 30_000,
      });
      expect(output).toContain("alice heard: hello from a");
      expect(output).toMatch(/to backend from b:.*\{\s*["']backend["'](:| =>) ["']delivered["'],?\s*\}/s);
      expect(output).toContain("alice is on: b");
      expect(output).toContain("the leader is a and the topic: flotillas");
      expect(code).toBe(0);
    },
  );
});

describe.skipIf(withoutBrokers)("the wiring by hand of examples/recipes, with engine", () => {
  test.each([...RUNTIMES])("reaches a registered socket and elects one leader on %s", async (runtime) => {
    await using redis = await startRedis();
    const program = readmeSnippet("js", 0, "examples/recipes/by_hand.md")
      .replace("...settings,", `nodeId: settings.nodeId, engine: "${redis.url}",`)
      .replace('"flotilla"', '"../mod.ts"')
      .replace('"flotilla/parts"', '"../src/parts.ts"')
      .replace('"flotilla/transports"', '"../transports/mod.ts"');
    const file = `${ROOT}/.cache/by-hand-${crypto.randomUUID()}.mjs`;
    mkdirSync(`${ROOT}/.cache`, { recursive: true });
    writeFileSync(file, program);
    const ran = await runChild(...commandFor(runtime, file), { timeoutMs: 30_000 }).finally(() =>
      rmSync(file)
    );
    expect([ran.code, stripVTControlCharacters(ran.output)]).toEqual([0, "alice got: hello\nleaders: 1\n"]);
  });
});
