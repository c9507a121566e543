/** Finds the clients of an actor that starts, on all nodes. */
import type { Sender } from "./contents.ts";
import type { Context } from "./context.ts";
import type { Hello } from "./peers.ts";

/** How long a start waits for a node on which the journal lists no client, in ms. */
const UNLISTED_MS = 1_000;

export type Found = readonly [nodeId: string, hello: Hello];

export interface RollCall {
  /** The connections that the journal lists, and those that wait for a host. Nodes that do not answer bring theirs later. */
  readonly found: readonly Found[];
  /** The ids of the listed attachments whose node has ended, or no longer has them. */
  readonly gone: readonly string[];
}

/** `waitingOn` names the nodes on which clients may wait if none is listed. */
export async function rollCall(
  { cluster, peers }: Context,
  key: string,
  senders: ReadonlyMap<string, Sender>,
  waitingOn: readonly string[] | "all",
): Promise<RollCall> {
  const open = [...senders].filter(([, { closing }]) => closing === null);
  const runs = [...new Set(open.map(([, { run }]) => run))];
  const listed = await Promise.all(runs.map((run) => cluster.node.leases.nodeOf(run)));
  // A listed client may have moved, or connected anew, to any node.
  const others = open.length > 0 || waitingOn === "all"
    ? peers.list().map(({ nodeId }) => nodeId)
    : waitingOn;
  const found = new Map<string, Found>();
  const answered = new Set<string>();
  const ask = async (nodeId: string): Promise<void> => {
    const timeoutMs = listed.includes(nodeId) ? undefined : UNLISTED_MS;
    for (const hello of await peers.ask(nodeId, "fetch", { key }, timeoutMs)) {
      const isCurrent = senders.has(hello.id) || !hello.wasAdmitted;
      if (isCurrent && !found.has(hello.connectionId)) found.set(hello.connectionId, [nodeId, hello]);
    }
    answered.add(nodeId);
  };
  await Promise.allSettled(Array.from(new Set([cluster.nodeId, ...others]), ask));
  const isGone = ({ connectionId, run }: Sender): boolean => {
    const nodeId = listed[runs.indexOf(run)];
    return !found.has(connectionId) && (nodeId === undefined || answered.has(nodeId));
  };
  return { found: [...found.values()], gone: open.filter(([, sender]) => isGone(sender)).map(([id]) => id) };
}
