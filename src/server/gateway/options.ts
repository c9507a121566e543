/** What an application tells the gateway: who a client is, what it may do, and who handles its messages. */
import type { MemberOptions } from "../../delivery/channel/contract.ts";
import type { Bytes } from "../../lib/bytes.ts";
import type { DrainOptions } from "../../node/contract.ts";
import type { ClusterManager } from "../../node/manager.ts";
import type { ApiRight } from "../../node/observe/contract.ts";
import type { RemoteAddress } from "../sockets/contract.ts";

export type { ApiRight };

/** The identity of a client, as `authenticate` returns it. */
export interface Identity {
  /** The id of the client's connection. Default: a random id. */
  readonly connectionId?: string;
  /**
   * The id of the connection's user, in the same format as a connectionId. `cluster.user()` reaches all
   * connections of a user. An anonymous identity leaves the key out: with `undefined`, `null` or `""` in it, the client
   * is refused.
   */
  readonly userId?: string;
  /**
   * Channels to which the connection is subscribed as soon as it is open, by name, for example
   * `{ "room:42": { info: { name: "Ann" } } }`. These subscriptions need no permission from `authorize`, but
   * the actions `publish` and `presence` still do. An identity with more channels than `connectionChannelsMax` is
   * invalid: the node logs an error, and refuses the client or its renewal.
   *
   * Other nodes learn of the subscriptions after a short delay, usually a few milliseconds. The client may miss
   * messages that they publish before then. To be sure that all nodes know, the client can await `subscribe()`.
   */
  readonly channels?: Readonly<Record<string, MemberOptions>>;
  /**
   * Key-value pairs that describe the client. They are stored on the node that owns the connection. They keep their
   * first values when the client renews its credentials, so do not use them for rights that can change.
   */
  readonly tags?: Readonly<Record<string, string>>;
  /**
   * The time at which the client's credentials expire, in milliseconds since the Unix epoch, for example
   * `1_000 * exp` of a JSON Web Token. The connection is closed with 4001 at this time. Default: the
   * credentials do not expire.
   *
   * An SDK client can stay connected by sending new credentials before the old ones expire. The server then
   * calls `authenticate` again, with the original handshake request and the updated query. If the new
   * identity has the same `connectionId` and `userId`, its `expiresAt` applies from then on. With another `userId`, the
   * connection closes at once. Proxies and
   * middleware do not see the updated query, so `authenticate` must verify the credentials itself.
   *
   * The server asks for new credentials at most a minute before the expiry. They wait behind the client's
   * earlier messages, so a throttled client may still be closed, and then loses its unread messages. If the new
   * credentials do not extend the expiry, the server asks again, up to five times in all. So refresh credentials
   * at least 5 seconds before they expire. After each renewal, the server checks all of the client's subscriptions
   * again. In the last 5 seconds, it ignores renewals that do not change the expiry.
   *
   * `acceptor()` has no `authenticate` and cannot renew credentials. There, the SDK reconnects instead.
   */
  readonly expiresAt?: number;
}

/** The second argument of `authenticate`: the client's address, and why it is asked. */
export interface AuthenticateContext extends RemoteAddress {
  /**
   * `connect`: a new connection, or a request over HTTP. `move`: an open connection comes from another node, which must
   * confirm that. `renew`: an open connection has new credentials. `actor`: a new socket to an actor. A quota of
   * connections should refuse only `connect`.
   */
  readonly reason: "connect" | "move" | "renew" | "actor";
}

/** What `authenticate` returns. */
export type Authentication = Identity | null | { readonly refuse: string };

