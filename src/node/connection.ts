import { channelAudience } from "../delivery/channel/audiences.ts";
import type { Channels } from "../delivery/channel/channels.ts";
import { checkChannelName } from "../delivery/channel/contract.ts";
import type { SubscribeOptions } from "../delivery/channel/memberships.ts";
import type { LocalConnection } from "../delivery/connection/local_connection.ts";
import type { Outbox, ReplyPace } from "../delivery/connection/outbox.ts";
import type { ConnectionSink } from "../delivery/connection/sink.ts";
import type { Directory } from "../delivery/directory/directory.ts";
import type { ClusterRouter } from "../delivery/router/router.ts";
import type { ClusterStreams } from "../delivery/stream/streams.ts";
import { FlotillaError, shown } from "../lib/errors.ts";
import type { TimeShare } from "../lib/load/time_share.ts";
import type { MembersEncoder, Report, StateChange } from "../protocol/commands.ts";
import type { Frame } from "../protocol/contract.ts";
import type { CutOff } from "./cut_off.ts";
import type { Departures } from "./departures.ts";

export interface ConnectionParts {
  readonly directory: Directory;
  readonly router: ClusterRouter;
  readonly streams: ClusterStreams;
  readonly channels: Channels;
  readonly departures: Departures;
  readonly cutOff: Pick<CutOff, "probed">;
}

/** What a client can do on its node. Once a newer socket has taken the id, the older one's calls have no effect. */
export class Connection<Sink extends ConnectionSink = ConnectionSink> {
  readonly id: string;
  readonly sink: Sink;
  readonly #parts: ConnectionParts;

  constructor(parts: ConnectionParts, id: string, sink: Sink) {
    this.#parts = parts;
    this.id = id;
    this.sink = sink;
  }

  /** Undefined before the connection is registered, and once it has closed or was replaced. */
  get outbox(): Outbox | undefined {
    return this.#registered?.outbox;
  }

  get #registered(): LocalConnection | undefined {
    const connection = this.#parts.directory.localConnection(this.id);
    return connection?.outbox.sink === this.sink ? connection : undefined;
  }

  /** Like `Channel.add`. Throws `closed` if the connection has closed. */
  subscribe(name: string, options: SubscribeOptions): Promise<void> {
    checkChannelName(name);
    const connection = this.#registered;
    if (connection === undefined) {
      throw new FlotillaError("closed", `cannot subscribe connection ${shown(this.id)}: it has closed`);
    }
    return this.#parts.channels.memberships.subscribe(connection, name, options);
  }

  /** See `Memberships.unsubscribe`. */
  unsubscribe(name: string, isFinal: boolean = true): boolean {
    const { outbox } = this;
    return outbox !== undefined && this.#parts.channels.memberships.unsubscribe(outbox, name, isFinal);
  }

  /** Like `Channel.remove`, for a channel that the client's new credentials do not allow. */
  revoke(name: string): void {
    const { outbox } = this;
    if (outbox !== undefined) this.#parts.channels.memberships.remove(outbox, name, "renewal");
  }

  /** Sets the member's state. Throws like `Channels.stateChange`, and `not-found` unless the client is subscribed. */
  setState(name: string, state: StateChange): void {
    const { channels } = this.#parts;
    const change = channels.stateChange(name, state);
    const connection = this.#registered;
    if (connection === undefined || !channels.isSubscribed(this.id, name)) {
      throw new FlotillaError("not-found", `cannot set the state in channel ${shown(name)}: subscribe first`);
    }
    channels.audiences.join(channelAudience(name), connection, undefined, change);
  }

  /** Resolves with a channel's members, as the client's protocol encodes them. See `MemberLists.forClient`. */
  members(name: string, share: TimeShare, checkWanted: () => void, encode?: MembersEncoder): Promise<Frame> {
    const { audiences, memberLists } = this.#parts.channels;
    const list = memberLists.forClient(name, this.sink, share, checkWanted, encode);
    list.then(({ length }) => {
      const { outbox } = this;
      if (outbox !== undefined) audiences.listed(name, outbox, length);
    }, () => {});
    return list;
  }

  /**
   * Handles a ping, a reply, or a report about a stream or a move.
   *
   * @throws FlotillaError `malformed`
   */
  reported(report: Report): void {
    const { departures, router, streams, channels, cutOff } = this.#parts;
    if (report.kind === "stay") return departures.failed(this.sink, report.ticket);
    const outbox = departures.outboxOf(this.sink) ?? this.outbox;
    if (outbox === undefined) return;
    if (report.kind === "receipt") return channels.latest.confirmed(outbox);
    if (report.kind === "probed") return cutOff.probed(outbox, report.evidence);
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
