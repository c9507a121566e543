/**
 * A cluster in one process over a real broker, in real time. Its nodes send numbered messages to each other's
 * clients, so that a test can detect lost, repeated and reordered ones.
 */
import { createCluster, type ServableCluster } from "../../../src/create.ts";
import type { ClusterOptions } from "../../../src/node/options.ts";
import { type Bytes, equalBytes, viewOf } from "../../../src/lib/bytes.ts";
import { every, sleep, systemClock } from "../../../src/lib/clock.ts";
import type { StreamResult } from "../../../src/delivery/stream/contract.ts";
import { FakeSink } from "../../support/fake_sink.ts";
import { scale } from "../../support/scale.ts";
import { until, within } from "../../support/until.ts";

/** The stream sends `PIECE_BYTES` bytes every `PIECE_MS` milliseconds: up to 3 MB/s. */
const PIECE_BYTES = 32_768;
const PIECE_MS = scale(40, 10);
/** The time between two messages from one node to another, in milliseconds. */
const SEND_MS = scale(20, 5);
/**
 * How long a node may take to start or stop on a busy machine. The first node also loads the client
 * libraries.
 */
const START_STOP_MS_MAX = 20_000;

/** The progress of the stream. Each byte is computed from its offset, so the receiver can verify the data. */
interface Streaming {
  /** How many bytes of the stream have arrived. */
  received: number;
  /** How many received pieces were repeated, altered or out of order. */
  wrong: number;
  ended: boolean;
  result: StreamResult | undefined;
}

/** Tracks the messages that one node sends to a client on another node. */
interface Flow {
  /** The sequence numbers of the received messages, in order of arrival. */
  readonly arrived: number[];
  /** The sequence numbers of the messages that were reported as delivered. */
  readonly delivered: number[];
  /** How many messages had an outcome other than `delivered`. */
  other: number;
  /** The sequence number of the next message. */
  next: number;
}

export interface BrokerNode {
  readonly cluster: ServableCluster;
  /** The node's log: warnings and errors, in order. */
  readonly said: string[];
}

export class BrokerCluster implements AsyncDisposable {
  readonly nodes: BrokerNode[] = [];
  /** A random name keeps this cluster apart from other clusters on the same brokers. */
  readonly #clusterName = crypto.randomUUID();
  readonly #flows = new Map<string, Flow>();
  #sending: { cancel(): void } | undefined;
  #waiting = 0;
  #streaming: Streaming | undefined;

  /** Starts a node and connects one client to it, named `clientOf(nodeId)`. */
  async add(nodeId: string, options: Omit<ClusterOptions, "nodeId">): Promise<BrokerNode> {
    const said: string[] = [];
    const note = (message: string, fields: object = {}): void =>
      void said.push(`${message} ${JSON.stringify(fields)}`);
    const cluster = createCluster({
      nodeId,
      clusterName: this.#clusterName,
      secret: "known to all nodes",
      raft: false,
      allowInMemory: true,
      logger: { debug() {}, info() {}, warn: note, error: note },
      ...options,
    });
    const sink = new FakeSink(systemClock);
    sink.onReceived = (data) => {
      const [from = "", number] = String(data).split("|");
      this.#flow(from, nodeId).arrived.push(Number(number));
      sink.received.length = 0;
    };
    const node = { cluster, said };
    this.nodes.push(node);
    await within(`${nodeId} to start`, cluster.start(), START_STOP_MS_MAX);
    cluster.registerConnection(clientOf(nodeId), { endpoint: "/ws" }, sink);
    return node;
  }

  /** Resolves when every node sees all nodes as up and knows which node owns each client. */
  async whole(limitMs = 15_000): Promise<void> {
    await until("every node to see all others as up", () => this.isWhole(), limitMs);
  }

  isWhole(): boolean {
    return this.nodes.every(({ cluster }) =>
      this.nodes.every(({ cluster: { nodeId } }) =>
        cluster.getConnectionNodeId(clientOf(nodeId)) === nodeId
      ) &&
      cluster.view().nodes.filter(({ status }) => status === "up").length === this.nodes.length
    );
  }

  /** Resolves when `count` nodes, by default all, have noticed that they cannot use one of their brokers. */
  async missesBroker(count: number = this.nodes.length): Promise<void> {
    await until(
      `${count} nodes to notice that a broker does not work`,
      () =>
        this.nodes.filter(({ cluster }) => (cluster.stats().links.transport["brokers-away"] ?? 0) > 0)
          .length >=
          count,
    );
  }

