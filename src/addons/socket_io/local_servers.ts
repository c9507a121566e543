import type { Node } from "../../node/node.ts";
import type { Cluster } from "../../node/contract.ts";
import { ByteBudget } from "../../lib/byte_budget.ts";
import type { Bytes } from "../../lib/bytes.ts";
import { decodeCbor, encodeCbor } from "../../lib/codec/cbor.ts";
import type { Timer } from "../../lib/clock.ts";
import { FlotillaError, hasCode, reasonOf } from "../../lib/errors.ts";
import { isPromise } from "../../lib/is_promise.ts";
import { MESSAGE_BYTES_MAX_DEFAULT } from "../../lib/limits.ts";
import { Scheduler } from "../../lib/load/scheduler.ts";
import { Conversions } from "./conversions.ts";
import { decodeValue, encodeValue } from "./values.ts";

/** Socket.IO servers send all their messages to each other as node-to-node requests with this name. */
const REQUEST = "socket.io";
/**
 * A batch is sent at once when it exceeds this many bytes. A smaller batch is usually sent in a microtask.
 */
export const BATCH_BYTES_MAX = 1_048_576;
/**
 * With this many requests in flight, `sendBatch()` no longer sends a batch early. Each batch goes to all nodes, so
 * frequent early batches would reach the request limit of a slow node, and that node would miss events.
 */
const EARLY_REQUESTS_MAX = 1_000;
/**
 * The timeout for a message to another node. It rarely expires, because the cluster usually detects a lost
 * node much earlier.
 */
export const DELIVERY_MS = 60_000;
/**
 * The maximum total size, in bytes, of the messages that await an answer from other nodes. This limit matters
 * at startup, when messages pile up until the peers connect. It is also reached if several peers have a full
 * backlog. With one slow peer, `waitingBytesMax` and `BACKLOG_BYTES_MAX` apply first, unless messages are very long.
 * `serverSideEmitWithAck` events have a separate budget of the same size: see `listenerBudget`.
 */
const UNANSWERED_BYTES_MAX = 67_108_864;
/** What a delivery to a local socket counts for the scheduler. */
const TARGET_STEPS = 4;
/** The maximum total size of the received batches that wait for their turn, in bytes. */
const BACKLOG_BYTES_MAX = 33_554_432;
/**
 * How many bytes each waiting batch counts in addition to its length. Without this, 32 MiB of short batches would
 * take 700 MB of memory. The real overhead is five times as high, but counting all of it would leave too little room
 * for the batches that several peers send during a short pause of this node.
 */
const BATCH_OVERHEAD_BYTES = 512;
/** The warning that is logged if a server does not answer. */
export const ANSWERS_MISSING = "answers of other Socket.IO servers are missing";

/** The part of the cluster API that the adapter needs. The result of `createCluster()` implements it. */
export interface AdapterCluster
  extends
    Pick<Cluster, "nodeId" | "onNodeRequest" | "requestNode" | "requestNodes">,
    Partial<Pick<Cluster, "log">> {
  /** @internal */
  readonly node: Pick<Node, "clock" | "logger" | "random" | "options" | "lifecycle" | "rpc">;
}

/** One namespace of a Socket.IO server in this process. */
export interface LocalNamespace<Message> {
  /** The name of the namespace. */
  readonly namespace: string;
  /**
   * Handles a message that another server, on node `nodeId`, sent to this namespace. Returns the answer,
   * or undefined if there is none. `arrivedAt` is the `Clock.now()` at which the message reached this node.
   */
  receive(message: Message, nodeId: string, arrivedAt: number): unknown;
  /** Estimates how many local sockets a message affects. If this method is missing, the estimate is 0. */
  countTargets?(message: Message): number;
}

/** What the other servers have answered. */
export interface Answers<Answer> {
  readonly answers: readonly Answer[];
  /** How many nodes have not answered in time, or could not be asked. */
  readonly silent: number;
  /** The ids of the nodes that went down before they answered. They do not count as `silent`. */
  readonly lost: readonly string[];
}

type Reply = string | Bytes | FlotillaError;
/** By nodeId. */
type Replies = ReadonlyMap<string, Reply>;

/**
 * A message in a batch. `sender` is an id that `join()` has returned, and `lastId` is the highest such id at the time
 * of sending. Both have a meaning only on the sending node.
 */
type Envelope = readonly [sender: number, namespace: string, message: Uint8Array, lastId: number];

/**
 * The Socket.IO servers of this process that use one cluster. Sends their messages to the servers of all
 * nodes, in order, and dispatches incoming messages. Messages between two servers in this process also go
 * through the cluster.
 */
