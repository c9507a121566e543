import type { LocalConnection } from "../delivery/connection/local_connection.ts";
import type { Outbox } from "../delivery/connection/outbox.ts";
import type { Clock } from "../lib/clock.ts";
import { CLOSE } from "../lib/net/close_codes.ts";
import { Deadlines } from "../lib/load/deadlines.ts";
import type { Frame } from "../protocol/contract.ts";
import type { NodeStatuses } from "./node_status.ts";
import type { Overview } from "./overview.ts";
import { closeReason, isRedirect, redirectUrl } from "./redirect.ts";

/**
 * How long a redirected SDK client may take to close its socket. The timeout restarts if the client is still
 * sending messages, or if a request still awaits its reply.
 */
const DEPART_MS_MAX = 5_000;
/**
 * How long an SDK client may keep sending messages after it was redirected to another node. Applies unless
 * `Redirects.send()` is given a deadline.
 */
const UPLOAD_MS_MAX = 30_000;

/** Like `DEPART_MS_MAX`, for the pong of a client without the SDK. Its messages prolong that up to `DEPART_MS_MAX`. */
const PONG_MS_MAX = 1_000;

/** A client whose last messages this node awaits. */
interface Departing {
  readonly outbox: Outbox;
  /** The close reason that the node sends if the client does not close the socket first. */
  readonly reason: string;
  /**
   * After this `Clock.now()` time, the next `#check()` closes the socket even if the client keeps sending.
   */
  readonly deadline: number;
  /** The time between two checks, in ms. */
  readonly checkMs: number;
  /** The value of `ConnectionSink.messagesIn` when the client was last checked. */
  readonly messagesIn: number | undefined;
}

/** Redirects individual clients of this node to other nodes. */
export class Redirects {
  readonly #clock: Clock;
  readonly #statuses: Pick<NodeStatuses, "own">;
  readonly #overview: Pick<Overview, "describe">;
  readonly #departing: Deadlines<Departing>;

  constructor(clock: Clock, statuses: Pick<NodeStatuses, "own">, overview: Pick<Overview, "describe">) {
    this.#clock = clock;
    this.#statuses = statuses;
    this.#overview = overview;
    this.#departing = new Deadlines(clock, (departing) => this.#check(departing));
  }

  /**
   * Returns the URL at which a client reaches `endpoint` on node `nodeId`. Returns undefined if clients cannot
   * reach that node, or if `nodeId` is undefined.
   */
  urlAt(nodeId: string | undefined, endpoint: string, ownId: string | null): string | undefined {
    const publicUrl = nodeId === undefined ? null : this.#overview.describe(nodeId).publicUrl;
    return publicUrl === null ? undefined : redirectUrl(publicUrl, endpoint, ownId);
  }

  /**
   * Returns a WebSocket close reason with a redirect to `url`. The redirect keeps the query string of
   * `requestUrl`.
   */
  reason(url: string | undefined, requestUrl: string | undefined): string {
    return closeReason(url, requestUrl, this.#statuses.own.publicUrl);
  }

  /**
   * Whether `send()` can tell the client of `outbox` to connect to `url`. If not, `send()` disconnects the
   * client without a redirect.
   */
  canSend(outbox: Outbox, url: string | undefined): boolean {
    if (outbox.protocol.session !== undefined) return url !== undefined;
    return isRedirect(this.reason(url, outbox.sink.requestUrl));
  }

  /**
   * Tells a client to connect to `url`. If `url` is undefined, disconnects the client without a redirect. The
   * client may keep sending messages until `deadline`, in `Clock.now()` milliseconds.
   */
  send(
    { outbox }: LocalConnection,
    url: string | undefined,
    deadline: number = this.#clock.now() + UPLOAD_MS_MAX,
  ): void {
    const goodbye = outbox.protocol.session?.goodbye(url ?? null);
    if (goodbye !== undefined) this.#sayGoodbye(outbox, goodbye, url, deadline);
    else this.#close(outbox, this.reason(url, outbox.sink.requestUrl), deadline);
  }

  /** Stops waiting for redirected clients to disconnect, and closes their sockets. */
  stop(): void {
    for (const departing of this.#departing.stop()) closeDeparting(departing);
  }

  /**
   * Redirects an SDK client with a `goodbye` frame, because the URL may be too long for a close reason. The
   * client closes its socket itself, after it has sent its last message.
   */
  #sayGoodbye(outbox: Outbox, goodbye: Frame, url: string | undefined, deadline: number): void {
    // The queue limit does not apply here, because a client with a full queue must get the URL, too.
    outbox.sendFrame(goodbye);
    outbox.finish();
    const { messagesIn } = outbox.sink;
    this.#await({ outbox, reason: closeReason(url), deadline, checkMs: DEPART_MS_MAX, messagesIn });
  }

  /** Closes a client without the SDK. If its socket cannot read after that, first reads what is on its way. */
  #close(outbox: Outbox, reason: string, deadline: number): void {
    const now = this.#clock.now(), { sink } = outbox;
    const departing = {
      outbox,
      reason,
      deadline: Math.min(deadline, now + DEPART_MS_MAX),
      checkMs: PONG_MS_MAX,
      messagesIn: sink.messagesIn,
    };
    outbox.finish();
    if (now < deadline && sink.readRest?.(() => closeDeparting(departing)) === true) this.#await(departing);
    else outbox.close(CLOSE.leaving, reason);
  }

  #await(departing: Departing): void {
    this.#departing.add(departing, this.#clock.now() + departing.checkMs);
  }

  /**
   * Closes the socket of a departing client once the client is idle or the deadline has passed. Until then,
   * schedules another check. A client is idle if it has stopped sending and has no unanswered requests.
   */
  #check(departing: Departing): void {
    const { outbox, deadline } = departing;
    const { messagesIn, isPaused = false, isUploading = false } = outbox.sink;
    const isSending = isPaused || isUploading || messagesIn !== departing.messagesIn;
    const isBusy = isSending || outbox.openRequests > 0;
    if (!outbox.departing) return;
    if (isBusy && this.#clock.now() < deadline) this.#await({ ...departing, messagesIn });
    else closeDeparting(departing);
  }
}

function closeDeparting({ outbox, reason }: Departing): void {
  if (outbox.departing) outbox.close(CLOSE.leaving, reason);
}
