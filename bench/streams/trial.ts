/** Runs the stream benchmark for one implementation: starts its processes and measures several rounds. */
import { ROOT, type Runtime } from "../../test/support/runtimes.ts";
import { startOn } from "../support/start.ts";
import type { Worker } from "../support/worker.ts";
import type { Contender, Owner } from "./contract.ts";
import type { Order, Reception, Streamed, StreamOrder } from "./process.ts";

const FILE = `${ROOT}/bench/streams/process.ts`;

export interface TrialOptions {
  readonly contender: Contender;
  readonly source: Runtime;
  readonly owner: Runtime;
  readonly clients?: number;
  readonly bytesPerSecond?: number;
  readonly profileIn?: string | undefined;
}

/** The measurements of one stream. */
export interface Round {
  readonly mibPerSecond: number;
  /** The processor time of each process per MiB, in milliseconds. */
  readonly cpuMs: { readonly source: number; readonly owner: number; readonly clients: number };
}

/** The largest growth of each process's memory during a measurement, in bytes. */
export interface Growth {
  readonly source: number;
  readonly owner: number;
}

const MIB = 1_048_576;
const ONE_STREAM = { streams: 1, stopAfterMs: 0, messageEveryMs: 0 };

export class Trial implements AsyncDisposable {
  readonly #source: Worker;
  readonly #owner: Worker;
  readonly #clients: Worker;
  readonly #stack: AsyncDisposableStack;

  private constructor(source: Worker, owner: Worker, clients: Worker, stack: AsyncDisposableStack) {
    this.#source = source;
    this.#owner = owner;
    this.#clients = clients;
    this.#stack = stack;
  }

  static async start(options: TrialOptions): Promise<Trial> {
    const { contender, source, owner, clients = 1, bytesPerSecond = 0, profileIn } = options;
    await using started = new AsyncDisposableStack();
    const run = async (role: string, runtime: Runtime, url: string): Promise<Worker> => {
      const order: Order = { contender, url, clients, bytesPerSecond };
      const profile = profileIn === undefined || role === "clients"
        ? undefined
        : { folder: profileIn, name: `streams-${contender}-${source}-${owner}-${role}` };
      const args = [role, JSON.stringify(order)];
      return started.use(await startOn({ runtime, file: FILE, args, profile }));
    };
    const owning = await run("owner", owner, "");
    const { peerUrl, clientUrl } = owning.ready as Omit<Owner, "stop">;
    // Every benchmarked system is measured with the same clients. The clients run on Bun, whose sockets use
    // the least CPU time.
    const reading = await run("clients", "bun", clientUrl);
    const sending = await run("source", source, peerUrl);
    return new Trial(sending, owning, reading, started.move());
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#stack.disposeAsync();
  }

  /** Measures one stream. Throws if the client did not receive exactly the bytes that were sent. */
  async round(order: Pick<StreamOrder, "delivery" | "bytes">): Promise<Round> {
    const before = await this.#cpu();
    const { ms } = await this.#stream({ ...order, ...ONE_STREAM });
    await this.#clients.ask("take", { bytes: order.bytes, messages: 0 });
    const after = await this.#cpu();
    const aMib = (role: keyof Round["cpuMs"]): number => (after[role] - before[role]) * MIB / order.bytes;
    return {
      mibPerSecond: order.bytes / MIB * 1_000 / ms,
      cpuMs: { source: aMib("source"), owner: aMib("owner"), clients: aMib("clients") },
    };
  }

  /** Measures the latency of small messages to a client that receives a stream at the same time. */
  async latency(order: Pick<StreamOrder, "delivery" | "bytes" | "messageEveryMs">): Promise<Reception> {
    const { messages } = await this.#stream({ ...ONE_STREAM, ...order });
    return await this.#clients.ask("take", { bytes: order.bytes, messages }) as Reception;
  }

  /** Measures how much memory streams need. Call this only once, on newly started processes. */
  async growth(order: Pick<StreamOrder, "delivery" | "bytes" | "streams" | "stopAfterMs">): Promise<Growth> {
    await this.#source.ask("begin");
    await this.#owner.ask("begin");
    await this.#stream({ ...ONE_STREAM, ...order });
    return {
      source: await this.#source.ask("grown") as number,
      owner: await this.#owner.ask("grown") as number,
    };
  }

  async #stream(order: StreamOrder): Promise<Streamed> {
    return await this.#source.ask("stream", order) as Streamed;
  }

  async #cpu(): Promise<Round["cpuMs"]> {
    return {
      source: await this.#source.ask("cpuMs") as number,
      owner: await this.#owner.ask("cpuMs") as number,
      clients: await this.#clients.ask("cpuMs") as number,
    };
  }
}
