/** The notes in the lease table. Their keys and their JSON are stored: ../README.md lists them. */
import type { LeaseTable, NoteChange } from "../log/backlogs.ts";
import type { ConsumerInfo, EventSummary } from "../consumer/contract.ts";

export const CONSUMER = "consumer ";
export const NODE = "node ";
export const LEASE = "lease ";
/** The number in these four is the version of the note. */
export const FAILURE = "failure:1 ";
export const COMMAND = "order:1 ";
/** Before a consumer's name: it gets messages that no history keeps, and that nodes therefore hold for a moment. */
export const PASSED = "passed:1 ";
/** Before the id of a session: it was removed for its silence, and the consumers have yet to be told. */
export const VANISHED = "vanished:1 ";
export const HEARTBEAT_VERSION = 2;
/** No consumer has this name. */
export const COORDINATOR = "(steward)";

export interface Registration {
  readonly terms: string;
  /** Random, and new for each change. */
  readonly id: string;
}

/** What a running node says about itself. */
export interface Heartbeat {
  readonly version?: number;
  readonly nodeId: string;
  readonly beat: number;
  /** Set if the node needs its heartbeat even without consumers. */
  readonly stays?: boolean;
  /** The ids under which it has presence records. */
  readonly holders: readonly string[];
  /** The consumers that it can run, with the reason of their latest failure or with null. */
  readonly runs: readonly (readonly [name: string, failure: string | null])[];
}

/** The latest failure of a consumer, on whichever node. The next node to run the consumer goes on from here. */
export interface Failure {
  readonly reason: string;
  /** How many events the call had. */
  readonly events: number;
  /** Null unless the call had only this one. */
  readonly event: EventSummary | null;
  /** For how long that event has failed alone, in ms. */
  readonly aloneMs: number;
  /** Until when the handler has asked for a pause, in ms since the Unix epoch. 0 if it has not. */
  readonly retryAt: number;
  /** The id of the latest command before the call. Any later command ends the pause. */
  readonly orderId: string;
}

export interface Command {
  /** Random, and new for each command. */
  readonly id: string;
  /** The id of the event that was skipped last. */
  readonly skipped: string | null;
}

export type Sizes = Readonly<Record<string, ConsumerInfo["backlog"]>>;

export class Notes {
  readonly shards: number;
  /** See `LeaseTable.generation`. */
  readonly generation: number | undefined;
  /** By name. */
  readonly consumers: ReadonlyMap<string, Registration>;
  /** By the id of the node's session. */
  readonly heartbeats: ReadonlyMap<string, Heartbeat>;
  readonly #values: ReadonlyMap<string, string>;

  constructor({ shards, notes, generation }: LeaseTable = { shards: 1, notes: [] }) {
    const sorted = notes.toSorted((a, b) => a.key < b.key ? -1 : 1);
    const parsed = <Value>(prefix: string): Map<string, Value> =>
      new Map(
        sorted.filter(({ key }) => key.startsWith(prefix))
          .map(({ key, value }) => [key.slice(prefix.length), JSON.parse(value) as Value]),
      );
    this.shards = shards;
    this.generation = generation;
    this.consumers = parsed(CONSUMER);
    this.heartbeats = parsed(NODE);
    this.#values = new Map(sorted.map(({ key, value }) => [key, value]));
  }

  get keys(): string[] {
    return [...this.#values.keys()];
  }

  /** Empty if there is no such note. */
  get(key: string): string {
    return this.#values.get(key) ?? "";
  }

  /** Returns the change that takes effect only if the note still is as it is here. */
  change(key: string, value: string): NoteChange {
    return { key, expected: this.get(key), value };
  }

  /** As of the coordinator's latest count. */
  get sizes(): Sizes {
    return JSON.parse(this.get("sizes") || "{}") as Sizes;
  }

  get holders(): string[] {
    return [...this.heartbeats.values()].flatMap(({ holders }) => holders);
  }

  /** The consumers for which a node may hold events. */
  get exposed(): string[] {
    return [...this.consumers.keys()].filter((name) => this.get(PASSED + name) !== "");
  }

  /** Changes whenever the nodes must make all their presence records again. */
  get recordsVersion(): string {
    return [this.get("loss"), ...Array.from(this.consumers.values(), ({ id }) => id)].join();
  }

  failureOf(consumer: string): Failure | null {
    return JSON.parse(this.get(FAILURE + consumer) || "null") as Failure | null;
  }

  commandOf(consumer: string): Command {
    return JSON.parse(this.get(COMMAND + consumer) || '{"id":"","skipped":null}') as Command;
  }

  /** Returns the heartbeat of the node that has a lease. */
  tenantOf(name: string): Heartbeat | undefined {
    return this.heartbeats.get(this.get(LEASE + name));
  }
}
