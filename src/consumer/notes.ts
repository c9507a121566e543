/** The notes on the board. Their keys and their JSON are stored: README.md lists them. */
import type { Board, NoteChange } from "../log/backlogs.ts";
import type { ConsumerInfo } from "./contract.ts";

export const CONSUMER = "consumer ";
export const NODE = "node ";
export const LEASE = "lease ";
/** No consumer has this name. */
export const STEWARD = "(steward)";

export interface Registration {
  readonly terms: string;
  /** Random, and new for each change. */
  readonly id: string;
}

/** What a running node says about itself. */
export interface Card {
  readonly nodeId: string;
  readonly beat: number;
  /** The ids under which it has claims. */
  readonly holders: readonly string[];
  /** The consumers that it can run, with the reason of their latest failure or with null. */
  readonly runs: readonly (readonly [name: string, failure: string | null])[];
}

export type Sizes = Readonly<Record<string, ConsumerInfo["backlog"]>>;

export class Notes {
  readonly shards: number;
  /** See `Board.generation`. */
  readonly generation: number | undefined;
  /** By name. */
  readonly consumers: ReadonlyMap<string, Registration>;
  /** By the id of the node's run. */
  readonly cards: ReadonlyMap<string, Card>;
  readonly #values: ReadonlyMap<string, string>;

  constructor({ shards, notes, generation }: Board = { shards: 1, notes: [] }) {
    const sorted = notes.toSorted((a, b) => a.key < b.key ? -1 : 1);
    const parsed = <Value>(prefix: string): Map<string, Value> =>
      new Map(
        sorted.filter(({ key }) => key.startsWith(prefix))
          .map(({ key, value }) => [key.slice(prefix.length), JSON.parse(value) as Value]),
      );
    this.shards = shards;
    this.generation = generation;
    this.consumers = parsed(CONSUMER);
    this.cards = parsed(NODE);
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

  /** As of the steward's latest count. */
  get sizes(): Sizes {
    return JSON.parse(this.get("sizes") || "{}") as Sizes;
  }

  get holders(): string[] {
    return [...this.cards.values()].flatMap(({ holders }) => holders);
  }

  /** Changes whenever the nodes must make all their claims again. */
  get claimsVersion(): string {
    return [this.get("loss"), ...Array.from(this.consumers.values(), ({ id }) => id)].join();
  }

  /** Returns the card of the node that has a lease. */
  tenantOf(name: string): Card | undefined {
    return this.cards.get(this.get(LEASE + name));
  }
}
