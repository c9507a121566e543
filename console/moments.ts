/** What the nodes have reported at one time after the other. */
import type { NodeOverview, Overview } from "../src/node/observe/contract.ts";
import { byNodeId, type Rates, ratesOf } from "../src/node/observe/rates.ts";

const MOMENTS_MAX = 300;

export interface Moment {
  /** In seconds since the Unix epoch. */
  readonly time: number;
  readonly nodes: ReadonlyMap<string, NodeOverview & { readonly rates: Rates | undefined }>;
}

export function withMoment(moments: readonly Moment[], { nodes }: Overview): Moment[] {
  const before = moments.at(-1)?.nodes;
  const rated = nodes.map((node) => ({
    ...node,
    rates: ratesOf(before?.get(node.nodeId)?.report, node.report),
  }))
    .sort(byNodeId);
  // The links are most of a report, and only the last two are needed.
  const earlier = moments.slice(1 - MOMENTS_MAX).map((moment, at, all) =>
    at === all.length - 2 ? withoutLinks(moment) : moment
  );
  return [...earlier, { time: Date.now() / 1_000, nodes: new Map(rated.map((node) => [node.nodeId, node])) }];
}

function withoutLinks({ time, nodes }: Moment): Moment {
  return {
    time,
    nodes: new Map(
      [...nodes].map(([id, node]) => [id, { ...node, report: node.report && { ...node.report, links: [] } }]),
    ),
  };
}
