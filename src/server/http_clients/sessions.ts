/** The HTTP sessions of one node, and the way to those of other nodes. */
import type { ClusterManager } from "../../node/manager.ts";
import { type Bytes, hex } from "../../lib/bytes.ts";
import { decode, encode, FLAG, nullable, record, REST, text, whole } from "../../lib/codec/codec.ts";
import { FlotillaError, hasCode, shown } from "../../lib/errors.ts";
import type { Socket, SocketEvents } from "../../lib/net/socket.ts";
import type { OpenHttpSocket, PollOutcome, PostOutcome, PostTaker } from "../sockets/contract.ts";
import { POST_WAIT_MS } from "../sockets/inlet.ts";

const POST_REQUEST = "flotilla.post", POLL_REQUEST = "flotilla.poll";
const SECRET_BYTES = 16;
const SECRET = /^[0-9a-f]{32}$/;
/** How long the owner of a session may take to answer, in ms. */
const FORWARD_MS = 2 * POST_WAIT_MS;
/** Before a longer body is read or forwarded, the owner is asked whether it has the session. */
const UNCHECKED_BYTES_MAX = 8_192;
const NO_BYTES: Bytes = new Uint8Array();

/** Whoever has the `session` can speak for its client, so it must appear in no log and no error. */
export interface SessionAddress {
  readonly node: string;
  readonly session: string;
}

/** What a POST must have in common with the request that has opened its session. */
export interface Poster {
  /** The protocol's name. */
  readonly protocol: string;
  /** Null if the request has no `Origin`, as when a page gets something from its own origin. */
  readonly origin: string | null;
}

interface Post extends Poster {
  readonly session: string;
  /** Whether this only asks if the session exists. */
  readonly isProbe: boolean;
  readonly sequence: number;
  readonly body: Uint8Array;
}

const POST = record<Post>({
  session: text("session"),
  protocol: text("protocol"),
  origin: nullable(text("origin")),
  isProbe: FLAG,
  sequence: whole("sequence", 0),
  body: REST,
});

interface Poll extends Poster {
  readonly session: string;
  readonly receivedBytes: number;
}

const POLL = record<Poll>({
  session: text("session"),
  protocol: text("protocol"),
  origin: nullable(text("origin")),
  receivedBytes: whole("receivedBytes", 0),
});

const ofClusters = new WeakMap<ClusterManager, HttpSessions>();

export class HttpSessions {
  readonly #cluster: ClusterManager;
  readonly #sessions = new Map<string, Poster & { readonly inlet: PostTaker }>();

  private constructor(cluster: ClusterManager) {
    this.#cluster = cluster;
    for (const name of [POST_REQUEST, POLL_REQUEST]) cluster.node.rpc.isolate(name);
    cluster.onNodeRequest(
      POST_REQUEST,
      (data) => this.#take(decode(POST, data as Bytes, "a forwarded POST")),
    );
    cluster.onNodeRequest(
      POLL_REQUEST,
      (data) => this.#give(decode(POLL, data as Bytes, "a forwarded poll")),
    );
  }

  /** The first call makes the node answer the others. */
  static of(cluster: ClusterManager): HttpSessions {
    const sessions = ofClusters.get(cluster) ?? new HttpSessions(cluster);
    ofClusters.set(cluster, sessions);
    return sessions;
  }

  newAddress(): SessionAddress {
    const { nodeId, node } = this.#cluster;
    return { node: nodeId, session: hex(node.random.bytes(SECRET_BYTES)) };
  }

  /** Returns a function that opens a socket with `open`, and keeps its session until it closes. */
  opener(
    { session }: SessionAddress,
    poster: Poster,
    open: (socket: Socket) => SocketEvents,
  ): OpenHttpSocket {
    return (socket, inlet) => {
      const events = open(socket);
      if (inlet !== undefined) this.#sessions.set(session, { ...poster, inlet });
      return endingWith(events, this.#sessions, session);
    };
  }

  /**
   * Passes a body of `length` bytes to its session, on any node. Calls `read` for a long one only if the session exists.
   * For `sequence`, see `PostTaker`.
   *
   * @throws FlotillaError `node-lost` if the owner does not answer. The body may have arrived.
   */
  async post(
    { node, session }: SessionAddress,
    poster: Poster,
    upload: { readonly sequence: number; readonly length: number; read(): Bytes | Promise<Bytes> },
    signal: AbortSignal,
  ): Promise<PostOutcome> {
    if (!SECRET.test(session)) return "gone";
    const probe: Post = { ...poster, session, isProbe: true, sequence: upload.sequence, body: NO_BYTES };
    const isOwn = node === this.#cluster.nodeId;
    const ask = (post: Post): PostOutcome | Promise<PostOutcome> =>
      isOwn ? this.#take(post) : this.#forward(node, POST_REQUEST, encode(POST, post), signal)
        .then((outcome) => outcome === "taken" || outcome === "waiting" ? outcome : "gone");
    if ((isOwn || !(upload.length <= UNCHECKED_BYTES_MAX)) && await ask(probe) === "gone") return "gone";
    return await ask({ ...probe, isProbe: false, body: await upload.read() });
  }

  /**
   * Asks a session, on any node, for what follows its first `receivedBytes` bytes.
   *
   * @throws FlotillaError `node-lost` if the owner does not answer
   */
  async poll(
    { node, session }: SessionAddress,
    poster: Poster,
    receivedBytes: number,
    signal: AbortSignal,
  ): Promise<PollOutcome> {
    if (!SECRET.test(session)) return "gone";
    const poll: Poll = { ...poster, session, receivedBytes };
    if (node === this.#cluster.nodeId) return await this.#give(poll);
    const outcome = await this.#forward(node, POLL_REQUEST, encode(POLL, poll), signal);
    return typeof outcome === "string" ? "gone" : outcome;
  }

  #take(post: Post): PostOutcome | Promise<PostOutcome> {
    const inlet = this.#inletFor(post);
    if (inlet === undefined) return "gone";
    return post.isProbe ? "taken" : inlet.post(post.body as Bytes, post.sequence);
  }

  #give(poll: Poll): PollOutcome | Promise<PollOutcome> {
    return this.#inletFor(poll)?.poll(poll.receivedBytes) ?? "gone";
  }

  #inletFor({ session, protocol, origin }: Post | Poll): PostTaker | undefined {
    const known = this.#sessions.get(session);
    if (known?.protocol !== protocol || (known.origin !== null && known.origin !== origin)) return undefined;
    return known.inlet;
  }

  async #forward(node: string, name: string, request: Bytes, signal: AbortSignal): Promise<string | Bytes> {
    try {
      return await this.#cluster.requestNode(node, name, request, { timeoutMs: FORWARD_MS, signal });
    } catch (cause) {
      // That node is of an older release, or lacks `httpClients`. Either way, it has no such session.
      if (hasCode(cause, "unsupported") || hasCode(cause, "invalid-option")) return "gone";
      const why = cause instanceof FlotillaError ? cause.code : "internal";
      throw new FlotillaError("node-lost", `cannot pass a POST to node ${shown(node)}: ${why}`, { cause });
    }
  }
}

/** A function of its own, because a closure in `opener()` would keep the handshake in memory. */
function endingWith(events: SocketEvents, sessions: Map<string, unknown>, session: string): SocketEvents {
  return {
    message: (data) => events.message(data),
    drain: () => events.drain?.(),
    close(code, reason) {
      sessions.delete(session);
      return events.close(code, reason);
    },
  };
}
