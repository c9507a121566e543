/** Gives a site the data that no row touches. */
import { several } from "./contract.ts";
import { type CallName, fresh, type Site } from "./site.ts";
import type { Sizes } from "./sizes.ts";

const PORTION = 50;

export async function fillBeside(site: Site, { beside, small }: Sizes): Promise<void> {
  for (let left = beside * site.order.scale; left > 0; left -= PORTION) {
    const count = Math.min(left, PORTION);
    const make = async (call: CallName, prefix: string, size: number, times = 1) =>
      await site.call(call, await several(count, () => fresh(prefix)), size, times);
    await make("publish", "kept:", small, 5);
    await make("publish", "latest:", small);
    await make("append", "log", small);
    await make("set", "key", small);
    await make("actorPlan", "planner", 1);
    await several(Math.ceil(count / 5), async (at) => {
      await site.client(site.url(at, `/parties/relay/${fresh("running")}`));
      const client = await site.client(site.url(at, `/ws?id=${fresh("bystander")}`));
      await several(5, (number) => client.channel(fresh(number === 0 ? "presence:" : "room:")).subscribe());
    });
  }
}
