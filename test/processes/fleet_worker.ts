/**
 * Runs a node in a worker process and connects one client to it. Tracks the messages that the node sends and
 * the client receives.
 */
import { readdirSync, readFileSync } from "node:fs";
import type { ClusterOptions } from "../../src/node/options.ts";
import type { ClusterView } from "../../src/node/contract.ts";
import { type Child, startChild } from "../support/child.ts";
import { commandFor, ROOT, type Runtime } from "../support/runtimes.ts";
import { until } from "../support/until.ts";
import type { Held } from "./held.ts";
import { WorkerLog } from "./worker_log.ts";

/** The settings of a worker process. */
export interface WorkerJob {
  readonly nodeId: string;
  readonly port: number;
  /** The port to which other nodes connect: the node's own port, or that of the proxy in front of it. */
  readonly reachedAt: number;
  readonly nodes: readonly string[];
  readonly log: string;
  /** The connectionIds that get every message. */
  readonly to: readonly string[];
  /** The number of messages sent to each connection in `to` every `turnMs` milliseconds. */
  readonly perTurn: number;
  readonly turnMs: number;
  readonly firstNumber: number;
  /** A call that takes longer than this many milliseconds is logged as late. */
  readonly deadlineMs: number;
  readonly options: Partial<ClusterOptions>;
}

/**
 * When a node is killed, messages on their way to its client may be lost, although they were reported as
 * delivered. The check for lost messages therefore skips the downtime, plus this many messages before the
 * kill and after the restart.
 */
const EXCUSED_NUMBERS = 3_000;
/** Flags that let `liveMemory()` collect garbage. Bun needs none. */
const GC_FLAGS: Readonly<Record<Runtime, readonly string[]>> = {
  bun: [],
  deno: ["--v8-flags=--expose-gc"],
  node: ["--expose-gc"],
};
const CLOSED = 3;

/**
 * The resources that a worker process holds, as counted by the process itself and by the operating system.
 */
export interface HeldInAll extends Held {
  readonly descriptors: number;
  readonly residentBytes: number;
}

export class Worker {
  readonly nodeId: string;
  readonly runtime: Runtime;
  readonly port: number;
  readonly log: WorkerLog;
  readonly #job: WorkerJob;
  #child: Child | undefined;
  #runs = 0;
  /**
   * The message numbers that this node's client has received, in order of arrival, by the sender's nodeId.
   */
  readonly received: Map<string, number[]> = new Map();
  #client: WebSocket | undefined;
  readonly #excused: { readonly sender: string; readonly from: number; readonly to: number }[] = [];

  constructor(runtime: Runtime, job: WorkerJob) {
    this.runtime = runtime;
    this.nodeId = job.nodeId;
    this.port = job.port;
    this.#job = job;
    this.log = new WorkerLog(job.log);
  }

  get clientId(): string {
    return `client ${this.nodeId}`;
  }

  get child(): Child {
    if (this.#child === undefined) throw new Error(`node ${this.nodeId} was never started`);
    return this.#child;
  }

  /** Starts or restarts the node. Each run uses much higher message numbers than the run before it. */
  async start(): Promise<void> {
    const job: WorkerJob = { ...this.#job, firstNumber: this.#runs++ * 10_000_000 };
    const file = `${ROOT}/test/processes/worker.ts`;
    const [command, args] = commandFor(this.runtime, file);
    args.splice(args.indexOf(file), 0, ...GC_FLAGS[this.runtime]);
    this.#child = startChild(command, args, { env: { FLOTILLA_WORKER: JSON.stringify(job) } });
    await this.#child.waitFor(/^ready$/m);
  }

  /**
   * Connects this node's client. First waits until its previous socket has closed, so that all messages of
   * that socket are recorded before those of the new one.
   */
  async connect(): Promise<void> {
    const former = this.#client;
    if (former !== undefined) {
      await until(`the former socket of ${this.clientId} is closed`, () => former.readyState === CLOSED);
    }
    const client = new WebSocket(`ws://127.0.0.1:${this.port}/ws?id=${encodeURIComponent(this.clientId)}`);
    this.#client = client;
    client.addEventListener("message", ({ data }) => {
      const [from, number] = String(data).split(" ") as [string, string];
      const numbers = this.received.get(from) ?? [];
      this.received.set(from, numbers);
      numbers.push(Number(number));
    });
    await new Promise<void>((resolve, reject) => {
      client.addEventListener("open", () => resolve());
      client.addEventListener(
        "error",
        () => reject(new Error(`${this.clientId} could not connect to node ${this.nodeId}`)),
      );
    });
  }

  get clientOpen(): boolean {
    return this.#client?.readyState === 1;
  }

  async view(): Promise<ClusterView> {
    const response = await fetch(`http://127.0.0.1:${this.port}/api/cluster`, {
      signal: AbortSignal.timeout(2_000),
    });
    return await response.json() as ClusterView;
  }

  /** Returns the resources that the node holds now, including the timers of unfinished calls. */
  async held(): Promise<HeldInAll> {
    const before = this.log.lines("held ").length;
    this.#client?.send("what do you hold?");
    await until(`${this.nodeId} says what it holds`, () => this.log.lines("held ").length > before);
    const status = readFileSync(`/proc/${this.child.pid}/status`, "utf8");
    return {
      ...this.log.held("held") as Held,
      descriptors: this.descriptors(),
      residentBytes: Number(status.match(/VmRSS:\s+(\d+) kB/)?.[1]) * 1_024,
    };
  }

  descriptors(): number {
    return readdirSync(`/proc/${this.child.pid}/fd`).length;
  }

  /** Sends SIGTERM to the node and waits until its process exits. */
  async leave(): Promise<void> {
    this.child.signal("SIGTERM");
    await this.child.ended();
  }

  /**
   * Kills the node and calls `restart()`. Messages in the kernel's buffers may be lost, even if they were
   * reported as delivered. So `isExcused()` allows messages sent around the time of the outage to be missing.
   */
  async killWithClient(senders: readonly Worker[], restart: () => Promise<void>): Promise<void> {
    const before = senders.map((sender) => sender.log.highest());
    this.child.signal("SIGKILL");
    await restart();
    senders.forEach((sender, index) => {
      const from = (before[index] as number) - EXCUSED_NUMBERS;
      this.#excused.push({ sender: sender.nodeId, from, to: sender.log.highest() + EXCUSED_NUMBERS });
    });
  }

  isExcused(sender: string, number: number): boolean {
    return this.#excused.some((excuse) =>
      excuse.sender === sender && number >= excuse.from && number <= excuse.to
    );
  }

  async stop(): Promise<void> {
    this.#client?.close();
    await this.#child?.kill();
  }
}
