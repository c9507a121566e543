import type { Bans } from "../delivery/bans/bans.ts";
import type { Channels } from "../delivery/channel/channels.ts";
import { subjectOf } from "../delivery/bans/effects.ts";
import type { CarriedConnection } from "../delivery/channel/transfers.ts";
import type { LocalConnection } from "../delivery/connection/local_connection.ts";
import type { Outbox } from "../delivery/connection/outbox.ts";
import type { ConnectionSink } from "../delivery/connection/sink.ts";
import type { Directory } from "../delivery/directory/directory.ts";
import { Backoff } from "../lib/backoff.ts";
import { type Clock, every, type Timer } from "../lib/clock.ts";
import { FlotillaError } from "../lib/errors.ts";
import type { Random } from "../lib/random.ts";
import type { Links } from "../peers/link/contract.ts";
import { CLOSE, NOWHERE } from "../lib/net/close_codes.ts";
import type { MoveFrames } from "../protocol/contract.ts";
import type { ClusterStreams } from "../delivery/stream/streams.ts";
import type { Redirects } from "./redirects.ts";
import { HANDOVER_MS_MAX, isSameUser, newTicket, type Redemption, TICKET_MS } from "./tickets.ts";

/** The pause before a client gets its next ticket doubles from the first to the second value, in ms. */
const RETRY_MS = 50;
const RETRY_MS_MAX = 2_000;
/** Milliseconds between two checks of which old sockets are no longer needed. */
const SWEEP_MS = 20;

/** Returns the URL for a client's next attempt to move, or undefined if the client shall stay. */
export type NextUrl = () => string | undefined;

/** A client that this node wants to move. */
interface Departure {
  readonly connection: LocalConnection;
  readonly frames: MoveFrames;
  readonly nextUrl: NextUrl;
  readonly onGiveUp: (() => void) | undefined;
  readonly backoff: Backoff;
  readonly stopWatching: () => void;
  /** Undefined between two attempts. */
  attempt?: Attempt | undefined;
  /** Ends the attempt, or the pause after it. */
  timer?: Timer;
}

interface Attempt {
  readonly ticket: string;
  /** The node that has redeemed the ticket. */
  heir?: string;
  /** Whether the heir may claim the connectionId. */
  isReleased?: boolean;
  /** See `Transfers.freeze`. */
  thaw?: () => void;
}

interface Parts {
  readonly clock: Clock;
  readonly random: Random;
  readonly links: Pick<Links, "nodeId">;
  readonly directory: Pick<Directory, "lookup" | "confirmed">;
  readonly channels: Pick<Channels, "transfers" | "barrier">;
  readonly bans: Pick<Bans, "list" | "effects">;
  readonly streams: Pick<ClusterStreams, "isBusy">;
  readonly redirects: Redirects;
}

/** The old node's part in a move without loss: see README.md. */
export class Departures {
  readonly #parts: Parts;
  readonly #bySink = new Map<ConnectionSink, Departure>();
  readonly #byTicket = new Map<string, Departure>();
  /** The connections that were handed over, while their sockets still carry streams, replies or last messages. */
  readonly #handedOver = new Map<ConnectionSink, LocalConnection>();
  /** For how many of these connections peers may still send messages here. */
  #unsettled = 0;
  #sweeps: Timer | undefined;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** Whether data could be lost if this node stopped now. */
  get isBusy(): boolean {
    return this.#handedOver.size + this.#unsettled > 0;
  }

  /** Whether the client's SDK can move. */
  canMove({ outbox }: LocalConnection): boolean {
    return outbox.protocol.moves !== undefined;
  }

  isMoving({ outbox }: LocalConnection): boolean {
    return this.#bySink.has(outbox.sink);
  }

  /**
   * Tells a client that `canMove()` to move to `url`, and serves it until it has. After each failure, `nextUrl` is asked. If it has no
   * URL, `onGiveUp` is called. `onClose` is called if the connection ends before it has moved.
   */
  start(
    connection: LocalConnection,
    url: string,
    nextUrl: NextUrl,
    onGiveUp?: () => void,
    onClose?: () => void,
  ): void {
    const { outbox } = connection;
    const departure: Departure = {
      connection,
      frames: outbox.protocol.moves as MoveFrames,
      nextUrl,
      onGiveUp,
      backoff: new Backoff(this.#parts.random, RETRY_MS, RETRY_MS_MAX),
      stopWatching: outbox.whenClosed(() => {
        this.#end(departure);
        onClose?.();
      }),
    };
    this.#bySink.set(outbox.sink, departure);
    this.#offer(departure, url);
  }

  /** Gives up the moves that can still be stopped without loss, and returns their connections. */
  cancel(): LocalConnection[] {
    const departures = [...this.#bySink.values()].filter(({ attempt }) => attempt?.isReleased !== true);
    for (const departure of departures) this.#end(departure);
    return departures.map(({ connection }) => connection);
  }

  /** Closes the sockets of the connections that were handed over. */
  stop(): void {
    for (const departure of this.#bySink.values()) this.#end(departure);
    for (const { outbox } of this.#handedOver.values()) outbox.close(CLOSE.leaving, NOWHERE);
    this.#sweep();
  }

  // --- Attempts ---

  #offer(departure: Departure, url: string | undefined): void {
    if (url === undefined) {
      this.#end(departure);
      return departure.onGiveUp?.();
    }
    const ticket = newTicket(this.#parts.random, this.#parts.links.nodeId);
    departure.attempt = { ticket };
    this.#byTicket.set(ticket, departure);
    this.#after(departure, TICKET_MS, () => this.#retry(departure));
    departure.connection.outbox.sendFrame(departure.frames.move(url, ticket));
  }

  /** Must be called when a client reports that it could not move with `ticket`. */
  failed(sink: ConnectionSink, ticket: string): void {
    const departure = this.#bySink.get(sink);
    if (departure?.attempt?.ticket === ticket) this.#retry(departure);
  }

  #retry(departure: Departure): void {
    this.#endAttempt(departure);
    this.#after(departure, departure.backoff.next(), () => this.#offer(departure, departure.nextUrl()));
  }

  #after(departure: Departure, ms: number, fire: () => void): void {
    departure.timer?.cancel();
    departure.timer = this.#parts.clock.timer(Math.ceil(ms), fire);
  }

  #endAttempt(departure: Departure): void {
    const { attempt, timer } = departure;
    timer?.cancel();
    departure.attempt = undefined;
    if (attempt !== undefined) this.#byTicket.delete(attempt.ticket);
    attempt?.thaw?.();
  }

  #end(departure: Departure): void {
    this.#endAttempt(departure);
    departure.stopWatching();
    this.#bySink.delete(departure.connection.outbox.sink);
  }