  /** Makes every node send messages to the clients of all other nodes, until `verdict()` is called. */
  talk(): void {
    this.#sending = every(systemClock, SEND_MS, () => {
      for (const { cluster } of this.nodes) {
        for (const { cluster: { nodeId: to } } of this.nodes) {
          if (to !== cluster.nodeId) this.#send(cluster, to);
        }
      }
    });
  }

  /**
   * Starts a stream from the first node to a client of the last one. The stream ends when `verdict()` is
   * called.
   */
  async stream(): Promise<void> {
    const first = this.nodes.at(0)?.cluster, last = this.nodes.at(-1)?.cluster;
    const streaming: Streaming = { received: 0, wrong: 0, ended: false, result: undefined };
    this.#streaming = streaming;
    const sink = new FakeSink(systemClock);
    sink.onReceived = (data) => {
      sink.received.length = 0;
      if (!sameBytes(data, piece(streaming.received / PIECE_BYTES))) streaming.wrong++;
      streaming.received += data.length;
    };
    last?.registerConnection(STREAM_CLIENT, { endpoint: "/ws" }, sink);
    await until(
      "the first node to know the stream's client",
      () => first?.getConnectionNodeId(STREAM_CLIENT) === last?.nodeId,
    );
    let sent = 0;
    const source = new ReadableStream<Uint8Array>({
      async pull(controller) {
        await sleep(systemClock, PIECE_MS);
        if (streaming.ended) controller.close();
        else controller.enqueue(piece(sent++));
      },
    });
    const options = { delivery: "chunks", chunkSize: PIECE_BYTES } as const;
    void first?.deliverStream(STREAM_CLIENT, source, options).then((result) => streaming.result = result);
  }

  /** Resolves when `count` further messages have arrived for every pair of nodes, in each direction. */
  async more(count: number, limitMs = 20_000): Promise<void> {
    const flows = this.nodes.flatMap(({ cluster: { nodeId: from } }) =>
      this.nodes.filter(({ cluster: { nodeId } }) => nodeId !== from).map(({ cluster: { nodeId } }) =>
        this.#flow(from, nodeId)
      )
    );
    const aims = flows.map(({ arrived }) => arrived.length + count);
    const done = (): boolean => flows.every(({ arrived }, index) => arrived.length >= (aims[index] ?? 0));
    await until(`${count} further messages in each direction`, done, limitMs);
  }

  /**
   * Stops sending and waits until all messages and the stream have an outcome. Returns:
   * - `wrong`: the violated guarantees.
   * - `delivered`: the number of delivered messages.
   * - `other`: the number of messages with any other outcome.
   * - `stream`: the stream's outcome.
   */
  async verdict(): Promise<
    { wrong: string[]; delivered: number; other: number; stream: string | undefined }
  > {
    this.#sending?.cancel();
    const streaming = this.#streaming;
    if (streaming !== undefined) streaming.ended = true;
    const settled = (): boolean => streaming === undefined || streaming.result !== undefined;
    await until("the outcomes of all calls", () => this.#waiting === 0 && settled());
    const wrong: string[] = [];
    if (streaming !== undefined) {
      const { received, result } = streaming;
      if (streaming.wrong > 0) {
        wrong.push(`the stream: ${streaming.wrong} pieces were repeated, altered or out of order`);
      }
      if (result?.outcome === "delivered" && result.bytes !== received) {
        wrong.push(`the stream: ${result.bytes} bytes reported as delivered, but ${received} received`);
      }
    }
    let delivered = 0, other = 0;
    for (const [name, flow] of this.#flows) {
      const once = new Set(flow.arrived);
      if (flow.arrived.some((number, index) => index > 0 && number <= (flow.arrived[index - 1] as number))) {
        wrong.push(`${name}: messages were repeated or out of order`);
      }
      const missing = flow.delivered.filter((number) => !once.has(number));
      if (missing.length > 0) {
        wrong.push(`${name}: messages reported as delivered, but never received: ${missing}`);
      }
      delivered += flow.delivered.length;
      other += flow.other;
    }
    return { wrong, delivered, other, stream: streaming?.result?.outcome };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#sending?.cancel();
    await Promise.all(
      this.nodes.map(({ cluster }) =>
        within(`${cluster.nodeId} to stop`, cluster.shutdown({ force: true }), START_STOP_MS_MAX)
      ),
    );
    const held = this.nodes.filter(({ said }) => said.some((line) => line.includes("did not close")));
    if (held.length > 0) {
      throw new Error(
        `these nodes did not close their broker connections: ${
          held.map(({ cluster: { nodeId } }) => nodeId)
        }`,
      );
    }
  }

  #send(cluster: ServableCluster, to: string): void {
    const flow = this.#flow(cluster.nodeId, to);
    const number = flow.next++;
    this.#waiting++;
    void cluster.deliver([clientOf(to)], `${cluster.nodeId}|${number}`).then((outcomes) => {
      this.#waiting--;
      if (outcomes.get(clientOf(to)) === "delivered") flow.delivered.push(number);
      else flow.other++;
    });
  }

  #flow(from: string, to: string): Flow {
    const name = `${from} to ${to}`;
    let flow = this.#flows.get(name);
    if (flow === undefined) this.#flows.set(name, flow = { arrived: [], delivered: [], other: 0, next: 0 });
    return flow;
  }
}

const STREAM_CLIENT = "client of the stream";

/** Returns the stream piece at index `number`. Every piece has different bytes. */
function piece(number: number): Uint8Array<ArrayBuffer> {
  const bytes = new Uint8Array(PIECE_BYTES).fill(number % 251);
  viewOf(bytes).setUint32(0, number);
  return bytes;
}

function sameBytes(data: string | Bytes, wanted: Bytes): boolean {
  return typeof data !== "string" && equalBytes(data, wanted);
}

export function clientOf(nodeId: string): string {
  return `client of ${nodeId}`;
}
