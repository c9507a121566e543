/** Collects what the nodes answer to the publications of this node. */
import type { Clock } from "../../lib/clock.ts";
import type { Unsubscribe } from "../../lib/events.ts";
import { onAbort } from "../../lib/on_abort.ts";
import { type Deadline, Deadlines } from "../../lib/load/deadlines.ts";
import type { Published } from "./contract.ts";
import { UNCONFIRMED } from "./fan_out.ts";

/** The publications that one peer has not answered yet, by number. */
export type Unanswered = Map<number, PendingPublication>;

/** One publication, and the sum of its answers so far. */
export class PendingPublication {
  readonly number: number;
  connections = 0;
  unknown = 0;
  /** The peers that were asked. */
  readonly asked: Unanswered[] = [];
  /** How many nodes have not answered. */
  open = 0;
  /** Called when the last of them has. */
  finished: (() => void) | undefined = undefined;

  constructor(number: number) {
    this.number = number;
  }

  add({ connections, unknown }: Published): void {
    this.connections += connections;
    if (unknown > 0) this.unknown++;
  }

  ask(peer: Unanswered): void {
    this.open++;
    this.asked.push(peer);
    peer.set(this.number, this);
  }

  /** Adds the answer of a node that `open` counts. */
  answered(answer: Published): void {
    this.add(answer);
    if (--this.open === 0) this.finished?.();
  }

  /** Stops waiting for peers. */
  giveUp(): void {
    for (const peer of this.asked) if (peer.delete(this.number)) this.answered(UNCONFIRMED);
  }
}

/** Ends the waiting of publications at their deadlines. */
export class PendingPublications {
  readonly #deadlines: Deadlines<PendingPublication>;

  constructor(clock: Clock) {
    this.#deadlines = new Deadlines(clock, (publication) => publication.giveUp());
  }

  /** Resolves when all nodes have answered. Waits for peers only until `expiresAt`, or until `signal` fires. */
  answers(publication: PendingPublication, expiresAt: number, signal?: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      const deadline: Deadline<PendingPublication> | undefined = publication.asked.length === 0
        ? undefined
        : this.#deadlines.add(publication, expiresAt);
      const stopListening: Unsubscribe | undefined = signal && onAbort(signal, () => publication.giveUp());
      publication.finished = () => {
        if (deadline !== undefined) this.#deadlines.cancel(deadline);
        stopListening?.();
        resolve();
      };
      // A listener of the channel may have fired the signal.
      if (signal?.aborted === true) publication.giveUp();
    });
  }

  stop(): void {
    for (const publication of this.#deadlines.stop()) publication.giveUp();
  }
}

/** Gives every publication that a peer has not answered the same answer. */
export function answerAll(peer: Unanswered, answer: Published): void {
  const publications = [...peer.values()];
  peer.clear();
  for (const publication of publications) publication.answered(answer);
}
