/** Turns the socket of an admitted client into a connection of the cluster. */
import { distinctNames } from "../../lib/collections/name_map.ts";
import { CLOSE } from "../../lib/net/close_codes.ts";
import { NO_EVENTS, type Socket, type SocketEvents } from "../../lib/net/socket.ts";
import { type ClientProtocol, CREDENTIALS_BYTES_MAX } from "../../protocol/contract.ts";
import { hostAndPort } from "../sockets/address.ts";
import type { OpenSocket, RemoteAddress, UpgradeOptions } from "../sockets/contract.ts";
import { decoded } from "../sockets/plain_path.ts";
import type { Admission } from "./admission.ts";
import { Client, ClientEvents, type ClientHandlers, type ClientHooks } from "./client.ts";
import { type Authorization, Expiry } from "./expiry.ts";
import { Newcomer } from "./newcomer.ts";
import type { ClusterManager } from "../../node/manager.ts";

/** All clients without tags share this empty object, to save memory. */
const NO_TAGS: Readonly<Record<string, string>> = Object.freeze({});

/** Returns the options for the socket of a client. Its limit leaves room for the protocol's framing. */
export function socketOptions({ protocol: { session }, messageBytesMax, token }: Arrival): UpgradeOptions {
  const frameBytesMax = session?.frameBytesMax(messageBytesMax) ?? messageBytesMax;
  return {
    messageBytesMax: token === "frame" ? Math.max(frameBytesMax, CREDENTIALS_BYTES_MAX) : frameBytesMax,
    ...session && { heartbeat: session.heartbeat, isAnnouncement: session.isAnnouncement },
  };
}

/**
 * Returns the function that admits a client when its socket has opened. `identifyAgain` authenticates an SDK
 * client's renewed credentials. If `identifyAgain` is omitted, the client has to reconnect when its
 * credentials expire.
 */
export function opener(
  cluster: ClusterManager,
  options: ClientHandlers,
  admission: Admission,
  arrival: Arrival,
  identifyAgain?: (request: Request) => Promise<Admission>,
): OpenSocket {
  const eventsOf = eventsFor(cluster, admission, arrival, identifyAgain);
  return (socket) => admit(cluster, options, admission, socket, arrival, eventsOf);
}

/** Returns the handlers for the events of a client's socket. */
type EventsOf = (client: Client, socket: Socket) => SocketEvents;

function eventsFor(
  cluster: ClusterManager,
  admission: Admission,
  arrival: Arrival,
  identifyAgain: ((request: Request) => Promise<Admission>) | undefined,
): EventsOf {
  // A client with a token may bring a newer one, with more rights, even if the first does not expire.
  const mayRenew = arrival.token !== undefined && arrival.protocol.session !== undefined;
  if (!admission.admitted || ((admission.identity.expiresAt ?? Infinity) === Infinity && !mayRenew)) {
    return (client) => new ClientEvents(client);
  }
  const authorization = {
    identity: admission.identity,
    url: arrival.url,
    headers: new Headers(arrival.headers),
    request: arrival.protocol.session?.renew,
    identify: identifyAgain,
  };
  return (client, socket) => {
    const renewed: Authorization["renewed"] = (...renewal) => client.renewed(...renewal);
    client.expiry = new Expiry(socket, { ...authorization, renewed }, cluster.node);
    return new ClientEvents(client);
  };
}

/** The details of a client's handshake. */
export interface Arrival {
  readonly url: string;
  readonly headers: Headers;
  readonly protocol: ClientProtocol;
  /** Where the client's token is, if it has one that `authenticate` checks. */
  readonly token?: "url" | "frame" | undefined;
  /** Whether the client says that it is moving here from another node. */
  readonly isMoving: boolean;
  /** The client's address. Undefined if it is unknown. */
  readonly remote: Pick<RemoteAddress, "address" | "port"> | undefined;
  /** The longest message that the client may send, in bytes. */
  readonly messageBytesMax: number;
  /** The moment at which the handshake began: see `Bans.now`. */
  readonly startedAt: number;
}

/**
 * Registers the client of a new socket with the cluster, or closes the socket if the client may not connect.
 */
