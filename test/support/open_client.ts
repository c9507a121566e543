import type { Socket, SocketEvents } from "../../src/lib/net/socket.ts";
import { copyIdentity } from "../../src/server/gateway/admission.ts";
import type { ClientHandlers } from "../../src/server/gateway/client.ts";
import { opener } from "../../src/server/gateway/opener.ts";
import type { ClusterManager } from "../../src/node/manager.ts";
import type { Identity } from "../../src/server/gateway/options.ts";
import { PLAIN } from "../../src/protocol/plain/protocol.ts";
import { SDK } from "../../src/protocol/sdk/protocol.ts";

interface ClientOptions {
  readonly isSdk: boolean;
  readonly url?: string;
  readonly ownId?: boolean;
  readonly identity?: Identity;
  readonly handlers?: ClientHandlers;
  /** Default: a socket that discards all messages. */
  readonly socket?: Socket;
  /** When the handshake began. Default: now. */
  readonly startedAt?: number;
}

/** Connects a client to `cluster` without a network or a handshake. Returns the events of its socket. */
export function openClient(
  cluster: ClusterManager,
  connectionId: string,
  options: ClientOptions,
): SocketEvents {
  const { isSdk, url = "ws://a/ws", ownId = false, identity = {}, handlers = {} } = options;
  const socket = options.socket ?? { bufferedBytes: 0, send: () => true, close() {}, terminate() {} };
  const admission = { admitted: true, connectionId, ownId, identity: copyIdentity(identity) } as const;
  const arrival = {
    url,
    headers: new Headers(),
    protocol: isSdk ? SDK : PLAIN,
    remote: undefined,
    messageBytesMax: 100,
    startedAt: options.startedAt ?? cluster.node.bans.now(),
  };
  return opener(cluster, handlers, admission, arrival)(socket);
}
