/** A backup that is much larger than the memory that it may take. BACKUP_MB sets its size. */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import process from "node:process";
import { type Child, startChild } from "../support/child.ts";
import { emptyFolder } from "../support/getting.ts";
import { report } from "../support/measure.ts";
import { CLEAN_ENV, portOf } from "../support/node_process.ts";
import { commandFor, ROOT, RUNTIMES } from "../support/runtimes.ts";

const MEGABYTES = Number(process.env.BACKUP_MB ?? 1_000);
const RESIDENT_MB_MAX = 500;
const PATIENCE_MS = 900_000;

function peakMbOf({ pid }: Child): number {
  try {
    return Math.round(
      Number(/VmHWM:\s*(\d+)/.exec(readFileSync(`/proc/${pid}/status`, "utf8"))?.[1] ?? 0) / 1_000,
    );
  } catch {
    return 0;
  }
}

test("a large backup passes the command and the routes of each runtime in bounded memory", async () => {
  await using folder = emptyFolder();
  const file = `${folder.path}/backup`, peaks: number[] = [];
  for (const [round, runtime] of [RUNTIMES[0], ...RUNTIMES].entries()) {
    const start = (...args: string[]) =>
      startChild(...commandFor(runtime, `${ROOT}/cli/main.ts`, args), { env: CLEAN_ENV });
    await using data = emptyFolder();
    await using node = start("serve", "--dev", "--port=0", "--history=*=10", `--data-dir=${data.path}`);
    const url = `http://127.0.0.1:${await portOf(node)}`;
    for (let count = 0; round === 0 && count < MEGABYTES; count++) {
      const response = await fetch(`${url}/api/channels/${count >> 3}`, {
        method: "POST",
        body: new Uint8Array(1e6).fill(count),
      });
      expect(await response.json()).toHaveProperty("offset");
    }
    for (const action of round === 0 ? ["backup"] : ["restore", "backup"]) {
      await using command = start(action, file, "--json", "--url", url);
      let commandMb = 0;
      const startedAt = Date.now(),
        timer = setInterval(() => commandMb = Math.max(commandMb, peakMbOf(command)), 50);
      const { output } = await command.ended(PATIENCE_MS).finally(() => clearInterval(timer));
      expect(output).toContain(`"entries":${MEGABYTES},`);
      report(`${action} on ${runtime}`, { ms: Date.now() - startedAt, commandMb, nodeMb: peakMbOf(node) });
      peaks.push(commandMb, peakMbOf(node));
    }
  }
  expect(Math.max(...peaks)).toBeLessThan(RESIDENT_MB_MAX);
}, 4 * PATIENCE_MS);
