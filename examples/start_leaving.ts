/** Demonstrates how SDK clients move to other nodes when their node shuts down. */
import { connect, type FlotillaClient } from "../mod.ts";
import type { Demo, DemoNode } from "./start_nodes.ts";

const MOVE_MS = 20_000;

/** A group of SDK clients of one node. */
export class Visitors {
  readonly #clients: FlotillaClient[] = [];
  #worstGapMs = 0;

  async come(node: DemoNode, count: number): Promise<void> {
    const url = node.url.replace("http", "ws");
    this.#clients.push(
      ...await Promise.all(
        Array.from({ length: count }, (_, index) => connect(`${url}/ws?id=visitor-${index}`)),
      ),
    );
    for (const client of this.#clients) {
      let lostAt = 0;
      client.on("disconnect", () => void (lostAt = performance.now()));
      client.on("reconnect", ({ moved }) => {
        if (moved !== true) this.#worstGapMs = Math.max(this.#worstGapMs, performance.now() - lostAt);
      });
    }
  }

  /**
   * Shuts down the node `leaving`. Returns a report of where its clients moved and how long they were
   * disconnected.
   */
  async watch(
    demo: Demo,
    leaving: DemoNode,
  ): Promise<{ readonly where: string; readonly lines: readonly string[] }> {
    const lines: string[] = [];
    const startedAt = performance.now();
    const left = leaving.leave();
    let before = "";
    await demo.until("all clients are elsewhere", MOVE_MS, async () => {
      const where = this.where(leaving);
      const line = `  after ${(performance.now() - startedAt).toFixed(0).padStart(4)} ms: ${where}`;
      if (where !== before) lines.push(line);
      before = where;
      return await Promise.resolve(
        this.#clients.every((client) => client.connected && client.nodeId !== leaving.name),
      );
    });
    lines.push(`  ${await left}`);
    const gap = this.#worstGapMs === 0 ? "" : ` for more than ${Math.ceil(this.#worstGapMs)} ms`;
    lines.push(`  no client was disconnected${gap}`);
    return { where: before, lines };
  }

  /** Counts the clients by node: `bun 0, deno 100, node 100`. */
  where(leaving: DemoNode): string {
    const counts = new Map<string, number>([[leaving.name, 0]]);
    for (const { nodeId, connected } of this.#clients) {
      const place = connected ? nodeId : "disconnected";
      counts.set(place, (counts.get(place) ?? 0) + 1);
    }
    return [...counts].sort().map(([place, count]) => `${place} ${count}`).join(", ");
  }

  leave(): void {
    for (const client of this.#clients) client.close();
  }
}
