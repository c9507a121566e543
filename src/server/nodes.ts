import type { ClusterManager } from "../node/manager.ts";
import { RateLimit } from "../lib/load/rate_limit.ts";
import { CLOSE } from "../lib/net/close_codes.ts";
import { isLoopback } from "../lib/net/loopback.ts";
import { NO_EVENTS } from "../lib/net/socket.ts";
import { hostAndPort } from "./sockets/address.ts";
import type { ListenOptions } from "./sockets/contract.ts";
import { errorResponse } from "./sockets/errors.ts";
import { PACKET_BYTES_MAX, type SocketAcceptor } from "../peers/transport.ts";
import { firstOffer, type HttpContext, requestContext, upgrade, wantsWebSocket } from "./upgrade.ts";

/**
 * Limits how often the server explains why it refuses a node: a small burst, then once per minute. The server
 * logs the reason, accepts the socket, and closes the socket with that reason. (Most runtimes do not tell the
 * dialling node why an upgrade failed.) Above the limit, the server just answers with the status 403, which
 * is cheaper.
 */
const EXPLANATIONS = { burst: 8, perSecond: 1 / 60 };
/**
 * Limits how many handshakes from strangers (callers without the cluster's secret) reach the HTTP router. The
 * listener refuses the rest before routing, which costs much less CPU. Without this limit, a flood of
 * strangers could make the handshakes of real nodes time out.
 */
const ROUTED_STRANGERS = { burst: EXPLANATIONS.burst, perSecond: 1 };
/**
 * The maximum size of a message from a refused peer, in bytes. The socket needs a limit although it is being
 * closed, because the peer may keep sending until it receives the close frame.
 */
const UNREAD_BYTES_MAX = 65_536;

/**
 * Serves `GET <channelName>`, where other nodes connect. Passes their sockets to the transport, which checks
 * their identity. Refuses callers without the cluster's secret. Also refuses requests with an `Origin`
 * header, which browsers send and nodes do not. If the cluster has neither a secret nor the option `dev`,
 * refuses all nodes, because no node can then prove its identity.
 */
export function nodeRoute(cluster: ClusterManager, acceptor: SocketAcceptor): (c: HttpContext) => Response {
  const { clock, logger } = cluster.node;
  const explanations = new RateLimit(EXPLANATIONS);
  return (c) => {
    const context = requestContext(c);
    const remote = context?.remote ?? { address: "", port: 0, loopback: false };
    const address = hostAndPort(remote.address, remote.port);
    if (c.req.header("origin") !== undefined) {
      cluster.node.tally.countRejection("origin");
      return errorResponse(403, "unauthorized", "this path is for nodes, not for web pages");
    }
    const protocol = firstOffer(c.req.header("sec-websocket-protocol"));
    const reason = whyStranger(cluster, acceptor, protocol);
    if (reason === undefined) {
      const end = {
        address,
        private: remote.loopback || context?.usesTls === true,
        // Do not use `remote.loopback` here: it is false for a loopback address that is listed in
        // `trustProxy`.
        sameHost: isLoopback(remote.address),
      };
      // The socket accepts messages of `PACKET_BYTES_MAX` bytes even if the transport has a lower packet
      // limit, because a node's first message (`hello`) may exceed that lower limit.
      const messageBytesMax = Math.max(acceptor.packetBytesMax, PACKET_BYTES_MAX);
      return upgrade(c, (socket) => acceptor.accept(socket, end), {
        messageBytesMax,
        protocol,
        isNode: true,
      });
    }
    cluster.node.tally.countRejection("unauthorized");
    if (!wantsWebSocket(c) || !explanations.allows(clock.now())) {
      return errorResponse(403, "unauthorized", reason);
    }
    logger.warn("refused another node: set the option secret to the same text on all nodes", { address });
    return upgrade(c, (socket) => {
      socket.close(CLOSE.unauthorized, reason);
      return NO_EVENTS;
    }, { messageBytesMax: UNREAD_BYTES_MAX, protocol });
  };
}

/**
 * Returns a callback for `ListenOptions.refuse`. The callback rate-limits the handshakes of callers that do
 * not know the cluster's secret. See `ROUTED_STRANGERS`.
 */
export function refuseStrangers(cluster: ClusterManager): ListenOptions["refuse"] {
  const { endpoint: { acceptor }, clock } = cluster.node;
  if (acceptor === null) return undefined;
  const routed = new RateLimit(ROUTED_STRANGERS);
  return (path, subprotocols) => {
    if (path !== acceptor.channelName) return undefined;
    const reason = whyStranger(cluster, acceptor, firstOffer(subprotocols));
    if (reason === undefined || routed.allows(clock.now())) return undefined;
    cluster.node.tally.countRejection("unauthorized");
    return reason;
  };
}

/**
 * Returns the reason to refuse a node that offers the subprotocol `protocol`, or undefined if the node may
 * connect.
 */
function whyStranger(
  { node: { options: { secret, dev } } }: ClusterManager,
  acceptor: SocketAcceptor,
  protocol: string | undefined,
): string | undefined {
  const isOpen = secret !== undefined || dev;
  if (!isOpen) return "this node has no secret, so no node may connect";
  return acceptor.admits(protocol) ? undefined : "this node has another secret";
}
