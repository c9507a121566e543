/** Writes numbered keys to the replicated state, and checks that no acknowledged write is lost. */
import type { Demo, DemoNode } from "./start_nodes.ts";

const PAUSE_MS = 10;

export class Writes {
  readonly #demo: Demo;
  readonly #kept: number[] = [];
  #next = 0;
  #stopped = false;

  constructor(demo: Demo) {
    this.#demo = demo;
  }

  get acknowledged(): number {
    return this.#kept.length;
  }

  /**
   * Returns a condition that holds once a write that begins after this call is acknowledged. Writes in flight
   * do not count, because a leader may have committed them just before it was killed.
   */
  watchLater(): () => Promise<boolean> {
    const first = this.#next;
    return () => Promise.resolve(this.#kept.some((number) => number >= first));
  }

  async write(node: DemoNode): Promise<void> {
    const number = this.#next++;
    if (await node.put(`write-${number}`, `value ${number}`)) this.#kept.push(number);
  }

  /** Writes to all of `nodes` until `stop()` is called. */
  goOn(nodes: readonly DemoNode[]): Promise<void>[] {
    return nodes.map(async (node) => {
      while (!this.#stopped) {
        await this.write(node);
        await this.#demo.pause(PAUSE_MS);
      }
    });
  }

  async stop(going: readonly Promise<void>[]): Promise<void> {
    this.#stopped = true;
    await Promise.all(going);
  }

  /** Throws unless every acknowledged write can be read from every node in `nodes`. */
  async check(nodes: readonly DemoNode[]): Promise<void> {
    for (const node of nodes) {
      const values = await Promise.all(this.#kept.map((number) => node.get(`write-${number}`)));
      const lost = this.#kept.filter((number, index) => values[index] !== `value ${number}`);
      if (lost.length > 0) throw new Error(`the node on ${node.name} lacks writes ${lost.join(", ")}`);
    }
  }
}
