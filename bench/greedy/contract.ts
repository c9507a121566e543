/** The loops of the greedy client, and what the processes of the benchmark tell each other. */

export const LOOPS = [
  "members",
  "joins",
  "single-joins",
  "renewals",
  "openings",
  "syncs",
  "edits",
  "notes",
] as const;
export type Loop = typeof LOOPS[number];

/** The large channel. Like all channels of the node, it has presence. */
export const ROOM = "room";

/** The document of the loops that have one. */
export const TABLE = "table";

export interface Plan {
  /** The size of `TABLE`. */
  readonly cells: number;
  /** The clients in `ROOM`, apart from the watchers. */
  readonly members: number;
  /** The clients that get the presence events of `ROOM`. */
  readonly watchers: number;
  /** The channels of the client that renews its credentials. */
  readonly channels: number;
  /** The time from one renewal to the next. */
  readonly renewalMs: number;
  /** How many requests of the greedy client are under way at a time. */
  readonly inFlight: number;
  /** How long a loop runs before the measurement, so that the client has used up its burst allowance. */
  readonly warmUpMs: number;
  readonly ms: number;
}

export interface CrowdOrder {
  readonly url: string;
  readonly plan: Plan;
}

export interface GreedyOrder extends CrowdOrder {
  readonly loop: Loop;
}

/** What has happened to the greedy client so far. */
export interface Counts {
  /** Requests that have succeeded, or renewals that the node has asked for. */
  readonly answered: number;
  /** Requests that were answered with an error. */
  readonly refused: number;
  /** How often the node has closed the connection. The client then connects again. */
  readonly closed: number;
}
