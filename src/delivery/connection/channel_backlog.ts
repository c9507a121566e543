import type { Clock } from "../../lib/clock.ts";
import { OrderedNameMap } from "../../lib/collections/name_map.ts";
import type { ClientMemory, Shedder } from "./client_memory.ts";
import { MESSAGE_OVERHEAD_BYTES } from "./entry.ts";
import { Fill, type Filled, type Pace } from "./fill.ts";

/**
 * Weighs the publications that wait in one outbox and may be dropped, because the client can be told of that. They have
 * a `Fill` of their own, so they never make the outbox full for other messages.
 */
export class ChannelBacklog {
  readonly #outbox: Filled & Shedder;
  readonly #memory: ClientMemory;
  readonly #fill: Fill;
  readonly #weights = new OrderedNameMap<number>();
  #weight = 0;

  constructor(outbox: Filled & Shedder, clock: Pick<Clock, "timer">, memory: ClientMemory) {
    this.#outbox = outbox;
    this.#memory = memory;
    this.#fill = new Fill(outbox, clock, memory);
  }

  /** Whether a burst waits. A slow client may need longer for it than the deadline of a later message allows. */
  get isLong(): boolean {
    return this.#weight >= this.#outbox.options.outboxBytesMax;
  }

  admits(pace: Pace): boolean {
    return this.#fill.admits(pace);
  }

  add(channel: string, bytes: number, pace: Pace): void {
    const weight = bytes + MESSAGE_OVERHEAD_BYTES;
    this.#weight += weight;
    this.#weights.set(channel, (this.#weights.get(channel) ?? 0) + weight);
    this.#fill.add(weight, pace);
    if (this.#weight > this.#memory.sparedBytes) this.#memory.shedders.add(this.#outbox);
  }

  remove(channel: string, bytes: number): void {
    const weight = bytes + MESSAGE_OVERHEAD_BYTES;
    const left = (this.#weights.get(channel) as number) - weight;
    this.#weight -= weight;
    if (left > 0) this.#weights.set(channel, left);
    else this.#weights.delete(channel);
    this.#fill.remove(weight);
    if (this.#weight <= this.#memory.sparedBytes) this.#memory.shedders.delete(this.#outbox);
  }

  /**
   * Returns the busiest channels, which must give way, with their weights. Without them, at most half of the backlog and half of
   * `outboxBytesMax` are left. So the queue is not searched again for each further publication.
   */
  busiest(): OrderedNameMap<number> {
    const channels = new OrderedNameMap<number>();
    let surplus = this.#weight - Math.min(this.#weight, this.#outbox.options.outboxBytesMax) / 2;
    for (const [channel, weight] of [...this.#weights].sort(([, one], [, other]) => other - one)) {
      if (surplus <= 0) break;
      surplus -= weight;
      channels.set(channel, weight);
    }
    return channels;
  }
}
