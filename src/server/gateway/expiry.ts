import type { Timer } from "../../lib/clock.ts";
import { CLOSE, EXPIRED, REFUSED, USER_CHANGED } from "../../lib/net/close_codes.ts";
import { nextMoment } from "../../lib/moment.ts";
import { withParameters } from "../../lib/query.ts";
import { within } from "../../lib/within.ts";
import { RateLimit } from "../../lib/load/rate_limit.ts";
import type { Socket } from "../../lib/net/socket.ts";
import type { Frame } from "../../protocol/contract.ts";
import { type Admission, type IdentityCopy, refusalOfUrl } from "./admission.ts";
import type { Node } from "../../node/node.ts";
import { DECISION_MS_MAX } from "./with_deadline.ts";

/**
 * The server asks a client to renew its credentials this many ms before they expire. For short-lived
 * credentials, it asks halfway to the expiry.
 */
const RENEW_BEFORE_MS = 60_000;
/**
 * When less than this many ms are left, the server ignores renewals that do not change the expiry. Such credentials
 * could expire while `authorize` rechecks them. Its refusals would end the subscriptions for good, although the client is
 * about to reconnect with fresh credentials.
 */
const NEARLY_EXPIRED_MS = 5_000;
/**
 * The server's last request for new credentials comes this many ms before the expiry. keycloak-js refreshes a token
 * only in its last 5 seconds. If many credentials expire together, further requests would delay the clients' reconnects.
 */
const LAST_REQUEST_MS = 3_500;
/** For short-lived credentials, the last request comes when this fraction of their lifetime is left. */
const LAST_REQUEST_SHARE = 0.1;
/** An `expiresAt` that is computed from a session's remaining time may differ by this many ms in each call. */
const EXPIRY_JITTER_MS = 1_000;
/** The shortest interval between two requests for new credentials, in ms. */
const RENEW_MS_MIN = 20;
/** The longest time between two checks of the system clock, in ms. Timers do not notice when that clock jumps. */
const CLOCK_CHECK_MS = 60_000;
/**
 * The maximum number of renewals that a client can save up. The client may renew its credentials once per
 * request from the server, which sends up to 5 requests before the credentials expire.
 *
 * Each renewal restarts the `authorize` checks, so a client with unlimited renewals could keep postponing a
 * refusal.
 */
export const SAVED_RENEWALS_MAX = 16;
/** How often a client may renew its credentials unasked. The SDK does that when a subscription is refused. */
const UNASKED_RENEWALS_MAX = 5;
const UNASKED_RENEWAL_MS = 5_000;
const UNASKED = { burst: UNASKED_RENEWALS_MAX, perSecond: 1_000 / UNASKED_RENEWAL_MS };
/**
 * The maximum number of parameters in a renewal and the handshake's URL together. Unlike the limit for a handshake,
 * it includes `channel`, because `newConnectionsPerSecond` does not limit renewals.
 */
const RENEWAL_PARAMETERS_MAX = 400;

/** An admitted client's identity, and the data needed to renew its credentials. */
export interface Authorization {
  /** The client's first identity. */
  readonly identity: IdentityCopy;
  /** The URL and headers of the client's handshake. */
  readonly url: string;
  readonly headers: Headers;
  /** Asks the client for new credentials. Undefined if its protocol cannot. */
  readonly request: Frame | undefined;
  /** Authenticates renewed credentials. Undefined if the client cannot renew its credentials. */
  readonly identify: ((request: Request) => Promise<Admission>) | undefined;
  /**
   * Called when the client's new credentials have been accepted. `removed` lists the channels from which the
   * application removed the client while `authenticate` was running, since the moment `startedAt`.
   */
  readonly renewed: (identity: IdentityCopy, removed: Iterable<string>, startedAt: number) => void;
}

/**
 * Closes a client with 4001 when its authorization expires.
 *
 * Before an SDK client's authorization expires, the node asks the client for new credentials. The client
 * calls its `query` function and sends the resulting parameters. The node puts these parameters into the URL
 * of the original handshake request and calls `authenticate` again. If `authenticate` accepts the request,
 * the connection stays open.
 */
export class Expiry {
  readonly #socket: Socket;
  readonly #authorization: Authorization;
  readonly #node: Pick<Node, "clock" | "tally">;
  #expiresAt: number;
  /** The `wallTime()` at which the current credentials were accepted. */
  #acceptedAt: number;
  /** The longest lifetime of this client's credentials so far, in ms. */
  #lifetimeMs = 0;
  #timer: Timer | undefined;
  /** The number of unanswered renewal requests. A client does not answer if its `query` function fails. */
  #unanswered = 0;
  /** The sequence number of the latest credential renewal that the client has sent. */
  #lastReceived = 0;
  /** The sequence number of the last renewal accepted. */
  #lastAccepted = 0;
  /** For each renewal in progress, the channels from which the client was removed since the renewal began. */
  #removals: Set<string>[] = [];
  #unasked: RateLimit | undefined;
  /** Set while `demand()` waits for the client. */
  #demand: ((isAccepted: boolean | Promise<boolean>) => void) | undefined;
  #ended = false;