export class LocalServers<Message> {
  /** Paces the answers to the `fetchSockets()` calls of other servers. */
  readonly encodings: Conversions;
  /** Paces the decoding of the answers to this node's `fetchSockets()` calls. */
  readonly decodings: Conversions;
  /**
   * The budget for unanswered `serverSideEmitWithAck` events. It is separate, so that a slow listener cannot use up
   * the budget of all other messages.
   */
  readonly listenerBudget: ByteBudget;
  readonly #cluster: AdapterCluster;
  readonly #byName = new Map<string, Map<number, LocalNamespace<Message>>>();
  readonly #unanswered: ByteBudget;
  /** The messages in flight. Each promise resolves when the nodes have answered or failed. */
  readonly #deliveries = new Set<Promise<unknown>>();
  readonly #backlogBudget: ByteBudget;
  /** By nodeId. Each promise resolves when the latest batch from that node is handled, even if handling fails. */
  readonly #newestBatches = new Map<string, Promise<unknown>>();
  #stopListening: (() => void) | undefined;
  #lastId = 0;
  #batch: Envelope[] = [];
  #batchBytes = 0;
  #batchTimer: Timer | undefined;
  #batchSent: PromiseWithResolvers<void> | undefined;
  #requestsInFlight = 0;

  constructor(cluster: AdapterCluster) {
    this.#cluster = cluster;
    this.#unanswered = budgetOf(cluster, UNANSWERED_BYTES_MAX);
    this.listenerBudget = budgetOf(cluster, UNANSWERED_BYTES_MAX);
    this.#backlogBudget = budgetOf(cluster, BACKLOG_BYTES_MAX);
    this.encodings = new Conversions(cluster.node.clock);
    this.decodings = new Conversions(cluster.node.clock);
    cluster.node.rpc.isolate(REQUEST);
    // Does not wait for later messages, because an application that keeps emitting would delay the shutdown.
    cluster.node.lifecycle.beforeStop(() => {
      this.#flush();
      return Promise.all(this.#deliveries);
    });
  }

  /** Registers a server's namespace. Returns the `sender` id to pass to `tell()` and `ask()`. */
  join(local: LocalNamespace<Message>): number {
    const id = ++this.#lastId;
    const { namespace } = local;
    this.#stopListening ??= this.#cluster.onNodeRequest(
      REQUEST,
      (data, { nodeId }) => this.#receive(data, nodeId),
    );
    const locals = this.#byName.get(namespace);
    if (locals === undefined) this.#byName.set(namespace, new Map([[id, local]]));
    else locals.set(id, local);
    return id;
  }

