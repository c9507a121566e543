import {
  type ClusterOptions,
  createCluster,
  type NodeListener,
  type ServableCluster,
  serve,
  type ServeOptions,
} from "../../mod.ts";
import { createNode } from "../../src/create.ts";
import { MemoryIndex, withIndex } from "./memory_index.ts";

const index = new MemoryIndex();
const indexed = (options: ClusterOptions): ServableCluster =>
  options.engine === undefined ? createNode(options, index.of(options.nodeId)) : createCluster(options);

const THIS_RELEASE = {
  createCluster: (options: ClusterOptions): ServableCluster =>
    (withIndex ? indexed : createCluster)({ allowInMemory: true, ...options }),
  serve,
};

/** A node in the process of the test, with a real listener. */
export interface ServedNode extends AsyncDisposable {
  readonly cluster: ServableCluster;
  readonly listener: NodeListener;
  /** The address for other nodes and for clients: `ws://127.0.0.1:port`. */
  readonly url: string;
}

/** Starts a node that listens on a free port, and needs no store. Disposing of the node forces a shutdown. */
export async function serveNode(
  options: ClusterOptions,
  serveOptions: Partial<ServeOptions> = {},
  release = THIS_RELEASE,
): Promise<ServedNode> {
  const cluster = release.createCluster(options);
  const everybody = options.dev ? {} : { authenticate: () => ({}) };
  const listener = await release.serve(cluster, { port: 0, ...everybody, ...serveOptions });
  await cluster.start();
  return {
    cluster,
    listener,
    url: listener.url.replace("http", "ws"),
    async [Symbol.asyncDispose]() {
      await cluster.shutdown({ force: true });
      await listener.close();
    },
  };
}