  constructor(
    socket: Socket,
    authorization: Authorization,
    node: Pick<Node, "clock" | "tally">,
  ) {
    this.#socket = socket;
    this.#authorization = authorization;
    this.#node = node;
    this.#expiresAt = authorization.identity.expiresAt ?? Infinity;
    this.#acceptedAt = node.clock.wallTime();
    if (this.#expiresAt !== Infinity) this.#wait();
  }

  /**
   * Resolves with whether the client's new credentials are accepted. Returns undefined, and does nothing, if the client
   * may not send any now. `mayVolunteer` allows a few that the node has not asked for.
   */
  renew(query: string, mayVolunteer = false): Promise<boolean> | undefined {
    if (this.#unanswered > 0) this.#unanswered--;
    else if (!mayVolunteer || !(this.#unasked ??= new RateLimit(UNASKED)).allows(this.#node.clock.now())) {
      return undefined;
    }
    const renewal = this.#renew(query);
    this.#demand?.(renewal);
    this.#demand = undefined;
    return renewal;
  }

  /** Asks for new credentials now. Resolves with whether they are accepted in time. One call may be pending at a time. */
  async demand(): Promise<boolean> {
    const { request, identify } = this.#authorization;
    if (request === undefined || identify === undefined || !this.#socket.send(request)) return false;
    if (this.#unanswered < SAVED_RENEWALS_MAX) this.#unanswered++;
    const answered = new Promise<boolean>((resolve) => this.#demand = resolve);
    return await within(this.#node.clock, DECISION_MS_MAX, answered, () => false, { unref: true });
  }

  /** In milliseconds since the Unix epoch. */
  get expiresAt(): number {
    return this.#expiresAt;
  }

  /** Must be called when the socket has closed. */
  end(): void {
    this.#ended = true;
    this.#demand?.(false);
    this.#timer?.cancel();
  }

  /** Must be called when the application has removed the client from a channel. */
  removedFrom(channel: string): void {
    for (const removed of this.#removals) removed.add(channel);
  }

  #wait(): void {
    const now = this.#node.clock.wallTime();
    const leftMs = this.#expiresAt - now;
    this.#lifetimeMs = Math.max(this.#lifetimeMs, leftMs);
    const lastRequestMs = Math.min(LAST_REQUEST_MS, LAST_REQUEST_SHARE * this.#lifetimeMs);
    const halfwayMs = Math.min(leftMs / 2, RENEW_BEFORE_MS);
    // If the halfway point is close to the final renewal request, only the final request is sent.
    const untilRenewalMs = leftMs - (halfwayMs < 2 * lastRequestMs ? lastRequestMs : halfwayMs);
    const { request, identify } = this.#authorization;
    const mayRenew = request !== undefined && identify !== undefined && untilRenewalMs >= RENEW_MS_MIN;
    this.#callAt(mayRenew ? now + untilRenewalMs : this.#expiresAt, () => {
      if (this.#node.clock.wallTime() >= this.#expiresAt) {
        this.#node.tally.countRejection("unauthorized");
        return this.#socket.close(CLOSE.unauthorized, EXPIRED);
      }
      if (mayRenew && this.#socket.send(request) && this.#unanswered < SAVED_RENEWALS_MAX) {
        this.#unanswered++;
      }
      this.#wait();
    });
  }

  /** Calls `fire` when the system clock reaches `time`, a Unix timestamp in milliseconds. */
  #callAt(time: number, fire: () => void): void {
    const { clock } = this.#node;
    const delayMs = Math.max(Math.ceil(time - clock.wallTime()), 0);
    this.#timer = delayMs > CLOCK_CHECK_MS
      ? clock.timer(CLOCK_CHECK_MS, () => this.#callAt(time, fire))
      : clock.timer(delayMs, fire);
  }

  /**
   * Authenticates the client's new credentials and updates the expiry time. If the credentials are rejected,
   * nothing changes, and the client may try again at the next renewal request.
   */
  async #renew(queryText: string): Promise<boolean> {
    const { identity, url, headers, identify } = this.#authorization;
    if (`${url}&${queryText}`.split("&").length > RENEWAL_PARAMETERS_MAX) return false;
    // `identify` would reject such a query too, but only after the slow parsing below.
    if (refusalOfUrl(`?${queryText}`) !== undefined) return false;
    const renewed = withParameters(url, `${new URLSearchParams(queryText)}`);
    const number = ++this.#lastReceived;
    const removed = new Set<string>(), startedAt = nextMoment(this.#node.clock);
    this.#removals.push(removed);
    const admission = await identify?.(new Request(renewed.href, { headers }));
    this.#removals = this.#removals.filter((other) => other !== removed);
    if (this.#ended || admission === undefined || number < this.#lastAccepted) return false;
    if (!admission.admitted) {
      if (admission.reason.startsWith(REFUSED)) this.#socket.close(admission.code, admission.reason);
      return false;
    }
    if (admission.identity.userId !== identity.userId) {
      // Somebody else has signed in, who must not get this user's messages. An anonymous client just connects again.
      this.#socket.close(CLOSE.unauthorized, identity.userId === undefined ? EXPIRED : USER_CHANGED);
      return false;
    }
    // Otherwise, a signed-in client could keep its connection open by renewing with anonymous credentials.
    if (admission.identity.connectionId !== identity.connectionId) return false;
    const { expiresAt = Infinity } = admission.identity;
    if (this.#isNearlyExpired() && this.#isSameExpiry(expiresAt)) return false;
    this.#lastAccepted = number;
    this.#acceptedAt = this.#node.clock.wallTime();
    this.#expiresAt = expiresAt;
    this.#authorization.renewed(admission.identity, removed, startedAt);
    this.#timer?.cancel();
    if (this.#expiresAt !== Infinity) this.#wait();
    return true;
  }

  #isNearlyExpired(): boolean {
    return this.#expiresAt - this.#node.clock.wallTime() < NEARLY_EXPIRED_MS;
  }

  /** Whether `expiresAt` is the current expiry, apart from jitter. */
  #isSameExpiry(expiresAt: number): boolean {
    // Credentials with a short lifetime gain only the time since they were last renewed. That is not jitter.
    const ageMs = this.#node.clock.wallTime() - this.#acceptedAt;
    return Math.abs(expiresAt - this.#expiresAt) <= Math.min(EXPIRY_JITTER_MS, ageMs / 2);
  }
}
