import type { Clock } from "../../lib/clock.ts";
import { OrderedNameMap } from "../../lib/collections/name_map.ts";
import type { ClientMemory } from "./client_memory.ts";
import { Fill, type Filled, type Pace } from "./fill.ts";

/**
 * Weighs the publications that wait in one outbox and may be dropped, because the client can be told of that. They have
 * a `Fill` of their own, so they never make the outbox full for other messages.
 */
export class ChannelBacklog {
  readonly #outbox: Filled;
  readonly #fill: Fill;
  readonly #weights = new OrderedNameMap<number>();
  #weight = 0;

  constructor(outbox: Filled, clock: Pick<Clock, "timer">, memory: ClientMemory) {
    this.#outbox = outbox;
    this.#fill = new Fill(outbox, clock, memory);
  }

  get weight(): number {
    return this.#weight;
  }

  admits(pace: Pace): boolean {
    return this.#fill.admits(pace);
  }

  add(channel: string, weight: number, pace: Pace): void {
    this.#weight += weight;
    this.#weights.set(channel, (this.#weights.get(channel) ?? 0) + weight);
    this.#fill.add(weight, pace);
  }

  remove(channel: string, weight: number): void {
    const left = (this.#weights.get(channel) as number) - weight;
    this.#weight -= weight;
    if (left > 0) this.#weights.set(channel, left);
    else this.#weights.delete(channel);
    this.#fill.remove(weight);
  }

  /**
   * Returns the channels that must give way, busiest first. Without them, at most half of the backlog and half of
   * `outboxBytesMax` are left. So the queue is not searched again for each further publication.
   */
  busiest(): string[] {
    const channels: string[] = [];
    let surplus = this.#weight - Math.min(this.#weight, this.#outbox.options.outboxBytesMax) / 2;
    for (const [channel, weight] of [...this.#weights].sort(([, one], [, other]) => other - one)) {
      if (surplus <= 0) break;
      surplus -= weight;
      channels.push(channel);
    }
    return channels;
  }
}
