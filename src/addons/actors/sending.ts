import { isBytes } from "../../lib/bytes.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { arrived, type Outcome } from "../../lib/outcome.ts";
import { sizeOf } from "../../protocol/contract.ts";
import type { ActorConnection } from "./actor.ts";
import type { Commits } from "./commits.ts";
import type { Context } from "./context.ts";
import { type Data, ownData } from "./peers.ts";

/** How many bytes of an instance's messages may wait for a commit. */
export const HELD_BYTES_MAX = 16_777_216;
const OUTPUT_BYTES = 256;
/**
 * How long a message may take to a client, in ms: enough for 16 MiB at 256 kbit/s. A client that has stopped reading is
 * closed earlier, by its heartbeat or its full outbox.
 */
export const SLOW_CLIENT_MS = 600_000;

export interface Recipient {
  readonly connection: ActorConnection;
  /** Its present attachment. */
  id: string;
  nodeId: string;
  /** It gets no more messages, but the actor still takes those that it has sent. */
  hasMissed: boolean;
  delivery: Promise<unknown> | undefined;
}

/** The instance, as its messages see it. */
interface Owner {
  readonly key: string;
  readonly commits: Commits;
  poke(nodeId: string, id: string): void;
}

/** Takes the messages of an instance to its clients. */
export class Sending {
  readonly #context: Context;
  readonly #owner: Owner;
  #heldBytes = 0;

  constructor(context: Context, owner: Owner) {
    this.#context = context;
    this.#owner = owner;
  }

  /** Delivers a message once all earlier writes are kept. */
  send(recipients: readonly Recipient[], given: string | Uint8Array): void {
    const { cluster, memory } = this.#context;
    const { messageBytesMax } = cluster.node.options;
    if (typeof given !== "string" && !isBytes(given)) {
      const rule = `a message must be text or a Uint8Array, not ${shown(given)}; use JSON.stringify()`;
      throw this.#refusal("invalid-option", rule);
    }
    const data = ownData(given);
    const bytes = data.length + OUTPUT_BYTES;
    if (3 * data.length > messageBytesMax && sizeOf(data) > messageBytesMax) {
      throw this.#refusal("too-large", `a message may have ${messageBytesMax} bytes (messageBytesMax)`);
    }
    if (recipients.length === 0) return;
    if (this.#heldBytes > HELD_BYTES_MAX) {
      throw this.#refusal("backpressure", "too many messages wait; await storage.sync()");
    }
    this.#heldBytes += bytes;
    memory.add(bytes);
    this.#owner.commits.hold((failure) => {
      this.#heldBytes -= bytes;
      memory.give(bytes);
      if (failure === undefined) void this.deliver(recipients, data, false);
    });
  }

  #refusal(code: FlotillaError["code"], why: string): FlotillaError {
    return new FlotillaError(code, `cannot send from the actor ${shown(this.#owner.key)}: ${why}`);
  }

  /** Delivers a message at once. Never rejects. */
  deliver(given: readonly Recipient[], data: Data, acknowledge: boolean): Promise<unknown> {
    const { nodeId, node: { router } } = this.#context.cluster;
    const bytes = sizeOf(data);
    const recipients: Recipient[] = [];
    for (const each of given) {
      if (each.hasMissed) continue;
      const hasTaken = !acknowledge && each.nodeId === nodeId &&
        router.offer(each.connection.id, data, bytes);
      if (!hasTaken) recipients.push(each);
    }
    if (recipients.length === 0) return Promise.resolve();
    const check = (outcomes?: ReadonlyMap<string, Outcome>): void => {
      for (const each of recipients) {
        if (each.hasMissed || arrived(outcomes?.get(each.connection.id) ?? "not-found")) continue;
        each.hasMissed = true;
        this.#owner.poke(each.nodeId, each.id);
      }
    };
    const ids = recipients.map(({ connection }) => connection.id);
    const options = { acknowledge, timeoutMs: SLOW_CLIENT_MS };
    const delivery = this.#context.cluster.deliver(ids, data, options).then(check, () => check());
    for (const each of recipients) each.delivery = delivery;
    return delivery;
  }
}
