/** Listeners that come and go, each in a new room that gets few publications. No node knows such a room beforehand. */
import { setTimeout as sleep } from "node:timers/promises";
import { Listener, type Publishers } from "./audience.ts";

/** Longer than a node follows a room after it has published there. */
const SILENCE_MS = 12_000;

export class Visitors {
  readonly listeners: Listener[] = [];
  readonly #publishers: Publishers;
  readonly #arrivalMs: number;
  readonly #visits: Promise<void>[] = [];

  /** A visitor stays for `arrivalMs` after the last publication in its room. */
  constructor(publishers: Publishers, arrivalMs: number) {
    this.#publishers = publishers;
    this.#arrivalMs = arrivalMs;
  }

  /** Starts a visit at `url`. The publisher of the node `early` uses the room before it has a subscriber. */
  add(url: string, early: string): void {
    const count = this.listeners.length;
    const listener = new Listener(`${count % 2 === 0 ? "room" : "plain"}:visited-${count}`);
    this.listeners.push(listener);
    this.#visits.push(this.#visit(listener, url, early).finally(() => listener.stop()));
  }

  async ended(): Promise<void> {
    await Promise.all(this.#visits);
  }

  async #visit(listener: Listener, url: string, early: string): Promise<void> {
    const { room } = listener;
    // A node only looks a room up for its first publication, and follows the room from the second.
    this.#publishers.publish(early, room);
    this.#publishers.publish(early, room);
    // The node may be down.
    if (!await listener.start(url).then(() => true, () => false)) return;
    this.#publishers.publishEverywhere(room);
    await sleep(SILENCE_MS);
    this.#publishers.publishEverywhere(room);
    await sleep(2 * this.#arrivalMs);
  }
}
