import type { Node } from "../../node/node.ts";
import type { RouteOptions } from "./options.ts";
import { permissionFor } from "./permission.ts";

/** Has `authorize` decide about the readers of `messages({ userId })`. It replaces an earlier one of the same `path`. */
export function authorizeReaders(node: Node, path: string, authorize: RouteOptions["authorize"]): void {
  const { authorizers } = node.channels.readers;
  if (authorize === undefined && !node.options.dev) return void authorizers.delete(path);
  authorizers.set(path, async (identity, name) => {
    const access = { identity, kind: "channel", name, action: "subscribe" } as const;
    return await permissionFor(node, authorize, access) !== undefined;
  });
}
