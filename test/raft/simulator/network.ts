/**
 * Simulated links between machines. A link can be cut in one or both directions. It can also be blocked, so
 * that its messages arrive late. Individual messages can be delayed, lost or duplicated.
 */
import { type Random, randomBelow } from "../../../src/lib/random.ts";
import type { Message } from "../../../src/raft/core/types.ts";
import type { Plan } from "./plan.ts";

/** The maximum number of old messages kept for redelivery. */
const REMEMBERED_MAX = 256;

export class Network {
  readonly #random: Random;
  readonly #size: number;
  /** The time until which each link is cut, by sender and receiver. */
  readonly #cutUntil: number[];
  /** The time until which each link holds back its messages, by sender and receiver. */
  readonly #clogUntil: number[];
  readonly #remembered: { readonly message: Message; readonly from: number; readonly to: number }[] = [];
  #delayMs: number;
  #loss: number;
  #replay: number;

  constructor(random: Random, plan: Plan) {
    this.#random = random;
    this.#size = plan.machines;
    this.#cutUntil = new Array<number>(plan.machines * plan.machines).fill(0);
    this.#clogUntil = new Array<number>(plan.machines * plan.machines).fill(0);
    this.#delayMs = plan.delayMs;
    this.#loss = plan.loss;
    this.#replay = plan.replay;
  }

  /** Returns the time at which a message that is sent now arrives, or undefined if the message is lost. */
  arrival(now: number, from: number, to: number, message: Message): number | undefined {
    if (this.#replay > 0) this.#remember(message, from, to);
    const link = from * this.#size + to;
    if ((this.#cutUntil[link] ?? 0) > now || this.#random.float() < this.#loss) return undefined;
    return Math.max(now, this.#clogUntil[link] ?? 0) + 0.5 -
      this.#delayMs * Math.log(1 - this.#random.float());
  }

  /** Returns whether a link is cut now. */
  isCut(now: number, from: number, to: number): boolean {
    return (this.#cutUntil[from * this.#size + to] ?? 0) > now;
  }

  /** Occasionally returns an old message to redeliver. Otherwise returns undefined. */
  replayed(): { readonly message: Message; readonly from: number; readonly to: number } | undefined {
    if (this.#replay === 0 || this.#random.float() >= this.#replay) return undefined;
    return this.#remembered[randomBelow(this.#random, this.#remembered.length)];
  }

  cut(from: number, to: number, until: number): void {
    this.#cutUntil[from * this.#size + to] = until;
  }

  clog(from: number, to: number, until: number): void {
    this.#clogUntil[from * this.#size + to] = until;
  }

  /** Ends all faults. From now on messages arrive quickly, and none are lost. */
  heal(): void {
    this.#cutUntil.fill(0);
    this.#clogUntil.fill(0);
    this.#delayMs = 1;
    this.#loss = 0;
    this.#replay = 0;
  }

  #remember(message: Message, from: number, to: number): void {
    const item = { message, from, to };
    if (this.#remembered.length < REMEMBERED_MAX) this.#remembered.push(item);
    else this.#remembered[randomBelow(this.#random, REMEMBERED_MAX)] = item;
  }
}
