/**
 * `authorize` returns invalid answers, whose refusals then wait behind other answers. Prints how many of the `info`
 * objects stay in memory. Needs `gc()`.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { copyIdentity } from "../../src/gateway/admission.ts";
import { ClientRights } from "../../src/gateway/client_rights.ts";
import { SimCluster } from "../support/sim_cluster.ts";

declare function gc(): void;

const sim = new SimCluster(3);
const { serving } = (await sim.node("a")).cluster;
const infos: WeakRef<object>[] = [];
function watched<Info extends object>(info: Info): Info {
  infos.push(new WeakRef(info));
  return info;
}
const answers = {
  oversized: () => ({ info: watched({ text: "x".repeat(2_000) }) }),
  throwing: () => ({ info: watched({ toJSON: () => JSON.parse("?") }) }),
  misshapen: () => ({ info: watched({}), role: "admin" }),
};
// Uses up the budget of this turn. The simulated clock never starts the next one.
serving.channels.answerJobs.deduct(1_000);
for (const [name, answer] of Object.entries(answers)) {
  const rights = new ClientRights(serving, () => answer() as { info: unknown }, name, copyIdentity({}));
  for (let index = 0; index < 10; index++) void rights.check("subscribe", `${index}`).catch(() => {});
}
// A WeakRef keeps its target alive until the current turn of the event loop ends.
await sleep(0);
gc();
console.log(`${infos.filter((info) => info.deref() !== undefined).length} of ${infos.length} infos`);
await sim.stop();
