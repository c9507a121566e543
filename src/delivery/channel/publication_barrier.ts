import { FlotillaError, hasCode, shown } from "../../lib/errors.ts";
import type { Links, Session } from "../../peers/link/contract.ts";
import { BARRIER_PORT } from "../../peers/link/ports.ts";
import type { NodeRequestsContext } from "../../peers/rpc/node_requests.ts";
import type { Publisher } from "../router/publisher.ts";
import { PortService } from "../../peers/rpc/service.ts";

/** The audience of a marker. It is neither a channel nor a user, so nobody gets the marker. */
const NOBODY = "-";

/**
 * Waits until this node has passed on everything that any node has published so far. Each node sends a _marker_: an
 * empty publication, which passes all queues behind the earlier ones.
 */
export class PublicationBarrier {
  readonly #links: Pick<Links, "nodeId" | "sessions">;
  readonly #publisher: Publisher;
  readonly #requests: PortService<{ readonly mark: (nodeId: string) => Promise<void> }>;
  /** Settles when the latest round of markers has ended. */
  #latest: Promise<void> = Promise.resolve();
  /** The round that has not begun yet. Thousands of moving clients share it. */
  #next: Promise<void> | undefined;

  constructor(
    context: Omit<NodeRequestsContext, "port"> & { readonly links: Pick<Links, "sessions"> },
    publisher: Publisher,
  ) {
    this.#links = context.links;
    this.#publisher = publisher;
    this.#requests = new PortService({ ...context, port: BARRIER_PORT }, {
      mark: (nodeId: string) => this.#mark(nodeId),
    });
  }

  /** Rejects if a node is too slow, for example with `timeout`. Ignores nodes that stop or are lost meanwhile. */
  passed(): Promise<void> {
    const begin = (): Promise<void> => {
      this.#next = undefined;
      return this.#round();
    };
    return this.#next ??= this.#latest = this.#latest.then(begin, begin);
  }

  stop(): void {
    this.#requests.stop();
  }

  async #round(): Promise<void> {
    await Promise.all([...this.#links.sessions()].map((session) => this.#ask(session)));
    await this.#mark(this.#links.nodeId);
  }

  async #ask({ nodeId }: Session): Promise<void> {
    try {
      await this.#requests.call(nodeId, "mark", this.#links.nodeId);
    } catch (thrown) {
      if (!hasCode(thrown, "node-lost") && !hasCode(thrown, "not-running")) throw thrown;
    }
  }

  async #mark(nodeId: string): Promise<void> {
    const { unknown } = await this.#publisher.publish({ audience: NOBODY }, "", { nodesOf: () => [nodeId] });
    if (unknown === 0) return;
    const why = `node ${shown(nodeId)} is behind; try again later`;
    throw new FlotillaError("timeout", `cannot wait for earlier publications: ${why}`);
  }
}