  // --- Requests of the new node ---

  /** Throws `unauthorized` unless the ticket is valid, unused, and was issued to the same user. */
  redeem(redemption: Redemption): CarriedConnection {
    const departure = this.#byTicket.get(redemption.ticket), attempt = departure?.attempt;
    if (departure === undefined || attempt === undefined) throw invalidTicket();
    if (attempt.heir !== undefined) throw invalidTicket();
    const { connectionId, details: { userId, ownId, connectedAt }, outbox } = departure.connection;
    const givenId = ownId || outbox.sink.hasGivenId === true ? connectionId : null;
    if (!isSameUser(redemption, { userId, givenId })) throw invalidTicket();
    const { bans, channels: { transfers }, clock } = this.#parts;
    if (bans.effects.isUndecided(departure.connection)) {
      throw new FlotillaError("timeout", "cannot move: the client's rights are being checked; try again");
    }
    attempt.heir = redemption.nodeId;
    attempt.thaw = transfers.freeze(connectionId);
    this.#after(departure, HANDOVER_MS_MAX, () => this.#retry(departure));
    return {
      connectionId,
      connectedAt,
      subscriptions: transfers.subscriptionsOf(outbox),
      ageMs: clock.now() - outbox.signedInAt,
      survived: bans.effects.survivedBy(departure.connection),
    };
  }

  /**
   * Resolves when the old connection has been given all publications that the new one lacks. The new node may then
   * claim the connectionId. Rejects if the move was given up.
   */
  async release(ticket: string): Promise<void> {
    await this.#parts.channels.barrier.passed();
    const attempt = this.#byTicket.get(ticket)?.attempt;
    if (attempt === undefined) throw invalidTicket();
    attempt.isReleased = true;
  }

  // --- After the handover ---

  /**
   * Must be called when another node has claimed the id of `connection`. Returns true if that completes a move. The
   * socket must then stay open.
   */
  handOver(connection: LocalConnection): boolean {
    const { connectionId, outbox } = connection;
    const { channels, clock, directory } = this.#parts;
    const departure = this.#bySink.get(outbox.sink), attempt = departure?.attempt;
    if (departure === undefined || attempt?.isReleased !== true) return false;
    if (directory.lookup(connectionId)?.nodeId !== attempt.heir) return false;
    void this.#settle(channels.transfers.freeze(connectionId));
    this.#end(departure);
    outbox.sink.movedAway?.();
    channels.transfers.flushEvents(outbox);
    outbox.sendFrame(departure.frames.moved);
    this.#handedOver.set(outbox.sink, connection);
    // The socket may carry a stream for a long time, and bans only find registered connections.
    outbox.whenClosed(
      this.#parts.bans.list.watch(subjectOf(connection), outbox.signedInAt, {
        isCounted: false,
        close: ({ code, reason }) => outbox.close(code, reason),
        // Nothing on this socket depends on `authorize` any more.
        reauthorize() {},
      }),
    );
    this.#sweeps ??= every(clock, SWEEP_MS, () => this.#sweep());
    return true;
  }

  /** Returns the outbox of a connection that was handed over. */
  outboxOf(sink: ConnectionSink): Outbox | undefined {
    return this.#handedOver.get(sink)?.outbox;
  }

  /**
   * Waits until no peer routes to the old connection, and the messages that they have sent to it have arrived. This
   * node answers those with `not-found`, so their senders repeat them at the new node.
   */
  async #settle(thaw: () => void): Promise<void> {
    this.#unsettled++;
    await this.#parts.directory.confirmed();
    thaw();
    // If a peer is too slow, it reports its messages as `node-lost` or `timeout`.
    await this.#parts.channels.barrier.passed().catch(() => {});
    this.#unsettled--;
  }

  #sweep(): void {
    const { redirects, streams } = this.#parts;
    for (const [sink, connection] of this.#handedOver) {
      const { outbox } = connection;
      if (!outbox.open && !outbox.departing) this.#handedOver.delete(sink);
      else if (outbox.open && outbox.openRequests + outbox.queuedBytes === 0 && !streams.isBusy(outbox)) {
        redirects.send(connection, undefined);
      }
    }
    if (this.#handedOver.size > 0) return;
    this.#sweeps?.cancel();
    this.#sweeps = undefined;
  }
}

function invalidTicket(): FlotillaError {
  const why = "the ticket has expired, was used, or belongs to another user; wait for a new one";
  return new FlotillaError("unauthorized", `cannot move: ${why}`);
}
