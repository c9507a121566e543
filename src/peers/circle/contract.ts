/** What circles need of an index, and of the tables that they share. See README.md. */
import type { Claims } from "../replica/claims.ts";
import type { Replication } from "../replica/replication.ts";

/** `enter` and `read` answer with the nodes that have entered the name. */
export interface IndexStep {
  readonly kind: "enter" | "read" | "leave";
  readonly name: string;
}

export interface IndexAnswer {
  /** Changes whenever the shard may have lost writes. */
  readonly generation: number;
  /** Changes whenever a sweep begins to remove the entries of a node. */
  readonly sweeps: number;
  /** Whether the shard did not know this node before the call, or was sweeping it. */
  readonly isStranger: boolean;
  /** For each step, a text that includes the incarnations of the nodes. */
  readonly nodes: readonly string[];
}

/** Where a sweep goes on. */
export interface SweepCursor {
  readonly incarnations: readonly string[];
  readonly at: string;
}

/** A part of the index that fails, and loses writes, as a whole. Calls run in order, and each one atomically. */
export interface IndexShard {
  /** Unless it only reads, makes the shard know this node. A call that has rejected never runs after a later one. */
  run(steps: readonly IndexStep[]): Promise<IndexAnswer>;
  /** Removes a part of the entries of nodes that are not `alive`. Resolves with undefined when none is left. */
  sweep(alive: readonly string[], from?: SweepCursor): Promise<SweepCursor | undefined>;
  /** Makes the shard forget this node, which has left all names. */
  quit(): Promise<void>;
}

/** How many connections a node had after its change number `change`. */
export interface ConnectionCount {
  readonly connections: number;
  readonly change: number;
}

export interface NodeLease extends ConnectionCount {
  readonly incarnation: string;
  readonly ageMs: number;
}

/** A node's lease ends this many ms after its last renewal. A shard sweeps no node that it has known for less. */
export const NODE_LEASE_MS = 60_000;

/** Records which nodes care about a name. */
export interface NameIndex {
  /** Resolves with the same number of shards on all nodes. */
  open(incarnation: string): Promise<readonly IndexShard[]>;
  /** Renews this node's lease as of `ageMs` ago, and resolves with those of all nodes. */
  attend(count: ConnectionCount, ageMs: number): Promise<readonly NodeLease[]>;
}

/** The numbers of the tables in frames. They never change. */
export const ROUTES_TABLE = 0;
export const SUBSCRIPTIONS_TABLE = 1;
export const MEMBERS_TABLE = 2;

/** A replicated table whose claims only go to the circles of their names. */
export interface SharedTable {
  readonly claims: Claims;
  readonly replication: Replication;
  /** Whether only the winning claim on an id counts. */
  readonly isExclusive: boolean;
  /** Returns the name to which a claim belongs. */
  nameOf(id: string): string;
  /** Returns at least the ids that this node claims under a name. */
  idsOf(name: string): Iterable<string>;
  /** Set if a name has many claims. They do not hold it, and nobody waits for a suspect peer to have them. */
  readonly many?: ManyClaims;
}

export interface ManyClaims {
  /** How long this node stays in a circle after it has stopped holding the name, in ms. */
  lingerMs(name: string): number;
  /** Returns what a newcomer must know besides the claims. It gets each text through `noted()`, after them. */
  notesOn(name: string): Iterable<string>;
  noted(name: string, note: string): void;
  /** Called when this node has left a circle, and has dropped the claims of its peers. */
  left(name: string): void;
}
