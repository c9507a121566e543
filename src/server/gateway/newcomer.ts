import type { CarriedConnection } from "../../delivery/channel/transfers.ts";
import type { ConnectionDetails } from "../../delivery/connection/sink.ts";
import type { Bytes } from "../../lib/bytes.ts";
import type { Timer } from "../../lib/clock.ts";
import { FlotillaError, hasCode, reasonOf } from "../../lib/errors.ts";
import { Scheduler } from "../../lib/load/scheduler.ts";
import { CLOSE } from "../../lib/net/close_codes.ts";
import type { Socket, SocketEvents } from "../../lib/net/socket.ts";
import type { ClientProtocol } from "../../protocol/contract.ts";
import type { Client } from "./client.ts";
import { JOIN_STEPS, NODE_IS_FULL, OWN_CHANNELS } from "./client_channels.ts";
import type { Node } from "../../node/node.ts";

/** How long a socket may stay open without taking a connection over, in ms. */
const STANDBY_MS_MAX = 30_000;

/** An authenticated client that says that it is moving here. */
export interface Applicant {
  /** The connectionId that `authenticate` or the URL has named. Null if there is none. */
  readonly givenId: string | null;
  readonly details: ConnectionDetails;
  /** Creates the client, and the handlers for the events of its socket. */
  open(
    connectionId: string,
    protocol: ClientProtocol,
  ): { readonly client: Client; readonly events: SocketEvents };
}

/**
 * The socket of an SDK client that moves here from another node. Waits for the client's ticket and takes the old
 * connection over. From then on, only passes events to the client.
 */
export class Newcomer implements SocketEvents {
  readonly #node: Node;
  readonly #socket: Socket;
  readonly #timer: Timer;
  /** Undefined once the client has shown its ticket. */
  #applicant: Applicant | undefined;
  #protocol: ClientProtocol;
  /** Set once the ticket is redeemed. */
  #opened:
    | { readonly connectionId: string; readonly client: Client; readonly events: SocketEvents }
    | undefined;
  #state: "waiting" | "registered" | "closed" = "waiting";

  constructor(node: Node, socket: Socket, protocol: ClientProtocol, applicant: Applicant) {
    this.#protocol = protocol;
    this.#node = node;
    this.#socket = socket;
    this.#applicant = applicant;
    this.#timer = node.clock.timer(STANDBY_MS_MAX, () => {
      this.#refuse(CLOSE.tryAgainLater, `the move took more than ${STANDBY_MS_MAX} ms`);
    });
  }

  message(data: string | Bytes): void {
    if (this.#state === "registered") return this.#opened?.events.message(data);
    try {
      this.#frame(data);
    } catch (thrown) {
      this.#node.tally.countRejection("bad-request");
      this.#refuse(CLOSE.protocolError, reasonOf(thrown));
    }
  }

  drain(): void {
    this.#opened?.events.drain?.();
  }

  close(code: number, reason: string): void {
    this.#end();
    this.#opened?.events.close(code, reason);
  }

  #frame(data: string | Bytes): void {
    const applicant = this.#applicant, { decode, session } = this.#protocol, command = decode(data);
    if (command.kind === "ping" && session !== undefined) {
      if (this.#socket.bufferedBytes === 0) this.#socket.send(session.heartbeat);
    } else if (command.kind === "capabilities" && session !== undefined && applicant !== undefined) {
      this.#protocol = session.withCapabilities(command.names);
    } else if (command.kind === "ticket" && applicant !== undefined) {
      this.#applicant = undefined;
      this.#takeOver(command.ticket, applicant).catch((thrown) => this.#failed(thrown));
    } else throw new FlotillaError("malformed", "a moving client may only send one ticket");
  }

  async #takeOver(ticket: string, { givenId, details, open }: Applicant): Promise<void> {
    const node = this.#node;
    const redeemed = await node.arrivals.redeem(ticket, { userId: details.userId, givenId });
    await this.#makeRoom(redeemed);
    if (this.#state === "closed") return;
    const { connectionId, connectedAt, subscriptions } = redeemed;
    const { client, events } = open(connectionId, this.#protocol);
    this.#opened = { connectionId, client, events };
    client.introduced();
    const ownId = details.ownId && givenId === connectionId;
    await node.arrivals.takeOver(ticket, redeemed, { ...details, connectedAt, ownId }, client, () => {
      this.#state = "registered";
      this.#timer.cancel();
      client.arrived(subscriptions);
    });
  }

  /** Waits until this node has time for the client's subscriptions. Rejects if it has no memory for them. */
  async #makeRoom({ subscriptions: { length } }: CarriedConnection): Promise<void> {
    const { channels, clock } = this.#node;
    await Scheduler.of(clock).admit("request", this.#node, (1 + length) * JOIN_STEPS);
    if (!channels.audiences.isFull || length <= OWN_CHANNELS) return;
    throw new FlotillaError("backpressure", `cannot move ${length} subscriptions: ${NODE_IS_FULL}`);
  }

  #failed(thrown: unknown): void {
    const isRefused = hasCode(thrown, "unauthorized");
    if (isRefused) this.#node.tally.countRejection("unauthorized");
    this.#refuse(isRefused ? CLOSE.unauthorized : CLOSE.tryAgainLater, reasonOf(thrown));
  }

  #refuse(code: number, reason: string): void {
    this.#end();
    this.#socket.close(code, reason);
  }

  #end(): void {
    this.#state = "closed";
    this.#applicant = undefined;
    this.#timer.cancel();
    if (this.#opened === undefined) return;
    this.#node.arrivals.closed(this.#opened.client.connection);
  }
}
