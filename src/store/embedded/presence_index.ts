import { OrderedKeys } from "../../lib/collections/ordered_keys.ts";
import type { Head } from "./head.ts";

const NO_KEYS = { keys: (): string[] => [] };

/** Finds the presence records of a holder, in the same order on all copies. See backlog_heads.ts. */
export class PresenceIndex {
  readonly #byHolder = new Map<string, { readonly names: OrderedKeys; size: number }>();

  get holders(): string[] {
    return [...this.#byHolder.keys()];
  }

  /** Returns the names of the first `limit` presence records. */
  heldBy(holder: string, limit: number): string[] {
    return this.#byHolder.get(holder)?.names.page(NO_KEYS, "", "", limit) ?? [];
  }

  add({ name, order }: Head): void {
    for (const holder of order?.split(" ") ?? []) {
      const held = this.#byHolder.get(holder) ?? { names: new OrderedKeys(), size: 0 };
      if (held.size++ === 0) {
        this.#byHolder.set(holder, held);
        // From its first page on, it keeps its keys sorted.
        held.names.page(NO_KEYS, "", "", 0);
      }
      held.names.add(name);
    }
  }

  delete({ name, order }: Head): void {
    for (const holder of order?.split(" ") ?? []) {
      const held = this.#byHolder.get(holder);
      held?.names.delete(name);
      if (held !== undefined && --held.size === 0) this.#byHolder.delete(holder);
    }
  }

  clear(): void {
    this.#byHolder.clear();
  }
}
