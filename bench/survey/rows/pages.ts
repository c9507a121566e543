/** The stores and the live queries of a page. Only the page's own process counts. */
import type { PageOrder } from "../page.ts";
import { type Row, row, type SetUp, TIMES } from "../row.ts";
import { fresh } from "../site.ts";
import type { Sizes } from "../sizes.ts";

export function pageRows({ small, few, many }: Sizes): Row[] {
  const follow = (view: PageOrder["view"], prefix: string, usual: number): SetUp => async (site) => {
    const { page, scale } = site.order;
    const name = fresh(prefix);
    const order: PageOrder = { view, url: site.url(0), name, keep: usual * scale, bytes: small };
    await page.ask("open", order);
    site.held.defer(async () => void await page.ask("close", name));
    return () => page.ask("step", { name, times: TIMES }).then(() => TIMES);
  };
  const floor = { name: "page, echo", setUp: follow("bare", "room:", 1) };
  return [
    row("page-channel", follow("channel", "room:", many), floor),
    row("page-events", follow("events", "room:", many), floor),
    row("page-latest", follow("latest", "latest:", Math.floor(many / 10)), floor),
    row("page-live-query", follow("query", "room:", few), floor),
  ];
}
