import type { Socket } from "../../lib/net/socket.ts";
import type { ClientProtocol } from "../../protocol/contract.ts";

/** The socket of one connection, as this node's outbox uses it. Two connections cannot share a sink. */
export interface ConnectionSink
  extends Pick<Socket, "bufferedBytes" | "replyWaits" | "send" | "offer" | "close" | "readRest"> {
  /** The outbox sets this function. The sink must call it whenever `bufferedBytes` has decreased. */
  onDrain: (() => void) | undefined;
  /**
   * Drops the connection and all buffered messages at once. Called when the client reads too slowly and its
   * memory is needed for other clients. If a sink does not implement this method, `close()` is called
   * instead.
   */
  terminate?(): void;
  /**
   * Called when the connection has been removed from a channel. If the application has removed it, must revoke
   * the client's rights in that channel. Returns true if the client had requested the subscription.
   */
  removedFrom?(channel: string, by: RemovedBy): boolean;
  /**
   * Called for a removal that does not concern the connection's membership. Must revoke the rights in that channel that
   * the client had at the moment `issuedAt`, and check a subscription again that depends on its rights.
   */
  doubtRights?(channel: string, issuedAt: number): void;
  /** Called when the application closes the connection. What the client has sent must not be handled any more. */
  banned?(): void;
  /** Must check all rights of the client again, and deliver nothing that depends on them meanwhile. Never rejects. */
  reauthorize?(): Promise<void>;
  /**
   * With `addressed`, the connection gets only what is sent to its id, and joins no channel. With `nothing`, not even that.
   * Default: all.
   */
  readonly takes?: "addressed" | "nothing" | undefined;
  /** The moment at which the client's handshake began. Default: when the connection is registered. */
  readonly signedInAt?: number | undefined;
  /** Returns what the client has asked for in a channel. Undefined unless the subscription depends on its rights. */
  wishFor?(channel: string): { readonly presence: boolean } | undefined;
  /** Whether the client has itself asked to subscribe to a channel. */
  hasAskedFor?(channel: string): boolean;
  /** Called when another node has taken the connection over. The socket stays open for its last messages. */
  movedAway?(): void;
  /** Whether the client's identity names a connectionId. */
  readonly hasGivenId?: boolean | undefined;
  /** What the client understands. Default: plain messages. */
  readonly protocol?: ClientProtocol | undefined;
  /** Calls `listener` once the client's protocol is final. Without this method, it is final from the start. */
  whenIntroduced?(listener: () => void): void;
  /**
   * A count that grows whenever a message, a request or a long reply arrives from the client. After redirecting an
   * SDK client, the node keeps the socket open while this count grows.
   */
  readonly messagesIn?: number | undefined;
  /** Whether an SDK client has announced a long message that has not arrived yet. */
  readonly isUploading?: boolean | undefined;
  /**
   * Whether the server holds back the client's messages for now, because the client has sent too much or the node
   * is busy. Can still be true after the client has closed the socket.
   */
  readonly isPaused?: boolean | undefined;
  /**
   * The URL of the client's request, if a redirect must preserve its query string. The URL may contain a
   * credential, so only this client may see it. Undefined for SDK clients, which add their query themselves.
   */
  readonly requestUrl?: string | undefined;
}

/** Lets the cluster look up a socket by connectionId. For applications that accept WebSockets themselves. */
export interface ConnectionProvider {
  /** Returns the open socket of one of this node's connections, or undefined if there is none. */
  get(connectionId: string): ConnectionSink | undefined;
}

/** The details of a connection. Only its owner stores them; other nodes request them from the owner. */
export interface ConnectionDetails {
  /** The path the client connected to, with a leading slash: `/ws`. */
  readonly endpoint: string;
  /** The client's address, usually `ip:port`. Null if it is unknown. */
  readonly remoteAddress: string | null;
  /** When the client connected, in milliseconds since the Unix epoch. */
  readonly connectedAt: number;
  /** The user to whom the connection belongs, as `authenticate` returned it. Null if there is none. */
  readonly userId: string | null;
  /** Whether the client chose its connectionId (`?id=`). If so, a redirect URL includes the id. */
  readonly ownId: boolean;
  /** Names and values that the application has set for the connection. */
  readonly tags: Readonly<Record<string, string>>;
}

/** What removed a connection from a channel: a call of `remove()`, or new credentials with fewer rights. */
export type RemovedBy = "application" | "renewal";
