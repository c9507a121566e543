import { FlotillaError, StoreError } from "../lib/errors.ts";
import type { ClusterLinks } from "../peers/link/links.ts";
import type { Store } from "../store/contract.ts";

interface Parts {
  readonly links: Pick<ClusterLinks, "outage">;
  readonly store: Pick<Store, "outage">;
}

/** An error may pass through several calls that explain. */
const explained = new WeakSet<Error>();

/** Throws `thrown`. If an outage of the broker or the store may be its cause, its message then says so. */
export function explainOutage({ links, store }: Parts, thrown: unknown): never {
  const outage = links.outage ?? store.outage();
  const mayFollow = thrown instanceof FlotillaError &&
    ["timeout", "node-lost", "not-found"].includes(thrown.code);
  if (mayFollow && outage !== undefined && !(thrown instanceof StoreError) && !explained.has(thrown)) {
    explained.add(thrown);
    thrown.message += `; ${outage}`;
  }
  throw thrown;
}
