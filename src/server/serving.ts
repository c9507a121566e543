import type { Channels } from "../channel/channels.ts";
import type { Cluster, RejectionKind } from "../cluster/contract.ts";
import type { MemberOptions } from "../channel/contract.ts";
import type { ConnectionSink } from "../connection/sink.ts";
import type { Bytes } from "../lib/bytes.ts";
import type { Clock } from "../lib/clock.ts";
import type { Logger } from "../lib/logger.ts";
import type { Random } from "../lib/random.ts";
import type { TlsFiles } from "../lib/tls_files.ts";
import type { SocketAcceptor } from "../transport.ts";
import type { RemoteAddress } from "./contract.ts";

/**
 * What `serve()` and `flotillaRoutes()` need from a node, in addition to the `Cluster` that applications use.
 */
export interface Serving {
  /** Whether the cluster has a secret. Without one, other nodes can connect only with `dev`. */
  readonly secured: boolean;
  /** See `ClusterOptions.dev`. */
  readonly dev: boolean;
  /** See `ClusterOptions.nodeTls`. */
  readonly nodeTls?: TlsFiles | undefined;
  /**
   * The transport that accepts the sockets of other nodes (`GET <channelName>`). Null if the nodes
   * communicate through a broker.
   */
  readonly acceptor: SocketAcceptor | null;
  /** The longest message to and from clients, in bytes. */
  readonly messageBytesMax: number;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  /**
   * Must be called when the server listens on `port`. `usesTls` says whether clients must use `wss:` there.
   * If other nodes connect at a port of their own, `forNodes` describes that port.
   */
  listening(port: number, usesTls?: boolean, forNodes?: { port: number; usesTls: boolean }): void;
  /**
   * Returns null while this node accepts clients. Otherwise, returns the close reason for a client that
   * connects to `endpoint`, for example `{"redirect":"ws://…"}`. `ownId` is the id that the client has asked
   * for, or null. For `requestUrl` see `ConnectionSink`.
   */
  turnAway(endpoint: string, ownId: string | null, requestUrl?: string): string | null;
  /**
   * Whether there is memory (`clientBytesMax`) for another client. If necessary, closes the connections of
   * slow clients.
   */
  makeRoomForClient(): boolean;
  /** Handles a frame of an SDK client about its streams. @throws FlotillaError `malformed` */
  clientFrame(connectionId: string, frame: Bytes): void;
  /**
   * Waits for `frame`, the reply to a request, and sends it to the SDK client on `sink`. Until then, the client
   * is not moved to another node. Resolves when the frame was sent or the client has gone. If the client's
   * queue is full, a short reply waits for room, and a long reply is replaced by an error.
   */
  reply(connectionId: string, sink: ConnectionSink, frame: Promise<Bytes>): Promise<void>;
  /**
   * Must be called for each message of a client that is not handled at once. A node that shuts down waits until
   * `handled` settles.
   */
  handling(handled: Promise<unknown>): void;
  /** The channels, as the clients of this node use them. */
  readonly channels: Pick<Channels, "subscribe" | "unsubscribe" | "revoke" | "publish" | "members" | "list">;
  /** Adds one rejection to `cluster.stats()`. */
  countRejection(kind: RejectionKind): void;
}

/**
 * A cluster that can be served. `createCluster()` returns one. For a node whose parts were wired by hand,
 * `servable()` returns one.
 */
export type ServedCluster = Cluster & { readonly serving: Serving };

/** The identity of a client, as `authenticate` returns it. */
export interface Identity {
  /** The id of the client's connection. Default: a random id. */
  readonly connectionId?: string;
  /**
   * The user to whom the connection belongs, with the same rules as for a connectionId. `cluster.user()` reaches
   * all connections of a user. Default: none.
   */
  readonly userId?: string;
  /**
   * Channels to which the connection is subscribed as soon as it is open, by name, for example
   * `{ "room:42": { info: { name: "Ann" } } }`. `authorize` is not asked about them.
   */
  readonly channels?: Readonly<Record<string, MemberOptions>>;
  /** Names and values that describe the client. The node that has the connection stores them. */
  readonly tags?: Readonly<Record<string, string>>;
  /**
   * The time at which the client's credentials expire, in milliseconds since the Unix epoch, for example `1_000
   * * exp` of a JSON Web Token. The connection is closed with 4001 at this time, unless an SDK client has sent
   * new credentials before. `authenticate` checks the new credentials: it is called again with the request of
   * the handshake, in which only the query is new. From then on, the `expiresAt` of the new identity applies.
   * Default: the credentials do not expire.
   */
  readonly expiresAt?: number;
}

