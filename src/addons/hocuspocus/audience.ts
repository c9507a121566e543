import type { Context } from "./context.ts";

/** Each copy of a document listens to this internal audience. */
export const audienceOf = (name: string): string => `documents/${name}`;

/** Resolves with whether another node that is up has the document open. */
export async function isOpenElsewhere({ cluster }: Context, name: string): Promise<boolean> {
  const listeners = await cluster.node.channels.handles.listenersOfInternal(audienceOf(name));
  const others = listeners.filter((nodeId) => nodeId !== cluster.nodeId);
  return others.length > 0 &&
    cluster.view().nodes.some(({ nodeId, status }) => status === "up" && others.includes(nodeId));
}
