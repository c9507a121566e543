import type { NodeRequestOptions } from "../../peers/rpc/contract.ts";
import type { Route } from "../directory/contract.ts";
import type { Directory } from "../directory/directory.ts";
import { FlotillaError, hasCode, shown } from "../../lib/errors.ts";
import { CHANNEL_REQUESTS_PORT } from "../../peers/link/ports.ts";
import { checkId } from "../router/checks.ts";
import type { NodeRequestsContext } from "../../peers/rpc/node_requests.ts";
import { type AnswerOf, type ArgsOf, PortService } from "../../peers/rpc/service.ts";

/** The maximum number of attempts of one request if the client keeps reconnecting. */
const ATTEMPTS_MAX = 5;

export interface OwnerRequestsContext extends Omit<NodeRequestsContext, "port"> {
  readonly directory: Pick<Directory, "lookup" | "search">;
  /** Returns a node that may have clients, and that a search has missed. `silentPeers` have not answered. */
  readonly missingHost: (silentPeers: readonly string[]) => string | undefined;
}

export interface Membership {
  readonly connectionId: string;
  readonly name: string;
}

type Calls = {
  readonly add: (args: Membership & { readonly info: string | undefined }) => void | Promise<void>;
  readonly remove: (args: Membership) => boolean | Promise<boolean>;
};

/**
 * Sends requests about a connection to the node that owns it. Handlers must throw `noConnection()` if the connection
 * is gone.
 */
export class OwnerRequests {
  readonly #context: OwnerRequestsContext;
  readonly #requests: PortService<Calls>;

  constructor(context: OwnerRequestsContext, handlers: Calls) {
    this.#context = context;
    this.#requests = new PortService({ ...context, port: CHANNEL_REQUESTS_PORT }, handlers);
  }

  /**
   * Sends a request to the node that owns the connection, and retries if the client moves to another node in
   * the meantime. Rejects with `not-found` if no node owns the connection.
   */
  async call<Name extends keyof Calls>(
    connectionId: string,
    request: Name,
    args: ArgsOf<Calls, Name>,
    options?: NodeRequestOptions,
  ): Promise<AnswerOf<Calls, Name>> {
    checkId(`${request} a member`, connectionId);
    const { directory } = this.#context;
    let denied: number | undefined;
    for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
      const route = directory.lookup(connectionId) ?? await this.#search(connectionId);
      // `denied` is the stamp of the last route whose owner answered `not-found`. Retrying that route is pointless.
      // A reconnect creates a route with a new stamp.
      if (route === undefined || route.stamp === denied) throw noConnection(connectionId);
      try {
        const answer = await this.#requests.call(route.nodeId, request, args, options);
        const latest = directory.lookup(connectionId);
        if (latest === undefined || (latest.nodeId === route.nodeId && latest.handle === route.handle)) {
          return answer;
        }
      } catch (thrown) {
        if (!hasCode(thrown, "not-found")) throw thrown;
        denied = route.stamp;
      }
    }
    const why = `it has reconnected during each of ${ATTEMPTS_MAX} attempts; try again later`;
    throw new FlotillaError("timeout", `cannot ${request} connection ${shown(connectionId)}: ${why}`);
  }

  stop(): void {
    this.#requests.stop();
  }

  /**
   * Asks the peers for the route to a connection. Rejects with `timeout` if a peer that may have the connection does
   * not answer. The caller of `remove()` would otherwise believe that the client is not subscribed.
   */
  async #search(connectionId: string): Promise<Route | undefined> {
    const { directory, joined, missingHost } = this.#context;
    const silent = missingHost(await directory.search(connectionId));
    const route = directory.lookup(connectionId);
    if (route !== undefined) return route;
    // Rejects with `not-running` if the search has ended because this node has stopped.
    await joined();
    if (silent === undefined) return undefined;
    const why = `node ${shown(silent)} has not answered; try again`;
    throw new FlotillaError("timeout", `cannot find connection ${shown(connectionId)}: ${why}`);
  }
}

export function noConnection(connectionId: string): FlotillaError {
  return new FlotillaError("not-found", `no node has connection ${shown(connectionId)}`);
}
