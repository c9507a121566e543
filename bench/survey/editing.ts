/** What the nodes and the floor do with their Hocuspocus. */
import type { Hocuspocus } from "@hocuspocus/server";
import { until } from "../../test/support/until.ts";
import { type Call, DAY_MS } from "./contract.ts";

/** Documents are saved only when they close, or by the call `save`. */
export const EDITING = { quiet: true, debounce: DAY_MS, maxDebounce: DAY_MS };

export function documentCalls({ debouncer, documents }: Hocuspocus): Record<"save" | "unloaded", Call> {
  return {
    async save(name) {
      const isDue = debouncer.isDebounced(`onStoreDocument-${name}`);
      await debouncer.executeNow(`onStoreDocument-${name}`);
      return isDue;
    },
    unloaded: (name) => until(`${name} to be unloaded`, () => !documents.has(name), 30_000).then(() => true),
  };
}
