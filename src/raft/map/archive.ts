import { FlotillaError, restoring } from "../../lib/errors.ts";
import { UPKEEP } from "../../peers/link/capabilities.ts";
import type { StateArchive, StateMachineHost } from "../state_machine.ts";
import type { Command } from "../state/commands.ts";
import { explainTooLarge } from "../state/results.ts";
import type { MapContext, MapCopy } from "./replicated_map.ts";

/** How many keys are proposed at once. */
const ROUND_KEYS = 500;

export function stateArchive(
  { proposer, reads, holder }: Pick<MapContext, "proposer" | "reads" | "holder">,
  enable: StateMachineHost["enable"],
): StateArchive {
  const current = async (): Promise<MapCopy> => {
    await reads.barrier();
    if (holder.member !== undefined) return holder.member.state;
    throw new FlotillaError("no-leader", "cannot read the replicated map: this node belongs to no cluster");
  };
  const run = async (command: Command): Promise<boolean> => {
    const result = await proposer.run(command);
    if (result.kind !== "too-large") return result.kind !== "conflict";
    throw new FlotillaError("too-large", `cannot restore the shared state: ${explainTooLarge(result)}`);
  };
  return {
    get isHeld() {
      return holder.member?.state.isRestoring === true;
    },
    async read() {
      const state = await current();
      if (state.isRestoring) throw restoring("take a backup");
      const values = Array.from(state.entries(), ([key, { value }]) => ({ key, value }));
      return { counter: Math.max(state.revision, state.lastToken), values };
    },
    async hold(token, floor) {
      await enable(UPKEEP, "restore a backup");
      return await run({ kind: "begin-restore", token, floor });
    },
    async load(token, values) {
      const leftovers = Array.from((await current()).entries(), ([key]) => ({ key, value: null }));
      for (const writes of [leftovers, values]) {
        for (let at = 0; at < writes.length; at += ROUND_KEYS) {
          const round = writes.slice(at, at + ROUND_KEYS);
          const results = round.map(({ key, value }) => run({ kind: "restore-key", token, key, value }));
          if ((await Promise.all(results)).includes(false)) return false;
        }
      }
      return true;
    },
    release: (token) => run({ kind: "end-restore", token }),
  };
}
