/** What the console and the command make of two reports of a node. */
import type { NodeOverview, NodeReport } from "./contract.ts";

/** Each for one second. `cpu` is the share of one core. */
export type Rates = Readonly<Record<"messagesIn" | "messagesOut" | "bytesOut" | "refusals" | "cpu", number>>;

/** Returns undefined if a report is missing, or if the node has restarted between them. */
export function ratesOf(before: NodeReport | null | undefined, now: NodeReport | null): Rates | undefined {
  if (!before || !now || before.incarnation !== now.incarnation || now.at <= before.at) return undefined;
  const rate = (name: Exclude<keyof Rates, "cpu"> | "cpuSeconds"): number =>
    ((now[name] ?? 0) - (before[name] ?? 0)) * 1_000 / (now.at - before.at);
  return {
    messagesIn: rate("messagesIn"),
    messagesOut: rate("messagesOut"),
    bytesOut: rate("bytesOut"),
    refusals: rate("refusals"),
    cpu: rate("cpuSeconds"),
  };
}

/** Orders nodes by name, with `node-2` before `node-10`. */
export function byNodeId(one: { readonly nodeId: string }, other: { readonly nodeId: string }): number {
  return one.nodeId.localeCompare(other.nodeId, "en", { numeric: true });
}

export function stateOf({ status, draining, connections }: Omit<NodeOverview, "report" | "problem">): string {
  if (status !== "up") return status === "down" ? "gone" : "silent";
  return !draining ? "serving" : connections > 0 ? "draining" : "drained";
}

export function bytesText(bytes: number): string {
  const step = Math.min(Math.max(Math.floor(Math.log10(bytes) / 3), 0), 4), value = bytes / 1_000 ** step;
  return `${value.toFixed(step > 0 && value < 10 ? 1 : 0)} ${["B", "kB", "MB", "GB", "TB"][step]}`;
}

/** The `problem` of a node that is connected, but has sent no report in time. Earlier releases have the same text. */
export const NO_ANSWER = "it does not answer";

/** What the console and the command say about a node in `Overview.crashed`. */
export function crashText(when: string): string {
  return `It crashed or was cut off at ${when}, and has not returned. Look at its log, and check that it was replaced.`;
}

/** The notes of all nodes. Nodes share their store, so each note is listed once. */
export function notesOf(nodes: readonly NodeOverview[]): string[] {
  return [...new Set(nodes.flatMap(({ report }) => report?.notes ?? []))];
}
