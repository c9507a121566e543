/**
 * Runs nodes on several runtimes. Each node has its own process and one client. The fleet records and checks
 * the messages that the clients receive.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { ClusterOptions } from "../../src/node/options.ts";
import { freePort } from "../support/free_port.ts";
import { scale } from "../support/scale.ts";
import { TcpProxy } from "../support/tcp_proxy.ts";
import type { Runtime } from "../support/runtimes.ts";
import { Worker } from "./fleet_worker.ts";

/** On a busy machine, a call may take this much longer than its timeout. */
const DEADLINE_SLACK_MS = 2_000;

/** Every `TURN_MS`, each node sends `PER_TURN` messages to each client. */
const TURN_MS = scale(20, 5);
const PER_TURN = 2;

export interface FleetOptions {
  /** Whether nodes connect to each other through proxies, which can simulate network faults. */
  readonly proxied?: boolean;
  readonly options?: Partial<ClusterOptions>;
}

export class Fleet implements AsyncDisposable {
  readonly workers: readonly Worker[];
  /** The proxy in front of each node, in the order of `workers`. Empty unless the option `proxied` is set. */
  readonly proxies: readonly TcpProxy[];
  readonly #folder: string;

  private constructor(workers: readonly Worker[], proxies: readonly TcpProxy[], folder: string) {
    this.workers = workers;
    this.proxies = proxies;
    this.#folder = folder;
  }

  /**
   * Starts one node on each of `runtimes`, named a, b, c in this order. Resolves when all nodes and their
   * clients are connected.
   */
  static async start(
    runtimes: readonly Runtime[],
    { proxied = false, options = {} }: FleetOptions = {},
  ): Promise<Fleet> {
    const folder = mkdtempSync(join(tmpdir(), "flotilla-fleet-"));
    const ids = runtimes.map((_, index) => String.fromCharCode(97 + index));
    const ports: number[] = [];
    for (const _ of runtimes) ports.push(await freePort());
    const proxies = proxied ? await Promise.all(ports.map((port) => TcpProxy.start(port))) : [];
    const reachedAt = proxied ? proxies.map(({ port }) => port) : ports;
    const workers = runtimes.map((runtime, index) =>
      new Worker(runtime, {
        nodeId: ids[index] as string,
        port: ports[index] as number,
        reachedAt: reachedAt[index] as number,
        nodes: reachedAt.slice(0, index).map((port) => `ws://127.0.0.1:${port}`),
        log: join(folder, `${ids[index]}.log`),
        to: ids.map((id) => `client ${id}`),
        perTurn: PER_TURN,
        turnMs: TURN_MS,
        firstNumber: 0,
        deadlineMs: (options.deliveryTimeoutMs ?? 5_000) + DEADLINE_SLACK_MS,
        options,
      })
    );
    const fleet = new Fleet(workers, proxies, folder);
    try {
      await Promise.all(workers.map((worker) => worker.start()));
      await Promise.all(workers.map((worker) => worker.connect()));
      await fleet.until("the mesh is whole", () => fleet.isWhole());
      return fleet;
    } catch (thrown) {
      await fleet[Symbol.asyncDispose]();
      throw thrown;
    }
  }

  /** Whether all `workers` see each other as up and have routes to each other's clients. */
  async isWhole(workers: readonly Worker[] = this.workers): Promise<boolean> {
    for (const worker of workers) {
      const { nodes, connections } = await worker.view();
      const up = nodes.filter(({ status }) => status === "up").map(({ nodeId }) => nodeId);
      if (!workers.every(({ nodeId }) => up.includes(nodeId)) || connections.total !== workers.length) {
        return false;
      }
    }
    return true;
  }

  /** Polls until `condition` returns true. Returns how long that took, in milliseconds. */
  async until(what: string, condition: () => boolean | Promise<boolean>, limitMs = 20_000): Promise<number> {
    const from = performance.now();
    for (;;) {
      if (await Promise.resolve(condition()).catch(() => false)) return performance.now() - from;
      if (performance.now() - from > limitMs) {
        throw new Error(`timed out after ${limitMs} ms waiting for: ${what}`);
      }
      await new Promise((resolve) => setTimeout(resolve, 20));
    }
  }

  /** Stops `workers`. Resolves when all their calls have an outcome and the processes have ended. */
  async quiesce(workers: readonly Worker[] = this.workers): Promise<void> {
    await Promise.all(workers.map((worker) => worker.leave()));
  }

  /**
   * Checks the messages from `senders` to the clients of `owners`. None may be duplicated or out of order,
   * and the reported outcomes must be accurate. Returns how many times each outcome was reported. The clients
   * of `owners` must have stayed connected, except while their node was killed.
   */
  check(senders: readonly Worker[], owners: readonly Worker[]): Record<string, number> {
    const counts: Record<string, number> = {};
    for (const sender of senders) {
      const ends = sender.log.ends();
      for (const owner of owners) {
        const received = owner.received.get(sender.nodeId) ?? [];
        const disorder = received.findIndex((number, index) =>
          index > 0 && number <= (received[index - 1] as number)
        );
        if (disorder > 0) {
          const around = received.slice(Math.max(0, disorder - 3), disorder + 3);
          throw new Error(
            `${sender.nodeId} to ${owner.clientId}: messages repeated or out of order: ${around}`,
          );
        }
        const arrived = new Set(received);
        for (const { to, number, outcome } of ends) {
          if (to !== owner.clientId) continue;
          counts[outcome] = (counts[outcome] ?? 0) + 1;
          if (outcome === "delivered" && !arrived.has(number) && !owner.isExcused(sender.nodeId, number)) {
            throw new Error(
              `${sender.nodeId} to ${to}: message ${number} was reported as delivered but is missing`,
            );
          }
          if (["not-found", "backpressure"].includes(outcome) && arrived.has(number)) {
            throw new Error(
              `${sender.nodeId} to ${to}: message ${number} was reported as ${outcome} but arrived`,
            );
          }
        }
      }
    }
    return counts;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const worker of this.workers) await worker.stop();
    for (const proxy of this.proxies) await proxy[Symbol.asyncDispose]();
    rmSync(this.#folder, { recursive: true, force: true });
  }
}
