/** The transport setups (WebSockets, Redis), so that one test can run with each of them. */
import type { ClusterOptions } from "../../src/node/options.ts";
import { startRedis } from "./redis.ts";

/** Another node of the cluster. */
export interface MeshPeer {
  readonly nodeId: string;
  /** The URL on which the node listens: `ws://127.0.0.1:port`. */
  readonly url: string;
}

/** Connects the nodes of one cluster. */
export interface Mesh extends AsyncDisposable {
  /** Returns options for `createCluster()`. `peers` are the other nodes that form the cluster. */
  options(peers: readonly MeshPeer[]): Partial<ClusterOptions>;
  /** Like `options()`, but returns command-line flags for `examples/node.ts`. */
  flags(peers: readonly MeshPeer[]): string[];
}

export interface MeshKind {
  readonly name: string;
  /** Whether the nodes connect through a broker. `npm test -- --without-brokers` skips these meshes. */
  readonly isBroker: boolean;
  open(): Promise<Mesh>;
}

const SECRET = "known to all nodes";

export const WS_MESH: MeshKind = {
  name: "ws",
  isBroker: false,
  open: () =>
    Promise.resolve({
      options: (peers) => ({ nodes: peers.map(({ url }) => url), secret: SECRET }),
      flags: (peers) => ["--nodes", peers.map(({ url }) => url).join(","), "--secret", SECRET],
      [Symbol.asyncDispose]: () => Promise.resolve(),
    }),
};

const REDIS_MESH: MeshKind = {
  name: "redis",
  isBroker: true,
  async open() {
    const redis = await startRedis();
    const ids = (peers: readonly MeshPeer[]): string[] => peers.map(({ nodeId }) => nodeId);
    return {
      options: (peers) => ({
        transportType: "redis",
        redisConnectionString: redis.url,
        nodes: ids(peers),
        secret: SECRET,
      }),
      flags: (peers) => [
        ...["--transport", "redis", "--redis", redis.url, "--secret", SECRET],
        ...["--nodes", ids(peers).join(",")],
      ],
      [Symbol.asyncDispose]: () => redis[Symbol.asyncDispose](),
    };
  },
};

/**
 * The kinds of network that can connect the nodes of a test. Tests that use this list must import
 * `withoutBrokers` from support/redis.ts and, if it is true, skip the entries with `isBroker`. That import
 * also tells `npm test` that the test file needs Redis installed.
 */
export const MESHES: readonly MeshKind[] = [WS_MESH, REDIS_MESH];
