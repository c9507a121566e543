import { hasCode } from "../../lib/errors.ts";
import type { NodeRequestOptions } from "./contract.ts";
import { type CarriedError, carriedError, errorOf } from "./errors.ts";
import { NodeRequests, type NodeRequestsContext } from "./node_requests.ts";

/** By the name of the request. */
export type Handlers = Readonly<Record<string, (args: never) => unknown>>;

export type ArgsOf<Of extends Handlers, Name extends keyof Of> = Parameters<Of[Name]>[0];
export type AnswerOf<Of extends Handlers, Name extends keyof Of> = Awaited<ReturnType<Of[Name]>>;

type Answer =
  | { readonly value?: unknown }
  | { readonly error: CarriedError };

/**
 * Node-to-node RPC for channel operations. Arguments and results are JSON values. If the called handler
 * throws a `FlotillaError`, the calling node gets an error with the same code and message.
 */
export class ChannelRequests<Of extends Handlers> {
  readonly #nodeId: string;
  readonly #handlers: Of;
  readonly #requests: NodeRequests;

  constructor(context: NodeRequestsContext, handlers: Of) {
    this.#nodeId = context.links.nodeId;
    this.#handlers = handlers;
    this.#requests = new NodeRequests(context);
    for (const [name, handler] of Object.entries(handlers)) {
      this.#requests.handle(name, async (data) => {
        let answer: Answer;
        try {
          answer = { value: await handler(JSON.parse(String(data)) as never) };
        } catch (thrown) {
          answer = { error: carriedError(thrown) };
        }
        return JSON.stringify(answer);
      });
    }
  }

  /** Calls the handler `name` of a node, which may be this one. */
  async call<Name extends keyof Of & string>(
    nodeId: string,
    name: Name,
    args: ArgsOf<Of, Name>,
    options?: NodeRequestOptions,
  ): Promise<AnswerOf<Of, Name>> {
    if (nodeId === this.#nodeId) {
      // Defer the handler, because it may change a channel's members. The caller may be a `message` listener
      // or a sink, which runs while this node is delivering a publication to those members.
      await Promise.resolve();
      return await this.#handlers[name]?.(args as never) as AnswerOf<Of, Name>;
    }
    const answer = JSON.parse(
      String(await this.#requests.request(nodeId, name, JSON.stringify(args), options)),
    ) as Answer;
    if ("error" in answer) throw errorOf(answer.error);
    return answer.value as AnswerOf<Of, Name>;
  }

  stop(): void {
    this.#requests.stop();
  }
}

/**
 * Handles one node's error in a query to several nodes. Ignores the error if that node is lost or has timed
 * out. Rethrows `backpressure` and `not-running`, because ignoring these errors would leave a reachable node
 * out of the result.
 */
export function skipUnreachable(thrown: unknown): void {
  if (hasCode(thrown, "backpressure") || hasCode(thrown, "not-running")) throw thrown;
}