/** What a client wants to do in a channel: see `RouteOptions.authorize`. */
export interface ChannelAccess {
  /** What `authenticate` has returned for the client, with its connectionId. */
  readonly identity: Identity & { readonly connectionId: string };
  readonly kind: "channel";
  /** The name of the channel. */
  readonly name: string;
  /** `presence`: the client wants to know the members, and who joins and leaves. */
  readonly action: "subscribe" | "publish" | "presence";
}

/**
 * What a token of the HTTP API allows. `read`: all GET requests. `send`: only sending messages and streams.
 * `all`: every request.
 */
export type ApiRight = "read" | "send" | "all";

/** The options of `flotillaRoutes()`. */
export interface RouteOptions {
  /** The path at which clients connect. It must be the same on all nodes. Default `/ws`. */
  readonly path?: string | undefined;
  /**
   * Returns the identity of the client that sent a handshake, or null to refuse the client. The client is
   * also refused if this function throws or takes more than 10 s, or if the URL has an `?id=` that differs
   * from the returned connectionId. `remote` is the client's address. Behind a proxy, this needs the option `trustProxy`.
   *
   * Without `authenticate` anybody may connect. Then clients can choose their id with `?id=` only if the
   * cluster has the option `dev`: otherwise they could take over the connections of others.
   */
  readonly authenticate?: (
    request: Request,
    remote: RemoteAddress,
  ) => Identity | null | Promise<Identity | null>;
  /**
   * Decides whether a client may subscribe to a channel, publish in it, or know its members. Returns true or
   * false. To allow `subscribe`, it can also return `{ info }`, which others then see of the member. The
   * server remembers what this function has allowed until the client has new credentials, or until
   * `channel.remove()` removes the client from the channel. The client is also refused if the function returns
   * anything else, throws, or takes more than 10 s. If it throws or takes too long while it checks a
   * subscription for new credentials, the connection closes with 1011, and the SDK reconnects. Default: clients
   * may do nothing in channels, unless the cluster has the option `dev`.
   */
  readonly authorize?: (
    access: ChannelAccess,
  ) => boolean | Required<MemberOptions> | Promise<boolean | Required<MemberOptions>>;
  /**
   * The origins of web pages that may connect, for example `["https://example.com"]`, or "*" for all. Pages
   * of the node's own host and of the public URLs of all nodes may always connect. Pages of loopback names
   * such as `localhost` must be listed, unless the cluster has the option `dev`.
   */
  readonly origins?: "*" | readonly string[];
  /**
   * Called for each message of a client, in order. `identity` is what `authenticate` has returned for the
   * client. The next message waits until the returned promise has settled. If too much is waiting, the server
   * reads nothing more from the client. If this function throws or rejects, the connection closes with 1011,
   * unless the client has sent the message with `acknowledge`. Default: messages are ignored.
   */
  readonly onMessage?: (
    connectionId: string,
    data: string | Uint8Array<ArrayBuffer>,
    cluster: ServedCluster,
    identity: Identity,
  ) => unknown;
  /**
   * How many calls of `onMessage` may run at the same time for one client. The calls still begin in the order
   * of the messages. Default 1.
   */
  readonly concurrency?: number | undefined;
  /**
   * Answers the requests of SDK clients (`client.request()`). The function returns text, bytes or a promise
   * of them. If it throws, the error is logged, and the client only gets the code `handler-failed`. Default:
   * requests are answered with the error `unsupported`.
   */
  readonly onRequest?: (
    connectionId: string,
    data: string | Uint8Array<ArrayBuffer>,
    cluster: ServedCluster,
    identity: Identity,
  ) => unknown;
  /**
   * The bearer token of the HTTP API, which allows every request. Without a token, the API refuses all requests,
   * unless the cluster has the option `dev`.
   */
  readonly apiToken?: string;
  /** More tokens, each with what it allows, for example `{ [token]: "send" }`. */
  readonly apiTokens?: Readonly<Record<string, ApiRight>>;
  /** Called for `POST /api/shutdown`. Default: `cluster.shutdown()`. */
  readonly shutdown?: (options: { force: boolean }) => Promise<unknown>;
}
