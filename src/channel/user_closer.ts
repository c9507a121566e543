import type { Clock } from "../lib/clock.ts";
import type { Links } from "../link/contract.ts";
import { checkClose } from "../router/checks.ts";
import type { Joined } from "../router/contract.ts";
import type { NodeRequestsContext } from "../router/node_requests.ts";
import { type Audiences, userAudience } from "./audiences.ts";
import { ChannelRequests, skipUnreachable } from "./channel_requests.ts";
import { CLOSE_NOTICES_PORT, CLOSE_REQUESTS_PORT } from "./contract.ts";
import type { Close, RecentCloses } from "./recent_closes.ts";

/** How long `User.close()` waits for a node that has no known connections of the user, in ms. */
const NOTICE_WAIT_MS = 500;

interface CloseRequest extends Close {
  readonly userId: string;
}

/** Closes all connections of a user, on all nodes. See `User.close`. */
export class UserCloser {
  readonly #links: Pick<Links, "nodeId" | "sessions">;
  readonly #clock: Clock;
  readonly #joined: Joined;
  readonly #audiences: Audiences;
  readonly #recentCloses: RecentCloses;
  /** The requests to nodes that are known to have connections of the user. */
  readonly #requests: ChannelRequests;
  /**
   * The requests to all other nodes. If they shared the limits of `#requests`, closing many offline users
   * could leave a connected user open.
   */
  readonly #notices: ChannelRequests;

  constructor(
    context: Omit<NodeRequestsContext, "port"> & { readonly links: Pick<Links, "sessions"> },
    audiences: Audiences,
    recentCloses: RecentCloses,
  ) {
    this.#links = context.links;
    this.#clock = context.clock;
    this.#joined = context.joined;
    this.#audiences = audiences;
    this.#recentCloses = recentCloses;
    const handlers = { close: (args: unknown) => this.#closeHere(args as CloseRequest) };
    this.#requests = new ChannelRequests({ ...context, port: CLOSE_REQUESTS_PORT }, handlers);
    this.#notices = new ChannelRequests({ ...context, port: CLOSE_NOTICES_PORT }, handlers);
  }

  /**
   * Tells the nodes to close a user's connections. Each node gets a single request, so an overloaded node closes
   * the connections even if its answer comes too late. All nodes are told, because any of them may be in a
   * handshake with the user.
   */
  async close(request: CloseRequest): Promise<number> {
    checkClose(request.code, request.reason);
    await this.#joined();
    const audience = userAudience(request.userId);
    const [owners, awaited] = [this.#audiences.knownNodesOf(audience), this.#audiences.nodesOf(audience)];
    // Uses a separate timer. A request timeout would cancel a queued request, and the peer would never get it.
    const givenUp = Promise.withResolvers<number>();
    const timer = this.#clock.timer(NOTICE_WAIT_MS, () => givenUp.resolve(0));
    const closing = [this.#links, ...this.#links.sessions()].map(async ({ nodeId }) => {
      const requests = owners.includes(nodeId) ? this.#requests : this.#notices;
      const closed = requests.call(nodeId, "close", request) as Promise<number>;
      try {
        return await (awaited.includes(nodeId) ? closed : Promise.race([closed, givenUp.promise]));
      } catch (thrown) {
        skipUnreachable(thrown);
        return 0;
      }
    });
    const counts = await Promise.all(closing).finally(() => timer.cancel());
    return counts.reduce((sum, count) => sum + count, 0);
  }

  /** Closes the user's connections on this node, and returns their number. */
  #closeHere({ userId, code, reason }: CloseRequest): number {
    this.#recentCloses.add(userId, { code, reason });
    const connections = [...this.#audiences.of(userAudience(userId))];
    for (const { outbox } of connections) outbox.close(code, reason);
    return connections.length;
  }

  stop(): void {
    this.#requests.stop();
    this.#notices.stop();
  }
}
