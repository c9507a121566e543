import type { ByteBudget } from "../../lib/byte_budget.ts";
import { type Bytes, hex } from "../../lib/bytes.ts";
import { decodeCbor, encodeCbor } from "../../lib/codec/cbor.ts";
import { hasCode, reasonOf } from "../../lib/errors.ts";
import {
  type AdapterCluster,
  BATCH_BYTES_MAX,
  budgetOf,
  DELIVERY_MS,
  type LocalServers,
} from "./local_servers.ts";
import { checkDepth, decodeValue, encodeValue } from "./values.ts";

/** The name of the node-to-node requests that carry acknowledgements. */
const REQUEST = "socket.io acks";
/** The maximum total size of the acknowledgements that wait for one node, in bytes. */
const WAITING_BYTES_MAX = 67_108_864;

/** `eventId` is an id that `expect()` has returned, and `value` is encoded by `encodeValue()`. */
type Acknowledgement = readonly [eventId: string, value: Bytes];

interface Batch {
  readonly acknowledgements: Acknowledgement[];
  bytes: number;
}

/** Lets acknowledgements wait for earlier events. */
type Events = Pick<LocalServers<unknown>, "sendBatch" | "caughtUpWith">;

/** The batches for one node. */
interface Queue {
  readonly budget: ByteBudget;
  /** The newest batch, unless it is already in flight. */
  open?: Batch | undefined;
  /** Resolves when the newest batch has arrived or is lost. */
  sent: Promise<void>;
}

/**
 * Passes the acknowledgements of clients on to the servers that wait for them. At most one batch is in flight to
 * each node. Otherwise, a burst could overflow the queue to that node, or use up the request limit that
 * acknowledgements share with events.
 *
 * An acknowledgement waits for the events that its client's server has emitted before.
 */
export class Acknowledgements {
  readonly #cluster: AdapterCluster;
  readonly #events: Events;
  /** By the id of the event. */
  readonly #callbacks = new Map<string, (value: unknown, nodeId: string) => void>();
  /** By nodeId. Has no empty queues. */
  readonly #queues = new Map<string, Queue>();

  constructor(cluster: AdapterCluster, events: Events) {
    this.#cluster = cluster;
    this.#events = events;
    cluster.node.rpc.isolate(REQUEST);
    cluster.onNodeRequest(REQUEST, (batch, { nodeId }) => this.#receive(batch as Bytes, nodeId));
    cluster.node.lifecycle.beforeStop(() => Promise.all([...this.#queues.values()].map(({ sent }) => sent)));
  }

  /**
   * Returns a new id for an event. Calls `acknowledge` for each acknowledgement with that id, until `forget()`.
   * `nodeId` is the node of the acknowledging client.
   */
  expect(acknowledge: (value: unknown, nodeId: string) => void): string {
    const eventId = hex(this.#cluster.node.random.bytes(8));
    this.#callbacks.set(eventId, acknowledge);
    return eventId;
  }

  forget(eventId: string): void {
    this.#callbacks.delete(eventId);
  }

  /** Queues a client's acknowledgement for node `nodeId`. Never throws. */
  send(nodeId: string, eventId: string, value: unknown): void {
    // Encodes at once, although that can take 200 ms. A parsed value can take 50 times the memory of its JSON, so
    // a queue of values would let two hostile clients fill the heap.
    let encoded: Bytes;
    try {
      checkDepth(value);
      encoded = encodeValue(value);
    } catch {
      // Encoding fails if the client's value is nested too deeply. The acknowledgement then counts as missing.
      return;
    }
    const bytes = eventId.length + encoded.byteLength;
    const queue: Queue = this.#queues.get(nodeId) ??
      { budget: budgetOf(this.#cluster, WAITING_BYTES_MAX), sent: Promise.resolve() };
    this.#queues.set(nodeId, queue);
    if (!queue.budget.take(bytes)) return this.#warn("too much data is waiting");
    if (queue.open === undefined || queue.open.bytes + bytes > BATCH_BYTES_MAX) {
      const batch = queue.open = { acknowledgements: [], bytes: 0 };
      queue.sent = queue.sent.then(() => this.#sendBatch(nodeId, queue, batch));
    }
    queue.open.acknowledgements.push([eventId, encoded]);
    queue.open.bytes += bytes;
  }

  async #sendBatch(nodeId: string, queue: Queue, batch: Batch): Promise<void> {
    if (queue.open === batch) queue.open = undefined;
    await this.#events.sendBatch();
    try {
      await this.#cluster.requestNode(nodeId, REQUEST, encodeCbor(batch.acknowledgements), {
        timeoutMs: DELIVERY_MS,
      });
    } catch (thrown) {
      // Other errors mean that the node has gone, or that one of its callbacks has failed.
      if (hasCode(thrown, "backpressure") || hasCode(thrown, "too-large")) this.#warn(reasonOf(thrown));
    }
    queue.budget.give(batch.bytes);
    if (queue.budget.used === 0) this.#queues.delete(nodeId);
  }

  #warn(reason: string): void {
    this.#cluster.node.logger.warn("acknowledgements for another Socket.IO server were lost", { reason });
  }

  async #receive(batch: Bytes, nodeId: string): Promise<void> {
    await this.#events.caughtUpWith(nodeId);
    const errors: unknown[] = [];
    for (const [eventId, value] of decodeCbor(batch) as Acknowledgement[]) {
      try {
        this.#callbacks.get(eventId)?.(decodeValue(value), nodeId);
      } catch (thrown) {
        // Throws only after the loop, so that the rest of the batch is handled. The cluster logs the error.
        errors.push(thrown);
      }
    }
    if (errors.length > 0) throw errors[0];
  }
}
