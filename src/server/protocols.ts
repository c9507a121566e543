/** How further protocols of clients get their routes. */
import type { ClusterManager } from "../node/manager.ts";
import { checksClients } from "./gateway/anonymous.ts";
import type { Authentication, Identity, RouteOptions } from "./gateway/options.ts";
import type { HonoApp } from "../lib/runtime/packages/hono.ts";
import type { ServerBindings } from "./sockets/contract.ts";
import { isRefusal } from "./gateway/admission.ts";

export const EVENTS_PATH = "/events";

/** What `centrifuge()` and `documents()` return. Applications only pass it on. */
export interface ServedProtocol {
  /** The paths of its routes. One that ends with `/*` stands for all below it. */
  readonly paths: readonly string[];
  /** Whether requests to these paths belong to the application, unless they are WebSocket handshakes. */
  readonly onlyUpgrades?: boolean;
  /** The longest message of its clients, in bytes, if that may be more than `limits.messageBytes`. */
  readonly messageBytesMax?: number;
  /** `options` are as the application has given them. */
  routes(cluster: ClusterManager, options: ClientRouteOptions): HonoApp<ServerBindings>;
  /** Returns the identity as all routes take it, or null if its credentials are not meant for signing in. */
  signedIn(identity: Identity): Identity | null;
}

/** `RouteOptions`, and the ways in which clients may connect besides the WebSocket at `path`. */
export interface ClientRouteOptions extends RouteOptions {
  /** Further protocols that clients may speak, such as `[centrifuge()]`. Default: none. */
  readonly protocols?: readonly ServedProtocol[] | undefined;
  /** Whether clients may also connect without WebSockets, and read channels at `/events`. Default false. */
  readonly httpClients?: boolean | undefined;
}

/** Returns `options` with an `authenticate` that lets each protocol look at the identity. */
export function withProtocols<Options extends ClientRouteOptions>(options: Options): Options {
  const { authenticate, protocols = [] } = options;
  if (authenticate === undefined || !checksClients(options) || protocols.length === 0) return options;
  return {
    ...options,
    authenticate: async (request, context) =>
      protocols.reduce<Authentication>(
        // What is no identity is left for the check that logs it.
        (identity, protocol) =>
          typeof identity === "object" && identity !== null && !isRefusal(identity)
            ? protocol.signedIn(identity)
            : identity,
        await authenticate(request, context),
      ),
  };
}

/** The paths that only the `protocols` and `httpClients` have. */
export function pathsOfProtocols({ protocols = [], httpClients }: ClientRouteOptions): string[] {
  return [...protocols.flatMap(({ paths }) => paths), ...httpClients === true ? [EVENTS_PATH] : []];
}

/** Whether one of `paths` stands for `path`: see `ServedProtocol.paths`. */
export function isAmong(path: string, paths: readonly string[]): boolean {
  return paths.some((each) => each.endsWith("/*") ? path.startsWith(each.slice(0, -1)) : each === path);
}