/** What a client wants to do in a channel or a log: see `RouteOptions.authorize`. */
export interface ChannelAccess {
  /**
   * A shallow copy of the identity that `authenticate` returned, plus the client's connectionId. If the
   * identity is a class instance, `this` in its getters and methods is the original object.
   */
  readonly identity: Identity & { readonly connectionId: string };
  /**
   * `log` occurs only with the option `logs: { clients: true }`, `actor` only with `actors()`, and `document` only with
   * `documents()`.
   */
  readonly kind: "channel" | "log" | "actor" | "document";
  /** The name of the channel, the log or the document, or the actor's kind and name, as in `game/42`. */
  readonly name: string;
  /**
   * In a channel: `subscribe`, `publish`, `presence` (to know the members, and who joins and leaves), or `history` (to
   * page through earlier messages). In a log: `read`, `append` or `stop`. In an actor: `connect`. In a document:
   * `read`, and then `write`.
   */
  readonly action:
    | "subscribe"
    | "publish"
    | "presence"
    | "history"
    | "read"
    | "append"
    | "stop"
    | "connect"
    | "write";
}

/** What a client wants to publish: see `RouteOptions.onPublish`. */
export interface ClientPublication {
  /** As in `ChannelAccess`. */
  readonly identity: Identity & { readonly connectionId: string };
  /**
   * The same if the SDK repeats the publication, through any node, and different for each other one. At most 64 ASCII
   * characters. A hostile client can reuse its own ids for other data, but cannot get those of another user.
   */
  readonly id: string;
  readonly channel: string;
  readonly data: string | Bytes;
  /** Set if no history will keep the message. Only in channels with the option `ephemeral`. */
  readonly ephemeral?: true;
}

/** True lets a publication pass, and text or bytes replace its data. False refuses it. So does `refuse`, with a reason. */
export type PublishVerdict = boolean | string | Uint8Array | { readonly refuse: string };

