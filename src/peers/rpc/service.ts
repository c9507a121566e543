/** Typed calls between nodes, on top of node requests. */
import type { Bytes } from "../../lib/bytes.ts";
import { FlotillaError, hasCode } from "../../lib/errors.ts";
import type { NodeRequestOptions } from "./contract.ts";
import { type CarriedError, carriedError, errorOf } from "./errors.ts";
import { type NodeRequestHandler, NodeRequests, type NodeRequestsContext } from "./node_requests.ts";

type Data = string | Bytes;

/** By the name of the call. `from` is the nodeId of the caller. */
export type Handlers = Readonly<Record<string, (args: never, from: string) => unknown>>;

export type ArgsOf<Of extends Handlers, Name extends keyof Of> = Parameters<Of[Name]>[0];
export type AnswerOf<Of extends Handlers, Name extends keyof Of> = Awaited<ReturnType<Of[Name]>>;

export type Answer = { readonly value?: unknown } | { readonly error: CarriedError };

/** How the calls of one service travel. Each is a wire format. */
export interface Encoding {
  topicOf(name: string): string;
  writeCall(name: string, args: unknown): Data;
  readCall(data: Data, topic: string): readonly [name: string, args: unknown];
  writeAnswer(answer: Answer): Data;
  readAnswer(data: Data): Answer;
}

/** The node requests that carry a service. A `Cluster` has them. */
export interface Carrier {
  readonly nodeId: string;
  onNodeRequest(topic: string, handler: NodeRequestHandler): unknown;
  requestNode(nodeId: string, topic: string, data: Data, options?: NodeRequestOptions): Promise<Data>;
}

/** The encoding for a new service. */
const JSON_CALLS: Encoding = {
  topicOf: (name) => name,
  writeCall: (_name, args) => JSON.stringify(args),
  readCall: (data, topic) => [topic, JSON.parse(String(data))],
  writeAnswer: (answer) => JSON.stringify(answer),
  readAnswer: (data) => JSON.parse(String(data)),
};

/** If a handler throws a `FlotillaError`, its caller gets one with the same code, reason and message. */
export class Service<Of extends Handlers> {
  readonly #carrier: Carrier;
  readonly #encoding: Encoding;
  readonly #handlers: Of | undefined;

  /** Without `handlers`, this node only calls. */
  constructor(carrier: Carrier, encoding: Encoding, handlers?: Of) {
    this.#carrier = carrier;
    this.#encoding = encoding;
    this.#handlers = handlers;
    for (const topic of new Set(Object.keys(handlers ?? {}).map((name) => encoding.topicOf(name)))) {
      carrier.onNodeRequest(topic, (data, { nodeId }) => this.#answer(topic, data, nodeId));
    }
  }

  async #answer(topic: string, data: Data, from: string): Promise<Data> {
    const [name, args] = this.#encoding.readCall(data, topic);
    const handler = this.#handlers?.[name] ?? unknownCall;
    let answer: Answer;
    try {
      answer = { value: await handler(args as never, from) };
    } catch (thrown) {
      answer = { error: carriedError(thrown) };
    }
    return this.#encoding.writeAnswer(answer);
  }

  /**
   * Calls the handler `name` of a node. If that is this one, nothing is encoded, and `options` do not apply. Rejects like
   * `requestNode()`, or as the handler does.
   */
  async call<Name extends keyof Of & string>(
    nodeId: string,
    name: Name,
    args: ArgsOf<Of, Name>,
    options?: NodeRequestOptions,
  ): Promise<AnswerOf<Of, Name>> {
    const encoding = this.#encoding;
    if (nodeId === this.#carrier.nodeId && this.#handlers !== undefined) {
      // Defer the handler, because it may change a channel's members. The caller may be a `message` listener
      // or a sink, which runs while this node is delivering a publication to those members.
      await Promise.resolve();
      return await this.#handlers[name]?.(args as never, nodeId) as AnswerOf<Of, Name>;
    }
    const reply = await this.#carrier.requestNode(
      nodeId,
      encoding.topicOf(name),
      encoding.writeCall(name, args),
      options,
    );
    const answer = encoding.readAnswer(reply);
    if ("error" in answer) throw errorOf(answer.error);
    return answer.value as AnswerOf<Of, Name>;
  }
}

/** A service in JSON on a link port of its own, and so with limits of its own. */
export class PortService<Of extends Handlers> extends Service<Of> {
  readonly #requests: NodeRequests;

  constructor(context: NodeRequestsContext, handlers: Of) {
    const requests = new NodeRequests(context);
    const carrier: Carrier = {
      nodeId: context.links.nodeId,
      onNodeRequest: (topic, handler) => requests.handle(topic, handler),
      requestNode: (nodeId, topic, data, options) => requests.request(nodeId, topic, data, options),
    };
    super(carrier, JSON_CALLS, handlers);
    this.#requests = requests;
  }

  stop(): void {
    this.#requests.stop();
  }
}

function unknownCall(): never {
  throw new FlotillaError("unsupported", "cannot get a reply: the node does not know this call; upgrade it", {
    reason: "older-node",
  });
}

/**
 * Handles one node's error in a query to several nodes. Ignores the error if that node is lost or has timed
 * out. Rethrows `backpressure` and `not-running`, because ignoring these errors would leave a reachable node
 * out of the result.
 */
export function skipUnreachable(thrown: unknown): void {
  if (hasCode(thrown, "backpressure") || hasCode(thrown, "not-running")) throw thrown;
}