function admit(
  cluster: ClusterManager,
  options: ClientHandlers & ClientHooks,
  admission: Admission,
  socket: Socket,
  arrival: Arrival,
  eventsOf: EventsOf,
): SocketEvents {
  if (!admission.admitted) {
    cluster.node.tally.countRejection(admission.kind);
    socket.close(admission.code, admission.reason);
    return NO_EVENTS;
  }
  const { url, protocol, remote, messageBytesMax } = arrival, { session } = protocol;
  const hasChannels = options.takes === undefined;
  const names = session === undefined && hasChannels ? channelsIn(url) : [];
  if (names === undefined) {
    cluster.node.tally.countRejection("bad-request");
    socket.close(CLOSE.unauthorized, "cannot use a channel: its name must be percent-encoded UTF-8");
    return NO_EVENTS;
  }
  const endpoint = new URL(url).pathname;
  const { connectionId, ownId, identity } = admission;
  // A redirect must keep the `channel` parameters, so a URL that has some needs no further check.
  const requestUrl = session !== undefined ? undefined : names.length > 0 ? url : urlToRepeat(url, ownId);
  const { userId = null, tags = NO_TAGS, channels } = identity;
  const { startedAt } = arrival;
  const close = cluster.node.bans.list.closeOf({ connectionId, userId }, startedAt);
  if (close !== undefined) {
    cluster.node.tally.countRejection("unauthorized");
    socket.close(close.code, close.reason);
    return NO_EVENTS;
  }
  // A client with a session adds its id to the redirect URL itself. For other clients, this node adds the id.
  const idToKeep = ownId && session === undefined ? connectionId : null;
  const goodbye = cluster.node.lifecycle.turnAway(endpoint, idToKeep, requestUrl);
  if (goodbye !== null) {
    socket.close(CLOSE.leaving, goodbye);
    return NO_EVENTS;
  }
  // The `hello` frame must reach the client first, so it is sent before the client is registered.
  if (session !== undefined) {
    const hasHistory = hasChannels && cluster.node.channels.histories.rules.hasAny;
    const knowsRepeats = options.onCall !== undefined;
    const { nodeId } = cluster;
    socket.send(session.hello({ connectionId, userId, nodeId, messageBytesMax, hasHistory, knowsRepeats }));
  }
  const confirmation = arrival.token === "frame" ? protocol.signIn.confirmation?.(userId) : undefined;
  if (confirmation !== undefined) socket.send(confirmation);
  cluster.node.replies.clientConnected();
  const clientAs = (id: string, spoken: ClientProtocol): Client =>
    new Client(cluster, options, id, socket, identity, {
      protocol: spoken,
      messageBytesMax,
      requestUrl,
      startedAt,
    });
  const details = {
    endpoint,
    remoteAddress: remote === undefined ? null : hostAndPort(remote.address, remote.port),
    connectedAt: cluster.node.clock.wallTime(),
    userId,
    ownId,
    tags,
  };
  if (arrival.isMoving) {
    return new Newcomer(cluster.node, socket, protocol, {
      givenId: ownId ? connectionId : identity.connectionId ?? null,
      details,
      open(id, spoken) {
        const client = clientAs(id, spoken);
        return { client, events: eventsOf(client, socket) };
      },
    });
  }
  const client = clientAs(connectionId, protocol);
  cluster.registerConnection(connectionId, details, client);
  if (names.length > 0 || channels !== undefined) client.enter(names);
  options.onOpen?.(client, false);
  return eventsOf(client, socket);
}

/**
 * Returns `url` if it has query parameters that must be copied into a redirect URL, and undefined otherwise.
 * With `ownId`, the parameter `id` does not count, because every redirect URL contains it.
 */
function urlToRepeat(url: string, ownId: boolean): string | undefined {
  return [...new URL(url).searchParams.keys()].some((name) => name !== "id" || !ownId) ? url : undefined;
}

/**
 * Returns the channels that `url` names, or undefined if a name is not percent-encoded UTF-8. The URL parser
 * replaces invalid bytes with U+FFFD, which would turn `caf%E9` and `caf%E8` into the same channel.
 */
function channelsIn(url: string): string[] | undefined {
  const { search, searchParams } = new URL(url);
  // Checking each parameter is slow, so it is skipped if the whole query can be decoded.
  const isMalformed = decoded(search) === undefined && search.slice(1).split("&")
    .some((parameter) => new URLSearchParams(parameter).has("channel") && decoded(parameter) === undefined);
  return isMalformed ? undefined : distinctNames(searchParams.getAll("channel"));
}
