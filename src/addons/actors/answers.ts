import { FlotillaError, shown } from "../../lib/errors.ts";
import { type CarriedError, carriedError } from "../../peers/rpc/errors.ts";
import type { CallMemory, TakenCall } from "./call_memory.ts";
import { failureOf } from "./calls.ts";
import { type Context, lost } from "./context.ts";
import type { Handlers, Invocation } from "./handlers.ts";
import type { Origin, Reply } from "./peers.ts";
import type { State } from "./state.ts";
import type { Turn } from "./turn.ts";

/** Is called once, as soon as the reply is known. It must not leave before the writes so far are kept. */
export type Replied = (reply: Reply) => void;

interface Parts {
  readonly key: string;
  readonly turn: Turn;
  readonly handlers: Handlers;
  readonly state: Pick<State, "changes">;
}

/** Gets replies from the handlers of an instance, or for a repeated call from its memory. */
export class Answers {
  readonly #context: Context;
  readonly #parts: Parts;

  constructor(context: Context, parts: Parts) {
    this.#context = context;
    this.#parts = parts;
  }

  /** Whether a call must not be handled, because it may have been before. */
  isRepeat(memory: CallMemory, origin: Origin): boolean {
    const [caller, number] = origin;
    return memory.find(caller, number) !== undefined ||
      memory.mayHaveForgotten(origin, this.#context.time.wallTime());
  }

  /** Answers a call that was taken before. If its handler still runs, that happens later. */
  repeat(memory: CallMemory, [caller, number]: Origin, replied: Replied): void {
    const call = memory.find(caller, number);
    if (call?.waiting !== undefined) call.waiting.push(replied);
    else replied(call?.reply ?? lostReply(this.#parts.key));
  }

  /** Calls a handler for its reply. Must be called within `Turn.next()`. */
  invoke(
    invocation: Pick<Invocation, "name" | "call" | "cause">,
    replied: Replied,
    replyOf = (result: unknown): Reply => result as Reply,
  ): void {
    const { key, handlers } = this.#parts;
    const { name, call, cause } = invocation;
    handlers.invoke({
      name,
      call,
      cause,
      ended: (outcome, result) =>
        replied(outcome === "succeeded" ? replyOf(result) : carriedError(failureOf(key, name, outcome))),
    });
  }

  /**
   * Notes that a call is taken, in the record of its first writes. Returns the function that must get its reply, and that
   * passes it on to `replied` and to all who repeat the call.
   */
  remember(memory: CallMemory, [caller, number]: Origin, replied: Replied): Replied {
    const { turn, state } = this.#parts;
    const { changes } = state;
    const add = (): TakenCall => memory.add(caller, number, Math.floor(this.#context.time.wallTime()));
    const call = add();
    const waiting = call.waiting = [replied];
    let isDropped = false;
    turn.onDrop(() => {
      isDropped = true;
      memory.remove(call);
    });
    return (reply) => {
      call.waiting = undefined;
      if (!isDropped) memory.answer(call, reply, state.changes > changes);
      // Its write would be refused again, and each time the instance would restart.
      else if (isFailure(reply) && reply.code === "handler-failed") memory.answer(add(), reply, false);
      for (const each of waiting) each(reply);
    };
  }
}

export function isFailure(reply: Reply): reply is CarriedError {
  return typeof reply === "object" && "code" in reply;
}

export function lostReply(key: string): CarriedError {
  return carriedError(lost(key, "its reply is lost; the call may have taken effect"));
}

/** The reply to a call that needs a later class, while the actor cannot change to that. */
export function busyReply(key: string): CarriedError {
  const why =
    "the call needs a later version of its class, which must wait for a running job, or for a node that is ready; try again";
  return carriedError(
    new FlotillaError("unavailable", `cannot call the actor ${shown(key)}: ${why}`, {
      reason: "awaiting-upgrade",
    }),
  );
}
