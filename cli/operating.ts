/** The commands `drain`, `recover` and `remove-node`. */
import { setTimeout as sleep } from "node:timers/promises";
import type { ClusterView } from "../mod.ts";
import type { Overview } from "../src/node/observe/contract.ts";
import { type Api, part } from "./api.ts";
import { confirm, EXIT, Failure, report } from "./terminal.ts";

const DEADLINE_MS_DEFAULT = 30_000;
/** How long after its deadline a node may take to close its last sockets, in ms. */
const GRACE_MS = 10_000;

export async function drain(
  api: Api,
  node: string | undefined,
  options: { json?: boolean; deadlineMs?: number; undo?: boolean },
): Promise<number> {
  const nodeId = node ?? (await api.json<Overview>("/api/overview")).nodeId,
    path = `/api/nodes/${part(nodeId)}/drain`;
  const { deadlineMs = DEADLINE_MS_DEFAULT } = options;
  if (options.undo) {
    await report(
      options,
      { nodeId, ...await api.json<object>(path, { method: "DELETE" }) },
      `${nodeId} takes clients again.`,
    );
    return EXIT.done;
  }
  await api.json(path, { method: "POST", type: "application/json", body: JSON.stringify({ deadlineMs }) });
  for (
    let told = Infinity, until = Date.now() + deadlineMs + GRACE_MS;
    Date.now() < until;
    await sleep(250)
  ) {
    const seen = (await api.json<Overview>("/api/overview")).nodes.find((each) => each.nodeId === nodeId);
    if (seen === undefined || seen.status === "down") {
      throw new Failure(
        EXIT.failed,
        `${nodeId} has stopped before it was drained.`,
      );
    }
    if (seen.report?.drained) {
      const { moved, refused, timedOut } = seen.report.drained;
      const line =
        `${nodeId} is drained: ${moved} moved, ${refused} found no other node, ${timedOut} did not move in time.`;
      await report(options, { nodeId, ...seen.report.drained }, line);
      return refused + timedOut === 0 ? EXIT.done : EXIT.failed;
    }
    if (seen.connections !== told && !options.json) console.error(`${seen.connections} left`);
    told = seen.connections;
  }
  throw new Failure(EXIT.failed, `${nodeId} has not finished its drain in time.`);
}

export async function recover(api: Api, options: { json?: boolean; yes?: boolean }): Promise<void> {
  if ((await api.json<ClusterView>("/api/cluster")).engine) {
    const line = "Redis keeps the shared state, so there is no majority to recover.";
    return await report(options, await api.json("/api/recover", { method: "POST" }), line);
  }
  const risk =
    "This forms the cluster anew from what this node has. Newer writes on the missing nodes are lost.";
  await confirm(options, risk, "Are those nodes gone for good?");
  const result = await api.json<{ recovered: boolean }>("/api/recover", { method: "POST" });
  await report(
    options,
    result,
    result.recovered
      ? "The cluster is formed anew."
      : "The cluster has its majority, so nothing was changed.",
  );
}

export async function removeNode(api: Api, nodeId: string, options: { json?: boolean }): Promise<void> {
  const answer = await api.json(`/api/nodes/${part(nodeId)}`, { method: "DELETE" });
  await report(options, answer, `${nodeId} is no longer a member.`);
}