/** The options of `flotillaRoutes()`. */
export interface RouteOptions {
  /** The path at which clients connect. It must be the same on all nodes. Default `/ws`. */
  readonly path?: string | undefined;
  /**
   * The path below which logs are served by the Durable Streams protocol, or false for none. Default: `/logs` for
   * `serve()` and below the `apiPath` of `attach()`, and none for `flotillaRoutes()`.
   */
  readonly logsPath?: string | false | undefined;
  /**
   * Whether to serve `/metrics` for Prometheus, which needs a token with the right `monitor`. Default: true for `serve()` and
   * below the `apiPath` of `attach()`, and false for `flotillaRoutes()`.
   */
  readonly metrics?: boolean | undefined;
  /** Whether to serve the page `/console`, whose data need a token. Default: as for `metrics`. */
  readonly console?: boolean | undefined;
  /**
   * Returns the identity of the client that sent a handshake, or null to refuse the client. The client is
   * also refused if this function throws or takes more than 10 s, or if the URL has an `?id=` that differs
   * from the returned connectionId. `context` has the client's address. Behind a proxy, that is the proxy's
   * address unless you set `trustProxy`. A token that the client sends after the handshake is in the request, too: as
   * `?token=`, and as a bearer header.
   *
   * `{ refuse: "text" }` refuses with a reason of up to 114 bytes. The SDK then ends at once with that reason, and
   * tries no other token. A refused `move` only fails, and the client stays where it is.
   *
   * Required, unless the cluster has the option `dev`. `() => ({})` admits everybody, and `() => null` suits a server
   * that has only documents or Socket.IO.
   */
  readonly authenticate?: (
    request: Request,
    context: AuthenticateContext,
  ) => Authentication | Promise<Authentication>;
  /**
   * Decides whether a client may subscribe to a channel, publish in it, list its members, page through its
   * history, or use a log, an actor or a shared document. Returns true or
   * false. `{ info }` allows any action, like true. For `subscribe`, other clients see it as the member's info.
   * The client is refused if the function returns anything else, throws, or takes more than 10 s.
   *
   * The server caches granted permissions until the client renews its credentials, until `user().reauthorize()`, or until
   * `channel.remove()` removes the client from the channel. After a renewal, the client's subscriptions are
   * checked again. If the function then throws or times out, the connection closes with 1011, and the SDK
   * reconnects.
   *
   * If `remove()` or a renewal happens while the function is deciding, the server calls it again for the same
   * request. So the function should not call `remove()` itself. If the answers are still outdated 10 s after the
   * first outdated one, the request fails as if the function had timed out. This can happen if the function takes
   * several seconds, because a client renews its credentials repeatedly before they expire.
   *
   * If a turn of the event loop or the client has used up its time, further calls wait for later turns, and the
   * clients take turns. The wait does not count towards the 10 s. The server cannot spread the work after an `await`.
   *
   * Default: clients may do nothing in channels, unless the cluster has the option `dev`.
   */
  readonly authorize?: (
    access: ChannelAccess,
  ) => boolean | Required<MemberOptions> | Promise<boolean | Required<MemberOptions>>;
  /**
   * Checks, changes or refuses what a client publishes, after `authorize` has allowed the client to publish. Called for
   * one publication of a client at a time, in order. Not called for what servers and the HTTP API publish.
   *
   * After a refusal, the client's `publish()` rejects with `unauthorized` and the reason. It rejects with
   * `handler-failed` if the function returns anything else, throws, or takes more than 10 s. In a channel with `history`,
   * the SDK repeats publications, so the function may see one twice, with the same `id`. Default: all publications pass.
   */
  readonly onPublish?: (
    publication: ClientPublication,
    cluster: ClusterManager,
  ) => PublishVerdict | Promise<PublishVerdict>;
  /**
   * The origins of web pages and apps that may connect, for example `["https://example.com", "file://"]`, or "*"
   * for all. Pages served from this node's host or from the public URL of a running node need not be listed.
   * Pages from loopback hosts such as `localhost` must be listed, unless the cluster has the option `dev`, or
   * you have set this node's `publicUrl` to their origin.
   *
   * A function is asked about each other origin, such as `https://acme.example`, and admits it by returning true. If the
   * function throws or takes more than 10 s, the attempt fails, and the SDK tries again.
   */
  readonly origins?: "*" | readonly string[] | ((origin: string) => boolean | Promise<boolean>);
  /**
   * Called for each message of a connection, in order. `identity` is what `authenticate` has returned for the
   * client. The next message waits until the returned promise has settled. If too many messages are waiting,
   * the server pauses reading from the client. Default: messages are ignored, and one with `acknowledge` gets
   * the error `unsupported`.
   *
   * If this function throws or rejects, the connection closes with 1011. But if the client sent the message
   * with `acknowledge`, the client gets an error and stays connected.
   */
  readonly onMessage?: (
    connectionId: string,
    data: string | Uint8Array<ArrayBuffer>,
    cluster: ClusterManager,
    identity: Identity,
  ) => unknown;
  /**
   * The maximum number of concurrent `onMessage` calls per client. The calls still begin in the order of the
   * messages. Default 1.
   */
  readonly concurrency?: number | undefined;
  /**
   * Answers the requests of SDK clients (`client.request()`). The function returns text, bytes or a promise
   * of them. If it throws, the error is logged, and the client only gets the code `handler-failed`. Default:
   * requests are answered with the error `unsupported`. `method` is that of an `rpc()` of Centrifugo's SDKs.
   */
  readonly onRequest?: (
    connectionId: string,
    data: string | Uint8Array<ArrayBuffer>,
    cluster: ClusterManager,
    identity: Identity,
    method?: string,
  ) => unknown;
  /**
   * A bearer token that grants full access to the HTTP API. If no token is configured, the API refuses all
   * requests, unless the cluster has the option `dev`.
   */
  readonly apiToken?: string;
  /** Additional API tokens, each mapped to its scope, for example `{ [token]: "send" }`. */
  readonly apiTokens?: Readonly<Record<string, ApiRight>>;
  /** Called for `POST /api/shutdown`, with the posted options. Default: `cluster.shutdown()`. */
  readonly shutdown?: (options: DrainOptions) => Promise<unknown>;
}
