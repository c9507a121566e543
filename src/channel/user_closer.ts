import type { Clock } from "../lib/clock.ts";
import type { Links } from "../link/contract.ts";
import { CLOSE_NOTICES_PORT, CLOSE_REQUESTS_PORT } from "../link/ports.ts";
import { checkClose } from "../router/checks.ts";
import type { Joined } from "../router/contract.ts";
import type { NodeRequestsContext } from "../router/node_requests.ts";
import { type Audiences, userAudience } from "./audiences.ts";
import { ChannelRequests, skipUnreachable } from "./channel_requests.ts";
import type { Close, RecentCloses } from "./recent_closes.ts";

/** How long `User.close()` waits for a node that has no known connections of the user, in ms. */
const NOTICE_WAIT_MS = 500;

/** The maximum number of closes in one request. */
const BATCH_CLOSES_MAX = 100;

interface CloseRequest extends Close {
  readonly userId: string;
}

/** One call of `User.close()`. */
type CloseRequests = ChannelRequests<{ readonly close: (requests: readonly CloseRequest[]) => number[] }>;

interface Call {
  readonly request: CloseRequest;
  /** The nodes that are known to have connections of the user. */
  readonly owners: readonly string[];
  /** How many connections the nodes have reported as closed so far. */
  closed: number;
}

/** The requests that tell each node about a batch of calls. */
interface Notices {
  /** By nodeId. Each promise settles when that node has answered. */
  readonly answered: ReadonlyMap<string, Promise<void>>;
  /** Settles when all nodes have answered, or after `NOTICE_WAIT_MS`. */
  readonly waited: Promise<unknown>;
}

/** Closes all connections of a user, on all nodes. See `User.close`. */
export class UserCloser {
  readonly #links: Pick<Links, "nodeId" | "sessions">;
  readonly #clock: Clock;
  readonly #joined: Joined;
  readonly #audiences: Audiences;
  readonly #recentCloses: RecentCloses;
  /** The requests to nodes that are known to have connections of the user. */
  readonly #requests: CloseRequests;
  /**
   * The requests to all other nodes. If they shared the limits of `#requests`, closing many offline users
   * could leave a connected user open.
   */
  readonly #notices: CloseRequests;
  /** The batch that further calls can still join. It is sent in the next microtask. */
  #batch: { readonly calls: Call[]; readonly sent: Promise<Notices> } | undefined;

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
    const handlers = {
      close: (requests: readonly CloseRequest[]) => requests.map((each) => this.#closeHere(each)),
    };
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
    const found = this.#audiences.find(audience);
    const owners = found === undefined
      ? this.#audiences.knownNodesOf(audience)
      : (await found).nodesOf(audience);
    const call = { request, owners, closed: 0 };
    const awaited = this.#audiences.nodesOf(audience).filter((nodeId) => !call.owners.includes(nodeId));
    await Promise.all([
      ...call.owners.map((nodeId) => tell(this.#requests, nodeId, [call])),
      this.#joinBatch(call).then(({ answered, waited }) =>
        Promise.all([waited, ...awaited.map((nodeId) => answered.get(nodeId))])
      ),
    ]);
    return call.closed;
  }

  /** Without batches, a burst of calls would cost one request for each call and node, and block this node. */
  #joinBatch(call: Call): Promise<Notices> {
    if (this.#batch === undefined || this.#batch.calls.length === BATCH_CLOSES_MAX) {
      const calls: Call[] = [];
      const sent = Promise.resolve().then(() => {
        this.#batch = undefined;
        return this.#notify(calls);
      });
      this.#batch = { calls, sent };
    }
    this.#batch.calls.push(call);
    return this.#batch.sent;
  }

  /** Tells each node about the calls for which it is not an owner. */
  #notify(calls: readonly Call[]): Notices {
    const answered = new Map<string, Promise<void>>();
    for (const { nodeId } of [this.#links, ...this.#links.sessions()]) {
      const untold = calls.filter(({ owners }) => !owners.includes(nodeId));
      if (untold.length > 0) answered.set(nodeId, tell(this.#notices, nodeId, untold));
    }
    // Uses a separate timer. A request timeout would cancel a queued request, and the peer would never get it.
    const givenUp = Promise.withResolvers<void>();
    const timer = this.#clock.timer(NOTICE_WAIT_MS, givenUp.resolve);
    const waited = Promise.race([Promise.all(answered.values()), givenUp.promise]);
    return { answered, waited: waited.finally(() => timer.cancel()) };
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

/** Sends the calls to a node in one request, and adds the node's counts to them. */
async function tell(requests: CloseRequests, nodeId: string, calls: readonly Call[]): Promise<void> {
  try {
    const counts = await requests.call(nodeId, "close", calls.map(({ request }) => request));
    for (const [index, call] of calls.entries()) call.closed += counts[index] ?? 0;
  } catch (thrown) {
    skipUnreachable(thrown);
  }
}
