import { ZERO_OFFSET } from "../../lib/offset.ts";
import type { Cursor, Stamp } from "./cursor.ts";

/**
 * The time in which a server delivers events, but has not read the log yet. The first client of a dynamic namespace
 * always connects then. Its cursors have `ZERO_OFFSET` for a position. That stands for the server's _start_: the cursor
 * before all that the server has delivered, which is found while the log is read, and stored in the client's session.
 */
export class Opening {
  readonly at: number;
  /** For each server: the first and the last sequence that were delivered here. */
  readonly #delivered = new Map<string, { readonly first: number; last: number }>();
  #start: Cursor = { position: ZERO_OFFSET, beyond: new Map() };
  #hasMetDelivered = false;

  constructor(at: number) {
    this.at = at;
  }

  get start(): Cursor {
    return this.#start;
  }

  delivered({ server, sequence }: Stamp): void {
    this.#delivered.set(server, { first: this.#delivered.get(server)?.first ?? sequence, last: sequence });
  }

  cursor(): Cursor {
    return {
      position: ZERO_OFFSET,
      beyond: new Map([...this.#delivered].map(([server, { last }]) => [server, last])),
    };
  }

  /** Must be called when the server begins to read the log after `offset`. */
  readsFrom(offset: string): void {
    this.#start = { position: offset, beyond: new Map() };
    this.#hasMetDelivered = false;
  }

  /** Moves the start past those events of an entry that are older than all delivered ones of their server. */
  read(offset: string, events: readonly Stamp[]): void {
    const isOlder = ({ server, sequence }: Stamp): boolean =>
      sequence < (this.#delivered.get(server)?.first ?? Infinity);
    this.#hasMetDelivered ||= !events.every(isOlder);
    if (!this.#hasMetDelivered) return this.readsFrom(offset);
    for (const { server, sequence } of events.filter(isOlder)) this.#start.beyond.set(server, sequence);
  }
}

/** Returns the cursor that one from an `Opening` stands for. */
export function withStart(cursor: Cursor, start: Cursor): Cursor {
  const beyond = new Map(start.beyond);
  for (const [server, sequence] of cursor.beyond) {
    beyond.set(server, Math.max(sequence, beyond.get(server) ?? 0));
  }
  return { position: start.position, beyond };
}
