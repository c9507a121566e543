/** `memory` and `disk` are the embedded store without and with `dataDir`. */
export const STORES = ["memory", "disk", "engine"] as const;
export type Store = typeof STORES[number];

/** Each kind of message to an actor, with what it is compared to. */
export const PAIRS = [["call", "write"], ["call", "workerd"]] as const;
export type Kind = typeof PAIRS[number][number];
export const KINDS: readonly Kind[] = [...new Set(PAIRS.flat())];

/** How many clients send at once. Each has an actor of its own, and waits for each answer. */
export const CROWDS = [1, 50] as const;
export const MESSAGE_BYTES = 100;
export const IDLE_ACTORS = 10_000;

export interface NodeOrder {
  readonly store: Store;
  readonly redisUrl: string | undefined;
  readonly dataDir: string;
}

export interface RoundOrder {
  readonly kind: Kind;
  readonly clients: number;
  readonly ms: number;
}

export interface Sent {
  readonly messages: number;
  /** From sending a message until its client has the answer. */
  readonly p50Us: number;
}