  /** Undoes `join()`. Idempotent. */
  leave(id: number, namespace: string): void {
    const locals = this.#byName.get(namespace);
    locals?.delete(id);
    if (locals?.size === 0) this.#byName.delete(namespace);
    if (this.#byName.size > 0) return;
    this.#stopListening?.();
    this.#stopListening = undefined;
  }

  /**
   * Sends a message to `namespace` on all servers except `sender`. Throws if the message cannot be encoded.
   */
  tell(sender: number, namespace: string, message: Message): void {
    const encoded = encodeValue(message);
    // A very long message gets its own batch, so that no other message is lost if a node refuses the batch as
    // too large.
    if (encoded.byteLength > BATCH_BYTES_MAX) this.#flush();
    this.#batch.push([sender, namespace, encoded, this.#lastId]);
    this.#batchBytes += namespace.length + encoded.byteLength;
    if (this.#batchBytes > BATCH_BYTES_MAX) this.#flush();
    else if (this.#batch.length === 1) this.#flushLater();
  }

  /**
   * Like `tell()`, but resolves with the answers. Leaves out servers that do not answer in time. The message
   * counts towards `budget` until all nodes have answered or timed out.
   */
  ask<Answer>(
    sender: number,
    namespace: string,
    message: Message,
    timeoutMs: number,
    budget: ByteBudget = this.#unanswered,
  ): Promise<Answers<Answer>> {
    const encoded = encodeValue(message);
    this.#flush();
    const delivery = this.#send([[sender, namespace, encoded, this.#lastId]], timeoutMs, budget);
    this.track(delivery);
    return delivery.then((replies) => {
      this.#logFailures(ANSWERS_MISSING, [...replies.values()]);
      return answersIn<Answer>(replies);
    });
  }

  /**
   * Resolves when the messages that `tell()` has collected are sent. Does not send them early, because a request for
   * each call could exceed the node's request limit.
   */
  async batchSent(): Promise<void> {
    if (this.#batch.length > 0) await (this.#batchSent ??= Promise.withResolvers()).promise;
  }

  /** Like `batchSent()`, but sends the messages at once, unless `EARLY_REQUESTS_MAX` requests are in flight. */
  async sendBatch(): Promise<void> {
    const sent = this.batchSent();
    if (this.#requestsInFlight < EARLY_REQUESTS_MAX) this.#flush();
    await sent;
  }

  /** Resolves when the messages that have arrived from node `nodeId` so far are handled. */
  async caughtUpWith(nodeId: string): Promise<void> {
    await this.#newestBatches.get(nodeId);
  }

  /** Resolves when the messages that have reached this node so far are handled. */
  caughtUp(): Promise<void> {
    return this.#inOrder((function* () {})());
  }

  /** Runs `job` after the batches that have arrived so far. */
  #inOrder<Result>(job: Generator<number, Result>): Promise<Result> {
    return Scheduler.of(this.#cluster.node.clock).finish("delivery", this, job);
  }

  /** Makes a shutdown wait for `delivery`. `delivery` must not reject. */
  track(delivery: Promise<unknown>): void {
    if (this.#deliveries.has(delivery)) return;
    this.#deliveries.add(delivery);
    void delivery.then(() => this.#deliveries.delete(delivery));
  }

  /**
   * Lets the batch collect messages for longer while many requests are in flight: 1 ms with 4 of them, and 5 ms with
   * 100. Otherwise, a busy node would encrypt one request per event and fall further behind. An `await` after every
   * `emit()` would also exceed the node's request limit.
   */
  #flushLater(): void {
    const delayMs = Math.floor(Math.sqrt(this.#requestsInFlight) / 2);
    if (delayMs === 0) queueMicrotask(() => this.#flush());
    else this.#batchTimer = this.#cluster.node.clock.timer(delayMs, () => this.#flush());
  }

  #flush(): void {
    this.#batchTimer?.cancel();
    const batch = this.#batch;
    this.#batch = [];
    this.#batchBytes = 0;
    if (batch.length === 0) return;
    const delivery = this.#send(batch, DELIVERY_MS, this.#unanswered).then((replies) => {
      // A node whose handler failed has logged the error, and may have handled all events.
      const others = [...replies.values()].filter((reply) => !hasCode(reply, "handler-failed"));
      this.#logFailures("other Socket.IO servers may have missed events", others);
    });
    this.track(delivery);
    this.#batchSent?.resolve();
    this.#batchSent = undefined;
  }

  #logFailures(warning: string, replies: readonly Reply[]): void {
    for (const { message } of replies.filter(isFailure)) {
      this.#cluster.node.logger.warn(warning, { reason: message });
    }
  }

  /** Resolves with the replies and errors of all nodes, or with this node's error if it cannot send. Never rejects. */
  async #send(batch: readonly Envelope[], timeoutMs: number, budget: ByteBudget): Promise<Replies> {
    const failed = (error: FlotillaError): Replies => new Map([[this.#cluster.nodeId, error]]);
    const bytes = encodeCbor(batch);
    if (!budget.take(bytes.byteLength)) {
      return failed(
        new FlotillaError("backpressure", "cannot send to other nodes: too much data is waiting"),
      );
    }
    this.#requestsInFlight++;
    try {
      return await this.#cluster.requestNodes(REQUEST, bytes, { timeoutMs });
    } catch (thrown) {
      return failed(
        thrown instanceof FlotillaError ? thrown : new FlotillaError("not-running", reasonOf(thrown)),
      );
    } finally {
      this.#requestsInFlight--;
      budget.give(bytes.byteLength);
    }
  }

  /** Passes a batch of messages from node `nodeId` to the local namespaces. Returns their answers, if any. */
  async #receive(data: string | Bytes, nodeId: string): Promise<string | Bytes> {
    if (typeof data === "string") {
      throw new FlotillaError(
        "malformed",
        "cannot read a Socket.IO message: expected a binary batch, got text",
      );
    }
    // The node also gets its own batches, which usually concern no server here. In the backlog, they would crowd
    // out the events of other nodes, and delay the answers to this node's calls.
    if (nodeId === this.#cluster.nodeId && !this.#hasReceiver(data)) return "";
    if (!this.#backlogBudget.take(data.byteLength + BATCH_OVERHEAD_BYTES)) {
      throw new FlotillaError("backpressure", "cannot handle events of Socket.IO: too many are waiting");
    }
    const handled = this.#inOrder(this.#handleBatch(data, nodeId, this.#cluster.node.clock.now()));
    const ended = handled.catch(() => {}).then(() => {
      if (this.#newestBatches.get(nodeId) === ended) this.#newestBatches.delete(nodeId);
    });
    this.#newestBatches.set(nodeId, ended);
    const given = (await Promise.all(await handled)).filter((answer) => answer !== undefined);
    return given.length === 0 ? "" : encodeValue(given);
  }

  /** Whether a batch of this node has a message for a local server. */
  #hasReceiver(data: Bytes): boolean {
    const { nodeId } = this.#cluster;
    return (decodeCbor(data) as Envelope[]).some((envelope) =>
      this.#receiversOf(envelope, nodeId).length > 0
    );
  }

  /** Returns the local namespaces that get a message from node `nodeId`. */
  #receiversOf([sender, namespace, , lastId]: Envelope, nodeId: string): LocalNamespace<Message>[] {
    const receivers: LocalNamespace<Message>[] = [];
    for (const [id, local] of this.#byName.get(namespace) ?? []) {
      // A namespace that has joined after the message was sent may be the sender, closed and created again.
      if (nodeId !== this.#cluster.nodeId || (id !== sender && id <= lastId)) receivers.push(local);
    }
    return receivers;
  }

  /** Releases the batch's bytes as soon as it is handled, because the next batch may arrive before any microtask. */
  *#handleBatch(data: Bytes, nodeId: string, arrivedAt: number): Generator<number, unknown[]> {
    let heldBytes = data.byteLength + BATCH_OVERHEAD_BYTES;
    const release = (): void => {
      this.#backlogBudget.give(heldBytes);
      heldBytes = 0;
    };
    try {
      return yield* this.#dispatch(decodeCbor(data) as Envelope[], nodeId, arrivedAt, release);
    } finally {
      release();
    }
  }

  /**
   * Passes each message of a batch to its namespaces, and yields the cost. Returns the answers. Calls `onHandled`
   * before the last `yield`, which may suspend this generator until the next turn.
   */
  *#dispatch(
    envelopes: readonly Envelope[],
    nodeId: string,
    arrivedAt: number,
    onHandled: () => void,
  ): Generator<number, unknown[]> {
    const answers: unknown[] = [];
    const errors: unknown[] = [];
    for (const envelope of envelopes) {
      const [, , encoded] = envelope;
      let cost = 0;
      for (const local of this.#receiversOf(envelope, nodeId)) {
        try {
          const message = decodeValue(encoded) as Message;
          cost += local.countTargets?.(message) ?? 0;
          const answer = local.receive(message, nodeId, arrivedAt);
          // The answers may be awaited only in a later turn. An unhandled rejection would end the process.
          if (isPromise(answer)) answer.catch(() => {});
          answers.push(answer);
        } catch (thrown) {
          // Throws only after the loop, so that the rest of the batch is handled. The cluster logs the error.
          errors.push(thrown);
        }
      }
      if (envelope === envelopes.at(-1)) onHandled();
      yield Math.max(cost, 1) * TARGET_STEPS;
    }
    if (errors.length > 0) throw errors[0];
    return answers;
  }
}

/**
 * Returns a budget of `bytesMax`, or more if the application has raised `messageBytesMax`, so that one long message
 * leaves room for others. All budgets grow by the same amount, because the backlog of one slow receiver must not fill
 * its sender's budget.
 */
export function budgetOf(cluster: AdapterCluster, bytesMax: number): ByteBudget {
  return new ByteBudget(
    bytesMax + 2 * Math.max(cluster.node.options.messageBytesMax - MESSAGE_BYTES_MAX_DEFAULT, 0),
  );
}

/**
 * Whether `reply` means that the node's Socket.IO servers may have missed the message or failed to answer.
 */
function isFailure(reply: Reply): reply is FlotillaError {
  // These two codes are not failures, because there is no server to reach: `unsupported` (the node runs no
  // Socket.IO) and `node-lost`.
  return reply instanceof FlotillaError && reply.code !== "unsupported" && reply.code !== "node-lost";
}

function answersIn<Answer>(byNode: Replies): Answers<Answer> {
  const replies = [...byNode.values()];
  const lost = [...byNode.keys()].filter((nodeId) => hasCode(byNode.get(nodeId), "node-lost"));
  const answers = replies.flatMap((reply) =>
    reply instanceof Uint8Array ? decodeValue(reply) as Answer[] : []
  );
  return { answers, silent: replies.filter(isFailure).length, lost };
}
