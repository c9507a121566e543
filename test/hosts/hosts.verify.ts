/** The lab's schedule on each setup. HOSTS_SETUP and HOSTS_FAULT choose some, separated by commas. */
import { expect, test } from "bun:test";
import process from "node:process";
import { report } from "../support/measure.ts";
import { FAULTS } from "./lab/faults.ts";
import { checkNeeds } from "./lab/network.ts";
import { SETUPS, Site } from "./lab/site.ts";
import { runTrial } from "./lab/trial.ts";

const SETUP_MS_MAX = 1_300_000;

function chosen(variable, all) {
  const known = Object.keys(all), names = process.env[variable]?.split(",") ?? known;
  if (names.every((name) => known.includes(name))) return names;
  throw new Error(`${variable} is ${names}; choose from ${known.join(", ")}`);
}

for (const setup of chosen("HOSTS_SETUP", SETUPS)) {
  const names = chosen("HOSTS_FAULT", FAULTS).filter((name) => FAULTS[name].needs?.(SETUPS[setup]) ?? true);
  if (names.length === 0) continue;
  test(
    `in the setup '${setup}', nothing confirmed is lost, no lease has two holders, and all heals`,
    async () => {
      checkNeeds();
      await using held = new AsyncDisposableStack();
      const site = await Site.open(SETUPS[setup], held), all = [];
      for (const name of names) {
        // A site that has not healed is of no use for further faults.
        const { figures, faults } = await runTrial(site, name, FAULTS[name])
          .catch((error) => ({ faults: [`${error}`] }));
        all.push(...faults.map((fault) => `${name}: ${fault}`));
        if (figures === undefined) break;
        report(`${name} with ${setup}`, figures);
      }
      expect(all).toEqual([]);
    },
    SETUP_MS_MAX,
  );
}
