/**
 * A fake broker in virtual time that can simulate faults, for tests of the code that all broker transports
 * share.
 */
import type { Bytes } from "../../../src/lib/bytes.ts";
import { type Clock, sleep } from "../../../src/lib/clock.ts";
import { FlotillaError } from "../../../src/lib/errors.ts";
import type { Brokers } from "../../../transports/brokers/transport.ts";
import type { Broker, BrokerConnection, BrokerEvents } from "../../../transports/brokers/contract.ts";

export interface Published {
  readonly channel: string;
  readonly message: Bytes;
}

interface Subscriber {
  readonly channels: readonly string[];
  readonly events: BrokerEvents;
}

export class FakeBroker {
  readonly #clock: Clock;
  readonly #subscribers = new Set<Subscriber>();
  /** Everything that was published, in order. */
  readonly published: Published[] = [];
  /** The timestamp of each connection attempt, in milliseconds. */
  readonly attempts: number[] = [];
  /** How many connections are open. */
  open = 0;
  /** `refuses`: attempts to connect fail. `hangs`: they get no answer. */
  state: "up" | "refuses" | "hangs" = "up";
  /** The reason with which the broker refuses connections. */
  reason = "nobody is there";
  /** If true, the broker accepts messages but delivers none. */
  mute = false;
  /** `refused`: `publish()` returns promises that reject. `stuck`: it returns promises that never settle. */
  publishing: "taken" | "refused" | "stuck" = "taken";
  /** How many bytes per second each connection can send. */
  bytesPerSecond: number = Infinity;
  /** If true, the promises that `close()` returns never settle. */
  holds = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  broker(database = 0): Broker {
    return {
      address: "fake://broker",
      database,
      remedyFor: (reason) => reason.includes("password") ? "mend it" : undefined,
      packetBytesMax: 131_072,
      silenceMs: 1_000,
      answerMs: 2_000,
      load: () => Promise.resolve(),
      open: (channels, events, signal) => this.#open(channels, events, signal),
    };
  }

  /** Returns `Brokers` that use this broker both for discovery and for packets. */
  brokers(database = 0): Brokers {
    const broker = this.broker(database);
    return { name: "fake", discovers: broker, carries: broker };
  }

  /** Breaks all connections. */
  cut(): void {
    for (const { events } of [...this.#subscribers]) events.lost("cut");
  }

  publish(channel: string, message: Bytes): number {
    this.published.push({ channel, message });
    if (this.mute) return 1;
    const hearing = [...this.#subscribers].filter(({ channels }) => channels.includes(channel));
    for (const subscriber of hearing) {
      this.#clock.timer(1, () => {
        if (this.#subscribers.has(subscriber)) subscriber.events.message(channel, message);
      });
    }
    return hearing.length;
  }

  /** Delivers messages in one turn of the event loop, as when they arrive in one TCP segment. */
  deliverTogether(messages: readonly Published[]): void {
    for (const { channel, message } of messages) {
      for (const { channels, events } of this.#subscribers) {
        if (channels.includes(channel)) events.message(channel, message);
      }
    }
  }

  async #open(
    channels: readonly string[],
    events: BrokerEvents,
    signal: AbortSignal,
  ): Promise<BrokerConnection> {
    this.attempts.push(this.#clock.now());
    if (this.state === "refuses") throw new FlotillaError("node-lost", this.reason);
    if (this.state === "hangs") {
      await new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
    }
    const subscriber = { channels, events };
    this.#subscribers.add(subscriber);
    this.open++;
    let sentAt = 0;
    return {
      publish: async (channel, message) => {
        if (this.publishing === "refused") throw new FlotillaError("node-lost", "too many requests");
        if (this.publishing === "stuck") await new Promise(() => {});
        const now = this.#clock.now();
        sentAt = Math.max(now, sentAt) + message.byteLength * 1_000 / this.bytesPerSecond;
        if (sentAt > now) await sleep(this.#clock, sentAt - now);
        this.publish(channel, message);
      },
      close: () => {
        if (this.#subscribers.delete(subscriber)) this.open--;
        return this.holds ? new Promise(() => {}) : Promise.resolve();
      },
    };
  }
}
