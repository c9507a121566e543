/** Several directories over one FakeNetwork, in virtual time. */
import { seededRandom } from "../../../src/lib/random.ts";
import { silentLogger } from "../../../src/lib/logger.ts";
import type { LocalConnection } from "../../../src/delivery/connection/local_connection.ts";
import { Outboxes } from "../../../src/delivery/connection/outboxes.ts";
import type { ConnectionDetails } from "../../../src/delivery/connection/sink.ts";
import { Directory } from "../../../src/delivery/directory/directory.ts";
import type { DirectoryOptions } from "../../../src/delivery/directory/options.ts";
import { FakeSink } from "../../support/fake_sink.ts";
import { SimClock } from "../../support/sim_clock.ts";
import { type FakeLinks, FakeNetwork } from "../../support/fake_links.ts";

export const DETAILS: ConnectionDetails = {
  endpoint: "/ws",
  remoteAddress: "192.0.2.7:5000",
  connectedAt: 1_800_000_000_000,
  userId: null,
  ownId: true,
  tags: {},
};

export interface Node {
  readonly nodeId: string;
  readonly links: FakeLinks;
  readonly directory: Directory;
  /** The connections reported to `onLost()`: another node has taken over their ids. */
  readonly lost: LocalConnection[];
  /** Registers a connection with a new fake socket. */
  register(connectionId: string, details?: ConnectionDetails): LocalConnection;
}

export interface World {
  readonly clock: SimClock;
  readonly network: FakeNetwork;
  readonly nodes: Node[];
}

/**
 * Creates one node for each number in `skewsMs`. The number is the skew of the node's wall clock. The nodes
 * are named `a`, `b` and so on, and have no sessions yet.
 */
export function world(skewsMs: readonly number[], options: Partial<DirectoryOptions> = {}): World {
  const clock = new SimClock();
  const network = new FakeNetwork(clock);
  const outboxes = new Outboxes(clock);
  const nodes = skewsMs.map((skewMs, index): Node => {
    const nodeId = String.fromCharCode(97 + index);
    const links = network.node(nodeId);
    const lost: LocalConnection[] = [];
    const directory = new Directory({
      links,
      clock: clock.withSkew(skewMs),
      random: seededRandom(index),
      logger: silentLogger,
      options,
      onLost: (connection) => void lost.push(connection),
    });
    directory.start();
    return {
      nodeId,
      links,
      directory,
      lost,
      register: (connectionId, details = DETAILS) =>
        directory.register(connectionId, details, outboxes.open(new FakeSink(clock))),
    };
  });
  return { clock, network, nodes };
}

/** Returns whether every node knows exactly the connections that the nodes have registered. */
export function agree({ nodes }: World): boolean {
  return nodes.every(({ directory }) =>
    nodes.every((other) => {
      const held = directory.digestOf(other.nodeId);
      const own = other.directory.ownState().digest;
      return held?.count === own.count && held.low === own.low && held.high === own.high;
    })
  );
}
