import type { Channels } from "../channel/channels.ts";
import {
  decodeFromClient,
  decodeTicket,
  encodePong,
  isErrorReply,
  isPing,
  KIND,
  withoutData,
} from "../client_protocol.ts";
import type { Pace } from "../connection/fill.ts";
import type { Outboxes } from "../connection/outboxes.ts";
import type { ConnectionSink } from "../connection/sink.ts";
import type { Directory } from "../directory/directory.ts";
import type { Bytes } from "../lib/bytes.ts";
import type { ClusterLinks } from "../link/links.ts";
import { Tally } from "../load/tally.ts";
import type { Logs } from "../log/logs.ts";
import type { NodeRequests } from "../router/node_requests.ts";
import type { ClusterRouter } from "../router/router.ts";
import type { ClusterStreams } from "../stream/streams.ts";
import type { Arrivals } from "./arrivals.ts";
import type { Cluster, RejectionKind } from "./contract.ts";
import type { DrainParts } from "./drain.ts";

interface Parts extends Pick<DrainParts, "unhandled" | "flushes" | "departures"> {
  readonly links: Pick<ClusterLinks, "traffic">;
  readonly hasStopped: () => boolean;
  readonly arrivals: Arrivals;
  readonly directory: Directory;
  readonly outboxes: Outboxes;
  readonly router: ClusterRouter;
  readonly streams: ClusterStreams;
  readonly channels: Channels;
  readonly logs: Logs;
  readonly nodeRequests: NodeRequests;
  readonly turnAway: (endpoint: string, ownId: string | null, requestUrl?: string) => string | null;
}

const backDoors = new WeakMap<Cluster, BackDoor>();

/** What a server needs from its node, and applications must not see. `Serving` describes the methods. */
export class BackDoor {
  readonly rejected: Record<RejectionKind, number> = {
    "unauthorized": 0,
    "origin": 0,
    "bad-request": 0,
    "too-large": 0,
    "slow-consumer": 0,
    "replaced": 0,
    "too-many": 0,
    "unfinished": 0,
    "vanished": 0,
    "handler-failed": 0,
  };
  readonly channels: Channels;
  readonly arrivals: Arrivals;
  readonly logs: Logs;
  readonly turnAway: Parts["turnAway"];
  readonly tally: Tally;
  readonly hasStopped: Parts["hasStopped"];
  readonly #parts: Parts;

  constructor(cluster: Cluster, parts: Parts) {
    this.#parts = parts;
    this.tally = Tally.of(parts.directory);
    this.hasStopped = parts.hasStopped;
    this.channels = parts.channels;
    this.arrivals = parts.arrivals;
    this.logs = parts.logs;
    this.turnAway = parts.turnAway;
    backDoors.set(cluster, this);
  }

  /** `cluster` must be a `ClusterManager`. */
  static of(cluster: Cluster): BackDoor {
    return backDoors.get(cluster) as BackDoor;
  }

  /**
   * Frees memory for one more client, by disconnecting slow clients if necessary. Returns whether there is
   * enough memory.
   */
  makeRoomForClient(): boolean {
    return this.#parts.outboxes.memory.makeRoom(0, false);
  }

  /** See `Serving.clientFrame`. */
  clientFrame(connectionId: string, sink: ConnectionSink, frame: Bytes): void {
    const { departures, directory } = this.#parts;
    if (frame[0] === KIND.stay) return departures.failed(sink, decodeTicket(frame));
    const outbox = departures.outboxOf(sink) ?? directory.localConnection(connectionId)?.outbox;
    if (outbox?.sink !== sink) return;
    const reply = frame[0] === KIND.reply ? decodeFromClient(frame) : undefined;
    if (reply?.kind === "reply") return this.#parts.router.replied(outbox, reply);
    if (!isPing(frame)) return this.#parts.streams.clientFrame(outbox, frame);
    // Skips the pong if messages are queued for the client, because any message shows that this node is
    // alive. If every ping got a pong, a client that pings but never reads could fill this node's memory with
    // pongs. The pong is sent like a reply, so that a redirected client gets it while it waits for its last replies.
    if (outbox.queuedBytes === 0) void outbox.queueReply(encodePong());
  }

  /** See `Serving.reply`. */
  reply(connectionId: string, sink: ConnectionSink, frame: Promise<Bytes>, pace?: Pace): Promise<void> {
    const outbox = this.#parts.directory.localConnection(connectionId)?.outbox;
    if (outbox?.sink !== sink) return Promise.resolve();
    outbox.openRequests++;
    return frame.then((reply) => {
      // Any client can cause errors, so they must not prolong a burst.
      if (outbox.sendReply(reply, isErrorReply(reply) ? "burst" : pace)) return void outbox.openRequests--;
      // The outbox is full. Replaces a long reply with a short error, so that pending replies cannot
      // exhaust memory.
      reply = withoutData(reply);
      const sent = outbox.queueReply(reply).then(() => void outbox.openRequests--);
      sink.replyWaits?.(sent);
    });
  }

  /** Makes shutdown wait until a client message has been handled. See `Serving.handling`. */
  handling(handled: Promise<unknown>): void {
    const { unhandled } = this.#parts;
    unhandled.messages++;
    const end = (): void => void unhandled.messages--;
    handled.then(end, end);
  }

  /** See `Serving.beforeStop`. */
  beforeStop(flush: () => Promise<unknown>): void {
    this.#parts.flushes.push(flush);
  }

  /** See `Serving.isolateRequests`. */
  isolateRequests(name: string): void {
    this.#parts.nodeRequests.isolate(name);
  }

  /** Counts one rejection for `stats()`. */
  countRejection(kind: RejectionKind): void {
    this.rejected[kind]++;
  }

  traffic(): ReadonlyMap<string, number> {
    return this.#parts.links.traffic();
  }
}
