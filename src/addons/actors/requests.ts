import { isBytes } from "../../lib/bytes.ts";
import { type ErrorReason, FlotillaError, shown } from "../../lib/errors.ts";
import { isPromise } from "../../lib/is_promise.ts";
import { carriedError, errorOf } from "../../peers/rpc/errors.ts";
import type { AnyActor } from "./actor.ts";
import { type Answers, isFailure, type Replied } from "./answers.ts";
import { SERVER_CALLS } from "./call_memory.ts";
import type { Commits } from "./commits.ts";
import type { Handlers, Invocation } from "./handlers.ts";
import type { Life } from "./life.ts";
import { type Asking, type Data, type Origin, ownData, type Reply } from "./peers.ts";
import type { Screening } from "./screening.ts";
import type { State } from "./state.ts";
import type { Turn } from "./turn.ts";

interface Parts {
  readonly key: string;
  readonly life: Life;
  readonly turn: Turn;
  readonly handlers: Handlers;
  readonly state: State;
  readonly commits: Commits;
  readonly answers: Answers;
  readonly screening: Screening;
}

/** Answers servers, each once the writes of its handler are kept. An answer of null says that nothing was done. */
export class Requests {
  readonly #parts: Parts;
  /** Rejects those that have no reply yet. */
  readonly #open = new Set<(failure: unknown) => void>();

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  request({ data, id }: Asking): Promise<Data | null> {
    if (this.#parts.handlers.actor?.onRequest === undefined) {
      throw this.#refusal("unsupported", "its class has no onRequest", "no-handler");
    }
    const call = (actor: AnyActor): unknown => actor.onRequest?.(ownData(data));
    return this.#ask({ name: "onRequest", call }, id, (result = "") => {
      // The handler may reuse its array while the reply is held.
      if (typeof result === "string" || isBytes(result)) return ownData(result);
      const rule = `onRequest must return text or a Uint8Array, not ${shown(result)}`;
      return carriedError(this.#refusal("handler-failed", rule));
    });
  }

  async call({ data, id, version }: Asking): Promise<Data | null> {
    const { screening, turn, state } = this.#parts;
    const name = "a server call";
    if (id !== undefined && state.serverCalls.find(id, 0) !== undefined) {
      return await this.#ask({ name, call: undefined }, id);
    }
    const screened = screening.screen("serverCalls", data, version);
    const checked = isPromise(screened) ? await screened : screened;
    if (checked === null) return null;
    // A call that reaches no function may be made again under its id.
    if (typeof checked.refusal === "string") return checked.refusal;
    if (checked.refusal !== undefined) throw errorOf(checked.refusal);
    return await this.#ask({ name, call: (actor) => checked.run(actor, turn) }, id);
  }

  /** Without `call`, only a repeat is answered. */
  #ask(
    { name, call }: { name: string; call: Invocation["call"] | undefined },
    id: string | undefined,
    replyOf?: (result: unknown) => Reply,
  ): Promise<Data | null> {
    const { life, turn, state, commits, answers } = this.#parts;
    const origin: Origin | undefined = id === undefined ? undefined : [id, 0];
    return new Promise((resolve, reject) => {
      let replied: Replied = (reply) => {
        this.#open.delete(reject);
        // An id must outlast this instance, even if its call has written nothing.
        if (origin !== undefined) state.changed();
        commits.hold((failure) => {
          if (failure !== undefined) reject(failure);
          else if (isFailure(reply)) reject(errorOf(reply));
          else resolve(reply);
        });
      };
      void turn.next(() => {
        const memory = state.serverCalls;
        const isRepeat = origin !== undefined && answers.isRepeat(memory, origin);
        if (!life.isRunning || (call === undefined && !isRepeat)) return resolve(null);
        if (origin !== undefined && !isRepeat && memory.isFull) return reject(this.#tooManyIds());
        this.#open.add(reject);
        if (isRepeat) return answers.repeat(memory, origin, (reply) => replied(this.#forRepeat(reply)));
        if (origin !== undefined) replied = answers.remember(memory, origin, replied);
        answers.invoke({ name, call: call as Invocation["call"] }, replied, replyOf);
      });
    });
  }

  /** No repeat can finish a handler that was cut short. A caller would go on after `node-lost`, until the id has expired. */
  #forRepeat(reply: Reply): Reply {
    if (!isFailure(reply) || reply.code !== "node-lost") return reply;
    const why =
      "a crash or a handover has cut the handler of this id short; what it had written until then is kept";
    return carriedError(this.#refusal("handler-failed", why));
  }

  #tooManyIds(): FlotillaError {
    const { bytesMax, repeatMs } = SERVER_CALLS;
    const why = `the calls with an id of the last ${repeatMs} ms have ${bytesMax} bytes with their replies`;
    return this.#refusal("backpressure", `${why}; try again later`);
  }

  #refusal(code: FlotillaError["code"], why: string, reason?: ErrorReason): FlotillaError {
    return new FlotillaError(code, `cannot get a reply from the actor ${shown(this.#parts.key)}: ${why}`, {
      reason,
    });
  }

  end(failure: FlotillaError): void {
    for (const reject of this.#open) reject(failure);
  }
}
