/**
 * A `node:http` server emits `close` only when all of its connections have ended. The sockets of a cluster end
 * at `cluster.shutdown()`, but frameworks such as NestJS call their shutdown hooks only after that event. So
 * each would wait for the other.
 */
import { every, type Timer } from "../lib/clock.ts";
import type { ClusterManager } from "../node/manager.ts";

/** How often a closing server's connections are counted, in milliseconds. No event reports their number. */
const COUNT_MS = 25;

/** The parts of a `node:http` server that this module uses. */
export interface ClosingServer {
  readonly listening: boolean;
  emit(event: string, ...args: unknown[]): boolean;
  close?(...args: never[]): unknown;
  getConnections?(callback: (error: Error | null, count: number) => void): unknown;
}

/** The part of a connection that this module uses. */
interface Stream {
  readonly destroyed: boolean;
  once(event: "close", listener: () => void): unknown;
}

/** Makes a closed server emit `close` as soon as only sockets of a cluster are left. Those sockets stay open. */
export function earlyCloseOf(server: ClosingServer): Pick<EarlyClose, "addCluster" | "addStream"> {
  const known = byServer.get(server) ?? new EarlyClose(server);
  byServer.set(server, known);
  return known;
}

const byServer = new WeakMap<ClosingServer, EarlyClose>();

class EarlyClose {
  readonly #server: ClosingServer;
  readonly #clusters: ClusterManager[] = [];
  readonly #streams = new Set<Stream>();
  #counting: Timer | undefined;
  #hasEmitted = false;

  constructor(server: ClosingServer) {
    this.#server = server;
    const { close, emit } = server;
    if (close === undefined) return;
    server.close = (...args) => {
      const [cluster] = this.#clusters;
      if (cluster !== undefined && this.#streams.size > 0) {
        this.#counting ??= every(cluster.node.clock, COUNT_MS, () => this.#count());
      }
      // The callback of this call needs an event of its own.
      this.#hasEmitted = false;
      return Reflect.apply(close, server, args);
    };
    server.emit = (event, ...args) => {
      if (event === "close") {
        // The runtime emits the event again when the cluster's sockets have ended.
        if (this.#hasEmitted) return false;
        this.#hasEmitted = this.#counting !== undefined;
        this.#stopCounting();
      }
      return Reflect.apply(emit, server, [event, ...args]);
    };
  }

  /** Must be called for each cluster that is attached to the server. */
  addCluster(cluster: ClusterManager): void {
    this.#clusters.push(cluster);
  }

  /** Must be called for each connection that a cluster has taken over. */
  addStream(stream: Stream): void {
    const streams = this.#streams.add(stream);
    stream.once("close", () => streams.delete(stream));
  }

  #count(): void {
    if (this.#server.listening) return this.#stopCounting();
    // The application may exit as soon as the server has closed, which would cut a shutdown short.
    if (this.#clusters.some(isLeaving)) return;
    this.#server.getConnections?.((error, count) => {
      // The server no longer counts a destroyed stream, although its event `close` is still to come.
      const own = [...this.#streams].filter(({ destroyed }) => !destroyed).length;
      if (error === null && count <= own && this.#counting !== undefined) this.#server.emit("close");
    });
  }

  #stopCounting(): void {
    this.#counting?.cancel();
    this.#counting = undefined;
  }
}

/** Whether the node is moving its clients away, or is stopping. Its sockets then end by themselves. */
function isLeaving(cluster: ClusterManager): boolean {
  if (!cluster.running) return true;
  const { nodes: [own], connections } = cluster.view();
  return own?.draining === true && connections.local > 0;
}
