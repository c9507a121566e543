/** Finds the clients of an actor that starts, on all nodes. */
import type { Sender } from "./contents.ts";
import type { Context } from "./context.ts";
import type { Hello } from "./peers.ts";

/** How long a start waits for a node on which the journal lists no client, in ms. */
const UNLISTED_MS = 1_000;

export type Found = readonly [nodeId: string, hello: Hello];

/**
 * Resolves with the connections that the journal lists, and with those that wait for a host. Nodes that do not answer
 * bring theirs later. `waitingOn` names the nodes on which clients may wait if none is listed.
 */
export async function rollCall(
  { cluster, peers }: Context,
  key: string,
  senders: ReadonlyMap<string, Sender>,
  waitingOn: readonly string[] | "all",
): Promise<Found[]> {
  const open = [...senders.values()].filter(([, , , close]) => close === null);
  const connectionIds = open.map(([connectionId]) => connectionId);
  const runs = new Set(open.map(([, run]) => run));
  const listed = await Promise.all(Array.from(runs, (run) => cluster.node.leases.nodeOf(run)));
  // A listed client may have moved, or connected anew, to any node.
  const others = open.length > 0 || waitingOn === "all"
    ? peers.list().map(({ nodeId }) => nodeId)
    : waitingOn;
  const found = new Map<string, Found>();
  const ask = async (nodeId: string): Promise<void> => {
    const timeoutMs = listed.includes(nodeId) ? undefined : UNLISTED_MS;
    const hellos = await peers.ask(nodeId, "fetch", { key, connectionIds }, timeoutMs).catch(() => []);
    for (const hello of hellos) {
      const isCurrent = senders.has(hello.id) || !hello.wasAdmitted;
      if (isCurrent && !found.has(hello.connectionId)) found.set(hello.connectionId, [nodeId, hello]);
    }
  };
  await Promise.all(Array.from(new Set([cluster.nodeId, ...others]), ask));
  return [...found.values()];
}
