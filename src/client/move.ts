import { encodeStay, encodeTicket, TOPIC } from "../protocol/sdk/frames.ts";
import { personOf } from "../protocol/values.ts";
import { TIMER_MS_MAX } from "../lib/limits.ts";
import { CLOSE, USER_CHANGED } from "../lib/net/close_codes.ts";
import { afterClose } from "./after_close.ts";
import { closeOf, type Dialler } from "./dialler.ts";
import type { Requests } from "./requests.ts";
import type { ChannelFrame, MoveOffer, ServerConnection } from "./server_connection.ts";

/** The `join` or `leave` event that the old connection has delivered last, by channel and person. */
export type SeenPresence = Map<string, "join" | "leave">;

export function presenceKeyOf({ channel, member }: Extract<ChannelFrame, { kind: "presence" }>): string {
  return JSON.stringify([channel, personOf(member)]);
}

/** One attempt to move to another node without loss: see README.md. */
export class Move {
  /** Whether the client must queue what it wants to send. */
  isPaused = false;
  readonly seenPresence: SeenPresence = new Map();
  readonly #old: ServerConnection;
  readonly #offer: MoveOffer;
  readonly #dialler: Dialler;
  readonly #failed: () => void;
  readonly #ended = new AbortController();
  #next: ServerConnection | undefined;
  #hasShownTicket = false;

  /** Calls `failed` if the attempt fails before `abort()` or `finish()`. The client then goes on using `old`. */
  constructor(
    old: ServerConnection,
    offer: MoveOffer,
    dialler: Dialler,
    requests: Requests,
    failed: () => void,
  ) {
    this.#old = old;
    this.#offer = offer;
    this.#dialler = dialler;
    this.#failed = failed;
    this.#run(requests).catch((thrown) => {
      this.#fail();
      // The reconnect finds the other user, too, and ends the client.
      if (closeOf(thrown)?.reason === USER_CHANGED) old.drop(USER_CHANGED);
    });
  }

  get isRunning(): boolean {
    return !this.#ended.signal.aborted;
  }

  /** Closes the new connection. Idempotent. */
  abort(): void {
    if (!this.isRunning) return;
    this.#ended.abort();
    this.isPaused = false;
    // The new node may claim the connectionId before it notices the close.
    if (this.#hasShownTicket) this.#dialler.abandoned();
    if (this.#next?.end === undefined) this.#next?.close(CLOSE.normal, "");
  }

  /**
   * Must be called when the old node has handed the connection over. Returns the new connection, unless the client has given it up.
   * If its node has closed it already, the client must still get its messages and its close code.
   */
  finish(): ServerConnection | undefined {
    if (!this.#hasShownTicket || this.#next?.closedHere === true) return undefined;
    this.#ended.abort();
    return this.#next;
  }

  async #run(requests: Requests): Promise<void> {
    const old = this.#old, { signal } = this.#ended;
    // If a slow request were still pending at the handover, the client could send nothing until its reply.
    await requests.answered(old);
    if (signal.aborted) return;
    const step = afterClose({ code: CLOSE.leaving, reason: "", redirect: this.#offer.url }, old.url);
    const next = await this.#dialler.dialToMove(step.kind === "redirect" ? step.url : undefined, signal);
    if (signal.aborted) return next.close(CLOSE.normal, "");
    this.#next = next;
    next.over = () => this.#fail();
    if (next.end !== undefined || next.nodeId === old.nodeId) return this.#fail();
    this.isPaused = true;
    // What the client sends to the new node must not overtake anything that the old one has yet to handle.
    await requests.ask(TOPIC.fence, "", { timeoutMs: TIMER_MS_MAX, signal }, (send) => send(old), {
      isOnce: true,
    });
    await requests.answered(old);
    if (signal.aborted) return;
    this.#hasShownTicket = true;
    next.send(encodeTicket(this.#offer.ticket));
  }

  #fail(): void {
    if (!this.isRunning) return;
    this.abort();
    this.#old.send(encodeStay(this.#offer.ticket));
    this.#failed();
  }
}
