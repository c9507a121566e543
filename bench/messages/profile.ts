/** Profiles two servers at full throughput: the sender of the messages, and the owner of the connections. */
import process from "node:process";
import type { Runtime } from "../../test/support/runtimes.ts";
import { makeFolder, printProfiles } from "../support/start.ts";
import { type Plan, Trial } from "./trial.ts";

export interface ProfileOptions {
  readonly contender: string;
  readonly sender: Runtime;
  readonly owner: Runtime;
  readonly plan: Plan;
  /** The output folder for the CPU profiles. A browser's developer tools can open these files. */
  readonly folder: string;
}

const PROFILED_MS = 4_000;
const WARM_UP_ROUNDS = 2;

export async function profile({ contender, sender, owner, plan, folder }: ProfileOptions): Promise<void> {
  makeFolder(folder);
  const name = `${sender}-${owner}`;
  const busy: Plan = { ...plan, throughputMs: PROFILED_MS, pacedMessages: 1 };
  const flags = (role: string): readonly string[] =>
    role === "clients"
      ? []
      : ["--cpu-prof", `--cpu-prof-dir=${folder}`, `--cpu-prof-name=${name}-${role}.cpuprofile`];
  let perSecond = 0;
  {
    await using trial = await Trial.start({
      contender,
      sender,
      owner,
      plan: busy,
      setup: { redisUrl: null },
      flags,
    });
    for (let number = 0; number < WARM_UP_ROUNDS; number++) await trial.round();
    ({ messagesPerSecond: perSecond } = await trial.round());
  }
  process.stdout.write(`\n${sender} > ${owner}: ${Math.round(perSecond)} messages/s under the profiler\n`);
  printProfiles(folder, name);
}
