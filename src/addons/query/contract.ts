/** What live queries need of TanStack Query 5. These types take the place of an import, so any release of it fits. */
import type { MessageInfo } from "../../client/mod.ts";
import type { Bytes } from "../../lib/bytes.ts";

/** The second argument of a query's `meta.update`. */
export interface LiveMessage extends MessageInfo {
  /** The one of the query's channels in which the message was published. */
  readonly channel: string;
  /** What was published. */
  readonly data: string | Bytes;
}

export type Update = (data: unknown, message: LiveMessage) => unknown;
export type Meta = Readonly<Record<string, unknown>> | undefined;

/** One call of `useQuery()`, or its like in another framework. */
export interface Observer {
  readonly options: { readonly meta?: Meta };
}

export interface Query {
  readonly queryHash: string;
  readonly meta: Meta;
  /** Private in the first releases of version 5. */
  readonly observers?: readonly Observer[];
  readonly options: { readonly retry?: boolean | number | ((failures: number, error: unknown) => boolean) };
  readonly state: { readonly data: unknown; readonly fetchStatus: "fetching" | "paused" | "idle" };
  /** Whether it has an observer that is enabled. */
  isActive(): boolean;
  invalidate(): void;
  fetch(): Promise<unknown>;
  setData(data: unknown, options: { manual: true }): unknown;
}

/** A change of a query's state. */
export interface Action {
  readonly type: string;
  /** With `fetch`. `fetchMore` is set if an infinite query only adds a page. */
  readonly meta?: { readonly fetchMore?: unknown };
  /** With `success`: the data are from `setData()`, and not from a fetch. */
  readonly manual?: boolean;
  /** With `error`. Earlier releases report a cancelled fetch as an error with `revert`. */
  readonly error?: { readonly revert?: boolean } | null;
}

export interface CacheEvent {
  readonly type: string;
  readonly query: Query;
  readonly observer?: Observer;
  readonly action?: Action;
}

export interface QueryCache {
  getAll(): Query[];
  subscribe(listener: (event: CacheEvent) => void): () => void;
}
