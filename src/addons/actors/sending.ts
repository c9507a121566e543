import { isBytes } from "../../lib/bytes.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { arrived, type Outcome } from "../../lib/outcome.ts";
import { sizeOf } from "../../protocol/contract.ts";
import type { ActorConnection } from "./actor.ts";
import type { Commits } from "./commits.ts";
import { type Context, settlesWithin } from "./context.ts";
import { type Data, ownData } from "./peers.ts";
import type { Turn } from "./turn.ts";

/** How many bytes of messages may wait for the end of one `onConnect`. */
export const GREETING_BYTES_MAX = 16_777_216;
const OUTPUT_BYTES = 256;
/**
 * How long a message may take to a client, in ms: enough for 16 MiB at 256 kbit/s. A client that has stopped reading is
 * closed earlier, by its heartbeat or its full outbox.
 */
export const SLOW_CLIENT_MS = 600_000;

export interface Message {
  readonly data: Data;
  /** Whether it comes from the `onConnect` of its one recipient, who gets it even if that refuses her. */
  isGreeting: boolean;
}

export interface Recipient {
  readonly connection: ActorConnection;
  readonly phase: "expected" | "greeting" | "admitted" | "closed";
  /** Its present attachment. */
  id: string;
  nodeId: string;
  /** The messages that wait for its admission, and their size. Undefined once it is admitted. */
  backlog: Message[] | undefined;
  backlogBytes: number;
  /** It gets no more messages, but the actor still takes those that it has sent. */
  hasMissed: boolean;
  delivery: Promise<unknown> | undefined;
}

/** Makes an attachment call its host. */
export type Poke = (nodeId: string, id: string) => void;

interface Parts {
  readonly key: string;
  readonly turn: Turn;
  readonly commits: Commits;
}

/** Takes the messages of an instance to its clients. */
export class Sending {
  readonly #context: Context;
  readonly #parts: Parts;
  readonly #poke: Poke;
  #heldBytes = 0;

  constructor(context: Context, parts: Parts, poke: Poke) {
    this.#context = context;
    this.#parts = parts;
    this.#poke = poke;
  }

  /** Delivers a message once all earlier writes are kept. Returns undefined if it has no recipients. */
  send(recipients: readonly Recipient[], given: string | Uint8Array): Message | undefined {
    const { cluster, memory, budget } = this.#context;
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
    if (recipients.length === 0) return undefined;
    if (this.#heldBytes > budget.outgoing.bytesMax) {
      throw this.#refusal("backpressure", "too many messages wait; await storage.sync()");
    }
    this.#heldBytes += bytes;
    memory.add(bytes);
    const message: Message = { data, isGreeting: false };
    let isUndone = false;
    this.#parts.turn.onUndo(() => isUndone = true);
    this.#parts.commits.hold((failure) => {
      this.#heldBytes -= bytes;
      memory.give(bytes);
      if (failure !== undefined || isUndone) return;
      void this.deliver(recipients.filter((each) => !this.#holdsBack(each, message)), data, false);
    });
    return message;
  }

  /** A greeting only waits behind other messages, so that a client gets all in their order. */
  #holdsBack(recipient: Recipient, message: Message): boolean {
    const { backlog, phase } = recipient;
    if (backlog === undefined || (message.isGreeting && backlog.length === 0)) return false;
    if (phase === "closed" || recipient.hasMissed) return true;
    backlog.push(message);
    recipient.backlogBytes += message.data.length + OUTPUT_BYTES;
    if (recipient.backlogBytes > GREETING_BYTES_MAX) this.#miss(recipient);
    return true;
  }

  /** Delivers what has waited for a client's admission. */
  admit(recipient: Recipient): void {
    for (const { data } of recipient.backlog ?? []) void this.deliver([recipient], data, false);
    recipient.backlog = undefined;
  }

  /** Of what has waited for a client that will not be admitted, only delivers the greetings. */
  refuse(recipient: Recipient): void {
    for (const { data, isGreeting } of recipient.backlog?.splice(0) ?? []) {
      if (isGreeting) void this.deliver([recipient], data, false);
    }
  }

  #miss(recipient: Recipient): void {
    recipient.hasMissed = true;
    this.poke(recipient);
  }

  poke({ nodeId, id }: Pick<Recipient, "nodeId" | "id">): void {
    this.#poke(nodeId, id);
  }

  /** Makes an attachment fetch its close. */
  pokeAfterMessages(recipient: Recipient): void {
    void Promise.resolve(this.beforeClose(recipient.delivery)).then(() => this.poke(recipient));
  }

  /** Messages wait long for a slow client, but it must not put off its close by not reading. */
  beforeClose(delivery: Promise<unknown> | undefined): Promise<unknown> | undefined {
    const { clock, cluster } = this.#context;
    return delivery && settlesWithin(clock, cluster.node.options.deliveryTimeoutMs, delivery);
  }

  #refusal(code: FlotillaError["code"], why: string): FlotillaError {
    return new FlotillaError(code, `cannot send from the actor ${shown(this.#parts.key)}: ${why}`);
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
        this.#miss(each);
      }
    };
    const ids = recipients.map(({ connection }) => connection.id);
    const options = { acknowledge, timeoutMs: SLOW_CLIENT_MS };
    const delivery = router.deliver(ids, data, options, this.#context.budget.outgoing).then(
      check,
      () => check(),
    );
    for (const each of recipients) each.delivery = delivery;
    return delivery;
  }
}
