import type { Channels } from "../delivery/channel/channels.ts";
import type { Outbox, ReplyPace } from "../delivery/connection/outbox.ts";
import type { ConnectionSink } from "../delivery/connection/sink.ts";
import type { Directory } from "../delivery/directory/directory.ts";
import type { ClusterRouter } from "../delivery/router/router.ts";
import type { ClusterStreams } from "../delivery/stream/streams.ts";
import type { Report } from "../protocol/commands.ts";
import type { Frame } from "../protocol/contract.ts";
import type { Departures } from "./departures.ts";

export interface ConnectionParts {
  readonly directory: Directory;
  readonly router: ClusterRouter;
  readonly streams: ClusterStreams;
  readonly channels: Channels;
  readonly departures: Departures;
}

/** What a client can do on its node. Once a newer socket has taken the id, the older one's calls have no effect. */
export class Connection {
  readonly id: string;
  readonly sink: ConnectionSink;
  readonly #parts: ConnectionParts;

  constructor(parts: ConnectionParts, id: string, sink: ConnectionSink) {
    this.#parts = parts;
    this.id = id;
    this.sink = sink;
  }

  /** Undefined before the connection is registered, and once it has closed or was replaced. */
  get outbox(): Outbox | undefined {
    const outbox = this.#parts.directory.localConnection(this.id)?.outbox;
    return outbox?.sink === this.sink ? outbox : undefined;
  }

  /**
   * Handles a ping, a reply, or a report about a stream or a move.
   *
   * @throws FlotillaError `malformed`
   */
  reported(report: Report): void {
    const { departures, router, streams, channels } = this.#parts;
    if (report.kind === "stay") return departures.failed(this.sink, report.ticket);
    const outbox = departures.outboxOf(this.sink) ?? this.outbox;
    if (outbox === undefined) return;
    if (report.kind === "receipt") return channels.latest.confirmed(outbox);
    if (report.kind === "reply") return router.replied(outbox, report);
    if (report.kind !== "ping") return streams.reported(outbox, report);
    // Skips the pong if messages are queued for the client, because any message shows that this node is
    // alive. If every ping got a pong, a client that pings but never reads could fill this node's memory with
    // pongs. The pong is sent like a reply, so that a redirected client gets it while it waits for its last replies.
    const pong = outbox.protocol.session?.heartbeat;
    if (pong !== undefined && outbox.queuedBytes === 0) void outbox.queueReply(pong);
  }

  /**
   * Sends the reply to a request once `frame` resolves. While the reply is pending, the client is not moved to another
   * node. Resolves when the reply is queued or the client has disconnected.
   */
  reply(frame: Promise<Frame>, pace?: ReplyPace): Promise<void> {
    const { outbox, sink } = this;
    if (outbox === undefined) return Promise.resolve();
    const { requests } = outbox.protocol;
    outbox.openRequests++;
    return frame.then((reply) => {
      // Any client can cause errors, so they must not prolong a burst.
      const isSent = outbox.sendReply(reply, requests?.isFailure(reply) ? "burst" : pace);
      if (isSent) return void outbox.openRequests--;
      // The outbox is full. Replaces a long reply with a short error, so that pending replies cannot
      // exhaust memory.
      const short = requests?.shortened(reply) ?? reply;
      const sent = outbox.queueReply(short).then(() => void outbox.openRequests--);
      sink.replyWaits?.(sent);
    });
  }
}
