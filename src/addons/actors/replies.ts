import type { Context } from "./context.ts";
import type { NumberedReply } from "./peers.ts";
import type { Sending } from "./sending.ts";

/** The calls and awaited messages of an instance's clients whose handlers are asynchronous. Their replies come too late for a receipt. */
export class LateReplies {
  readonly #context: Context;
  readonly #sending: Pick<Sending, "poke">;
  /** The numbers of the calls, by the id of their attachment. */
  readonly #pending = new Map<string, Set<number>>();

  constructor(context: Context, sending: Pick<Sending, "poke">) {
    this.#context = context;
    this.#sending = sending;
  }

  /** Returns the numbers of the calls whose replies the attachment may still expect. */
  pendingOf(id: string): number[] | undefined {
    const numbers = this.#pending.get(id);
    return numbers && [...numbers];
  }

  isPending(id: string, number: number): boolean {
    return this.#pending.get(id)?.has(number) === true;
  }

  expect(id: string, number: number): void {
    this.#pending.set(id, (this.#pending.get(id) ?? new Set<number>()).add(number));
  }

  /** Never rejects. If the reply does not arrive, the attachment's next receipt lacks the call, which fails it. */
  async send(nodeId: string, id: string, reply: NumberedReply): Promise<void> {
    const hasArrived = await this.#context.peers.ask(nodeId, "reply", { id, reply }).catch(() => false);
    const numbers = this.#pending.get(id);
    numbers?.delete(reply[0]);
    if (numbers?.size === 0) this.#pending.delete(id);
    if (!hasArrived) this.#sending.poke({ nodeId, id });
  }
}
