import type { Bytes } from "../../lib/bytes.ts";
import type { Abortion, Credit, Ending, Opening, Settlement } from "./frames.ts";
import type { Leg, OwnerNode } from "./leg.ts";
import type { LocalStreams } from "./local_streams.ts";
import { Receiver, type Upstream } from "./receiver.ts";

/**
 * Carries streams from this node to its own connections. Has the same role as a `StreamPeer`, but calls the
 * `Receiver` directly instead of sending frames.
 */
export class LocalPeer implements OwnerNode, Upstream {
  readonly nodeId: string;
  readonly #local: LocalStreams;
  /** The streams in flight, keyed by `leg.number`. */
  readonly #streams = new Map<number, { readonly leg: Leg; readonly receiver: Receiver }>();
  #nextNumber = 0;

  constructor(nodeId: string, local: LocalStreams) {
    this.nodeId = nodeId;
    this.#local = local;
  }

  /** How many streams are in flight. */
  get size(): number {
    return this.#streams.size;
  }

  // --- The interface `OwnerNode`, for the legs of calls ---

  open(leg: Leg, opening: Opening): boolean {
    leg.number = this.#nextNumber++;
    const receiver = new Receiver(leg.number, opening, this.#local, this);
    this.#streams.set(leg.number, { leg, receiver });
    receiver.open();
    return true;
  }

  data(leg: Leg, payload: Bytes): boolean {
    this.#streams.get(leg.number)?.receiver.data(payload);
    return true;
  }

  end(leg: Leg, ending: Ending): boolean {
    this.#streams.get(leg.number)?.receiver.end(ending);
    return true;
  }

  abort(leg: Leg, abortion: Abortion): boolean {
    this.#streams.get(leg.number)?.receiver.abort(abortion);
    return true;
  }

  close(leg: Leg): void {
    this.#streams.delete(leg.number);
  }

  // --- The interface `Upstream`, for receivers ---

  credit(credit: Credit): void {
    this.#streams.get(credit.stream)?.leg.credited(credit);
  }

  settled(settlement: Settlement): void {
    this.#streams.get(settlement.stream)?.leg.settled(settlement);
  }

  closed(stream: number): void {
    this.#streams.delete(stream);
  }
}
