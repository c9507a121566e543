/**
 * Chromium drives `examples/react_chat` behind nginx, in two browsers with two tabs each. A seed fixes which steps are
 * tried in which tab, but not their timing. TOGETHER_STORE lists the stores of the runs.
 */
import { describe, expect, test } from "bun:test";
import process from "node:process";
import { openBrowser, withoutBrowser } from "../../../support/browser.ts";
import { firstSeed, report } from "../../../support/measure.ts";
import { startNginx } from "../../../support/nginx.ts";
import { startRedis } from "../../../support/redis.ts";
import { Run } from "./run.ts";
import { startSite } from "./site.ts";
import { Visitor } from "./visitor.ts";

const STEPS = Number(process.env.TOGETHER_STEPS ?? 200);
const RUN_MS_MAX = 900_000;
/**
 * There is also `memory`. Such nodes lose their majority if one is killed before a restarted one has its vote. Pages
 * then rightly warn of missing messages, which this test takes as a failure.
 */
const STORES = process.env.TOGETHER_STORE?.split(",") ?? ["disk", "disk", "engine"];

describe.skipIf(withoutBrowser)("the parts of an application together", () => {
  for (const [at, store] of STORES.entries()) {
    test(
      `each tab shows what its user should see through ${STEPS} random steps (run ${at + 1}, ${store})`,
      async () => {
        const seed = firstSeed(1) + at, startedAt = performance.now();
        await using redis = store === "engine" ? await startRedis() : undefined;
        await using site = await startSite(startNginx, { engine: redis?.url, hasDisk: store === "disk" });
        await using browser = await openBrowser();
        const visitors = [
          await Visitor.open("a", browser, site.url),
          await Visitor.open("b", browser, site.url),
        ];
        const run = new Run(seed, site, visitors);
        await run.take(STEPS).catch(async (error) => {
          await run.restarting.catch(() => {});
          const repeat = `FLOTILLA_SEED=${seed} TOGETHER_STORE=${store}`;
          console.error([site.output(), ...run.log, error.message, repeat].join("\n"));
          throw new Error(`${repeat}: ${error.message}`, { cause: error });
        });
        const requests = site.accessLog().split("\n");
        expect(requests.filter((line) => line.includes('"GET /ws')).length).toBeGreaterThan(visitors.length);
        expect(requests.filter((line) => /token=|eyJ/.test(line))).toEqual([]);
        report("together", {
          seed,
          store,
          seconds: Math.round((performance.now() - startedAt) / 1_000),
          ...run.taken,
        });
      },
      RUN_MS_MAX,
    );
  }
});
