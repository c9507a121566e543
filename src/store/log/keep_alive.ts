import type { Clock } from "../../lib/clock.ts";
import type { LogStore } from "./store.ts";

export interface KeepAliveOptions {
  /** The share of the log's `ttlMs` that passes between two touches. Default: a quarter. */
  readonly share?: number;
  /** When the log last got its full time. By default, the first call touches it. */
  readonly touchedAt?: number;
}

/** Must be called regularly while a log is in use, with the log's `ttlMs` if it has one. */
export type KeepAlive = (ttlMs: number | undefined) => void;

/** Keeps a log from expiring, with few writes. A touch that has failed is repeated at the next call. */
export function keepAlive(
  store: Pick<LogStore, "write">,
  name: string,
  clock: Pick<Clock, "now">,
  options: KeepAliveOptions = {},
): KeepAlive {
  const { share = 0.25 } = options;
  let { touchedAt = -Infinity } = options;
  return (ttlMs = Infinity) => {
    if (ttlMs === Infinity || clock.now() < touchedAt + share * ttlMs) return;
    touchedAt = clock.now();
    store.write(name, { kind: "touch" }).catch(() => {
      touchedAt = -Infinity;
    });
  };
}
