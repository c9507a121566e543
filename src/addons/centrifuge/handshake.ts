/** Signs a client in by its first command, whatever carries it. */
import { identify } from "../../server/gateway/admission.ts";
import { ClientEvents } from "../../server/gateway/client.ts";
import type { Arrival } from "../../server/gateway/opener.ts";
import type { ClusterManager } from "../../node/manager.ts";
import { SignIn, withToken } from "../../server/gateway/sign_in.ts";
import { CLOSE, EXPIRED } from "../../lib/net/close_codes.ts";
import { NO_EVENTS, type Socket, type SocketEvents } from "../../lib/net/socket.ts";
import { CREDENTIALS_BYTES_MAX } from "../../protocol/contract.ts";
import { admitter } from "../../server/client_route.ts";
import { type ClientRouteOptions, withProtocols } from "../../server/protocols.ts";
import type { RequestContext, UpgradeOptions } from "../../server/sockets/contract.ts";
import type { Codec } from "./codec.ts";
import { ERROR, translateClose } from "./codes.ts";
import { Gate } from "./gate.ts";
import { HeldSocket } from "./held_socket.ts";
import { JSON_CODEC } from "./json.ts";
import { type IdentifyToken, Link } from "./link.ts";
import { PROTOBUF_CODEC } from "./protobuf.ts";
import { type FindMember, protocolOf, type SharedProtocol } from "./pushes.ts";
import type { Command, SessionAddress } from "./schema.ts";
import { Session } from "./session.ts";

/** How long a client has to read that its token has expired, in ms. Some SDKs would notice the close first. */
const EXPIRED_MS = 1_000;

export interface Accepted {
  readonly options: UpgradeOptions;
  open(socket: Socket, address?: SessionAddress): SocketEvents;
}

export class Handshakes {
  readonly #cluster: ClusterManager;
  readonly #given: ClientRouteOptions;
  readonly #options: ClientRouteOptions;
  readonly #pushesJoinLeave: (channel: string) => boolean;
  readonly #protocols: ReadonlyMap<Codec, SharedProtocol>;

  constructor(
    cluster: ClusterManager,
    options: ClientRouteOptions,
    pushesJoinLeave: (channel: string) => boolean,
  ) {
    this.#cluster = cluster;
    this.#given = options;
    this.#options = withProtocols(options);
    this.#pushesJoinLeave = pushesJoinLeave;
    const findMember: FindMember = (channel, id) =>
      cluster.node.channels.audiences.presentMember(channel, id);
    this.#protocols = new Map(
      [JSON_CODEC, PROTOBUF_CODEC].map((codec) => [codec, protocolOf(codec, findMember)]),
    );
  }

  accept(url: string, given: Headers, { remote, messageBytes }: RequestContext, codec: Codec): Accepted {
    const { node } = this.#cluster, shared = this.#protocols.get(codec) as SharedProtocol;
    const handshake = {
      url,
      // Deno cannot read the headers of a request after its upgrade.
      headers: new Headers(given),
      token: "frame",
      isMoving: false,
      remote,
      messageBytesMax: Math.min(messageBytes, node.options.messageBytesMax),
      startedAt: node.bans.now(),
    } as const;
    return {
      options: {
        messageBytesMax: handshake.messageBytesMax + CREDENTIALS_BYTES_MAX,
        split: codec.split,
        translateClose,
      },
      open: (raw, address) =>
        new SignIn(node, raw, shared.signIn, async (token, frame) => {
          const gate = new Gate(), arrival: Arrival = { ...handshake, protocol: { ...shared, gate } };
          const admit = await admitter(this.#cluster, this.#options, arrival, remote)(
            withToken(arrival, token || undefined),
          );
          return () => {
            // It is decoded again, because it takes much less memory as a frame while `authenticate` runs.
            const first = codec.command(frame),
              socket = new HeldSocket(raw, () => this.#tellExpired(raw, codec, first));
            const events = admit(socket);
            if (!(events instanceof ClientEvents)) return NO_EVENTS;
            const { client } = events;
            const { outbox } = client.connection;
            if (outbox === undefined) return events;
            gate.link = new Link(node, client, outbox, codec);
            const session = new Session(gate, socket, {
              identify: this.#identifier(url, remote),
              pushesJoinLeave: this.#pushesJoinLeave,
            });
            void session.connect(first, address);
            return session;
          };
        }),
    };
  }

  #tellExpired(socket: Socket, codec: Codec, { id = 0 }: Command): void {
    socket.send(codec.frame([{ id, error: { code: ERROR.tokenExpired, message: "token expired" } }]));
    this.#cluster.node.clock.timer(EXPIRED_MS, () => socket.close(CLOSE.unauthorized, EXPIRED)).unref?.();
  }

  /** A subscription's token must speak for itself, so `authenticate` gets neither the client's cookies nor its query. */
  #identifier(url: string, remote: RequestContext["remote"]): IdentifyToken | undefined {
    const { authenticate } = this.#given, { node } = this.#cluster, [bare = url] = url.split("?", 1);
    return authenticate &&
      ((token) =>
        identify(
          withToken({ url: bare, headers: new Headers() }, token.trim()),
          { ...remote, reason: "renew" },
          node,
          authenticate,
        ));
  }
}
