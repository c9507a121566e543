import type { Channels } from "../delivery/channel/channels.ts";
import type { ReplyPace } from "../delivery/connection/outbox.ts";
import type { Outboxes } from "../delivery/connection/outboxes.ts";
import type { ConnectionSink } from "../delivery/connection/sink.ts";
import type { Consumers } from "../store/consumer/consumers.ts";
import type { Directory } from "../delivery/directory/directory.ts";
import type { ClusterLinks } from "../peers/link/links.ts";
import type { Shortages } from "../lib/load/shortages.ts";
import { Tally } from "../lib/load/tally.ts";
import type { Report } from "../protocol/commands.ts";
import type { Frame } from "../protocol/contract.ts";
import type { NodeRequests } from "../delivery/router/node_requests.ts";
import type { ClusterRouter } from "../delivery/router/router.ts";
import type { Store } from "../store/contract.ts";
import type { ClusterStreams } from "../delivery/stream/streams.ts";
import type { Arrivals } from "./arrivals.ts";
import type { Cluster, RejectionKind } from "./contract.ts";
import type { DrainParts } from "./drain.ts";
import type { NodeStatuses } from "./node_status.ts";

interface Parts extends Pick<DrainParts, "unhandled" | "handOvers" | "flushes" | "departures"> {
  readonly links: Pick<ClusterLinks, "traffic" | "sessions">;
  readonly hasStopped: () => boolean;
  readonly statuses: Pick<NodeStatuses, "announceUrl" | "givenUrl">;
  readonly arrivals: Arrivals;
  readonly directory: Directory;
  readonly outboxes: Outboxes;
  readonly router: ClusterRouter;
  readonly streams: ClusterStreams;
  readonly channels: Channels;
  readonly logs: Store["logs"];
  readonly consumers: Consumers;
  readonly shortages: Shortages;
  readonly nodeRequests: NodeRequests;
  readonly turnAway: (endpoint: string, ownId: string | null, requestUrl?: string) => string | null;
}

const backDoors = new WeakMap<Cluster, BackDoor>();

/** What a server needs from its node, and applications must not see. `Serving` gets these fields, and describes them. */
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
  readonly logs: Store["logs"];
  readonly consumers: Consumers;
  readonly turnAway: Parts["turnAway"];
  readonly tally: Tally;
  readonly shortages: Shortages;
  readonly hasStopped: Parts["hasStopped"];
  readonly #parts: Parts;

  constructor(cluster: Cluster, parts: Parts) {
    this.#parts = parts;
    this.tally = Tally.of(parts.directory);
    this.shortages = parts.shortages;
    this.hasStopped = parts.hasStopped;
    this.channels = parts.channels;
    this.arrivals = parts.arrivals;
    this.logs = parts.logs;
    this.consumers = parts.consumers;
    this.turnAway = parts.turnAway;
    backDoors.set(cluster, this);
  }

  /** `cluster` must be a `ClusterManager`. */
  static of(cluster: Cluster): BackDoor {
    return backDoors.get(cluster) as BackDoor;
  }

  readonly givenUrl = (): string | null => this.#parts.statuses.givenUrl;

  /** Sets the public URL of a node whose application has set none. */
  announceDefaultUrl(url: string | null): void {
    this.#parts.statuses.announceUrl(url, true);
  }

  readonly makeRoomForClient = (): boolean => this.#parts.outboxes.memory.makeRoom(0, false);

  readonly reported = (connectionId: string, sink: ConnectionSink, report: Report): void => {
    const { departures, directory, router, streams } = this.#parts;
    if (report.kind === "stay") return departures.failed(sink, report.ticket);
    const outbox = departures.outboxOf(sink) ?? directory.localConnection(connectionId)?.outbox;
    if (outbox?.sink !== sink) return;
    if (report.kind === "receipt") return this.channels.latest.confirmed(outbox);
    if (report.kind === "reply") return router.replied(outbox, report);
    if (report.kind !== "ping") return streams.reported(outbox, report);
    // Skips the pong if messages are queued for the client, because any message shows that this node is
    // alive. If every ping got a pong, a client that pings but never reads could fill this node's memory with
    // pongs. The pong is sent like a reply, so that a redirected client gets it while it waits for its last replies.
    const pong = outbox.protocol.session?.heartbeat;
    if (pong !== undefined && outbox.queuedBytes === 0) void outbox.queueReply(pong);
  };

  readonly reply = (
    connectionId: string,
    sink: ConnectionSink,
    frame: Promise<Frame>,
    pace?: ReplyPace,
  ): Promise<void> => {
    const outbox = this.#parts.directory.localConnection(connectionId)?.outbox,
      requests = outbox?.protocol.requests;
    if (outbox?.sink !== sink) return Promise.resolve();
    outbox.openRequests++;
    return frame.then((reply) => {
      // Any client can cause errors, so they must not prolong a burst.
      if (outbox.sendReply(reply, requests?.isFailure(reply) ? "burst" : pace)) {
        return void outbox.openRequests--;
      }
      // The outbox is full. Replaces a long reply with a short error, so that pending replies cannot
      // exhaust memory.
      reply = requests?.shortened(reply) ?? reply;
      const sent = outbox.queueReply(reply).then(() => void outbox.openRequests--);
      sink.replyWaits?.(sent);
    });
  };

  readonly handling = (handled: Promise<unknown>): void => {
    const { unhandled } = this.#parts;
    unhandled.messages++;
    const end = (): void => void unhandled.messages--;
    handled.then(end, end);
  };

  readonly beforeStop = (flush: () => Promise<unknown>): void => void this.#parts.flushes.push(flush);
  readonly beforeDrain = (handOver: () => Promise<unknown>): void =>
    void this.#parts.handOvers.push(handOver);
  readonly isolateRequests = (name: string): void => this.#parts.nodeRequests.isolate(name);
  readonly countRejection = (kind: RejectionKind): void => void this.rejected[kind]++;
  readonly traffic = (): ReadonlyMap<string, number> => this.#parts.links.traffic();
  readonly allPeersHave = (capability: string): boolean =>
    [...this.#parts.links.sessions()].every(({ capabilities }) => capabilities.has(capability));
}
