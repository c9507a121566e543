/** The SDK clients of one room. They publish numbered messages, one at a time, and note what they receive. */
import { connect, type FlotillaClient } from "../../src/client/mod.ts";
import { type Clock, systemClock } from "../../src/lib/clock.ts";
import { MESSAGE_BYTES, ROOM_SIZE, STEP_MS_MAX, type Tally } from "./contract.ts";
import { faultIn } from "./faults.ts";

/** A node may be slow to accept a client or a publication while all clients of another node return. */
const PATIENCE_MS = STEP_MS_MAX / 3;
const ATTEMPTS_MAX = 3;
const STARTED_AT = Date.now();
/**
 * The SDK takes a timer that is late by the wall clock for a device that has slept, and then gives its node only
 * three seconds to answer. A process of clients that waits for a core must not look like that.
 */
const clock: Clock = { ...systemClock, wallTime: () => STARTED_AT };

interface Member {
  readonly client: FlotillaClient;
  readonly received: number[];
  /** The killed node, until the client has subscribed on another one. */
  lostNodeId: string | undefined;
}

export class Room {
  isPublishing = false;
  readonly #number: number;
  readonly #name: string;
  readonly #members: Member[] = [];
  readonly #acknowledged: number[] = [];
  readonly #failures: string[] = [];
  readonly #disconnects: string[] = [];
  #published = 0;
  #caughtUp = 0;

  constructor(number: number) {
    this.#number = number;
    this.#name = `room:${number}`;
  }

  /** Spreads the members over the nodes. The clients of each node have their second choices spread over the others. */
  async connect(urls: readonly string[]): Promise<void> {
    await Promise.all(Array.from({ length: ROOM_SIZE }, (_, at) => {
      const user = this.#number * ROOM_SIZE + at, count = urls.length;
      const choices = [user, user + 1 + Math.floor(user / count) % (count - 1)];
      return this.#add(choices.map((choice) => `${urls[choice % count]}?user=user-${user}`));
    }));
  }

  /** The members take turns. One that is away skips its turn. */
  async publish(): Promise<void> {
    const connected = this.#members.filter(({ client }) => client.connected);
    const member = connected[(this.#number + this.#published) % connected.length];
    if (member === undefined) return;
    const number = this.#published++, text = `${number} `.padEnd(MESSAGE_BYTES, "x");
    this.isPublishing = true;
    await member.client.channel(this.#name).publish(text, { timeoutMs: PATIENCE_MS })
      .then(() => this.#acknowledged.push(number), (error: Error) => this.#failures.push(error.message));
    this.isPublishing = false;
  }

  /** Publishes until a message is acknowledged. A node that waits for a core may refuse one. */
  async reachAll(): Promise<void> {
    const { length } = this.#acknowledged;
    for (let attempt = 0; this.#acknowledged.length === length; attempt++) {
      if (attempt === ATTEMPTS_MAX) throw new Error(`cannot publish in ${this.#name}: ${this.#failures}`);
      await this.publish();
    }
  }

  /** Must be called just before a node is killed. */
  expectLoss(nodeId: string): void {
    for (const member of this.#members) if (member.client.nodeId === nodeId) member.lostNodeId = nodeId;
  }

  /** How many members of the killed node have yet to subscribe again and catch up. */
  get away(): number {
    return this.#members.filter(({ lostNodeId }) => lostNodeId !== undefined).length;
  }

  get faults(): string[] {
    return this.#members.flatMap(({ client, received }) => {
      const fault = faultIn(received, this.#acknowledged);
      return fault === undefined ? [] : [`${client.userId} in ${this.#name} ${fault}`];
    });
  }

  get tally(): Tally {
    const acknowledged = this.#acknowledged.length, failures = this.#failures;
    return { acknowledged, failures, caughtUp: this.#caughtUp, disconnects: this.#disconnects };
  }

  async #add(urls: readonly string[]): Promise<void> {
    const client = await connect(urls, {
      clock,
      connectTimeoutMs: PATIENCE_MS,
    });
    const member: Member = { client, received: [], lostNodeId: undefined },
      channel = client.channel(this.#name);
    const isReturning = (): boolean => member.lostNodeId !== undefined && member.lostNodeId !== client.nodeId;
    this.#members.push(member);
    client.on("disconnect", ({ code, reason }) => {
      if (client.nodeId !== member.lostNodeId) this.#disconnects.push(`${code} ${reason}`);
    });
    channel.on("message", (text) => {
      member.received.push(parseInt(text as string));
      if (isReturning()) this.#caughtUp++;
    });
    channel.on("subscribed", () => {
      if (isReturning()) member.lostNodeId = undefined;
    });
    await channel.subscribe();
  }
}
