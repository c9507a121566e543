/** Passes the POSTs of one client to its socket, in order, and no faster than the socket reads. */
import type { Bytes } from "../../lib/bytes.ts";
import type { Clock } from "../../lib/clock.ts";
import { hasCode, reasonOf } from "../../lib/errors.ts";
import { CLOSE } from "../../lib/net/close_codes.ts";
import type { PostDecoder } from "../../protocol/http.ts";
import type { PostOutcome } from "./contract.ts";
import type { PostedBodies } from "./posted_bodies.ts";
import type { ServerSocket } from "./server_socket.ts";

/** How long the answer to a POST waits for a paused socket, in ms. Proxies and other nodes would not wait much longer. */
export const POST_WAIT_MS = 5_000;
/** How much memory the waiting POSTs of one client may take, in addition to one message of the maximum size. */
const WAITING_POSTS_BYTES_MAX = 2 * 1_048_576;
/** What a request that waits for its answer counts, in bytes. */
const POST_OVERHEAD_BYTES = 2_048;
const TOO_MANY_POSTS = "too many messages are waiting for the server";

export class Inlet {
  readonly #socket: ServerSocket;
  readonly #bodies: PostedBodies;
  readonly #clock: Clock;
  readonly #heldBytesMax: number;
  /** Undefined once the socket is closing. */
  #decoder: PostDecoder | undefined;
  readonly #answers = new Set<(outcome: PostOutcome) => void>();
  #sequence = 0;
  #isPaused = false;

  constructor(
    socket: ServerSocket,
    decoder: PostDecoder,
    bodies: PostedBodies,
    clock: Clock,
    messageBytesMax: number,
  ) {
    this.#socket = socket;
    this.#decoder = decoder;
    this.#bodies = bodies;
    this.#clock = clock;
    this.#heldBytesMax = messageBytesMax + WAITING_POSTS_BYTES_MAX;
  }

  /** See `PostTaker`. */
  post(body: Bytes, sequence: number): PostOutcome | Promise<PostOutcome> {
    if (sequence > this.#sequence + 1) {
      this.#socket.close(CLOSE.protocolError, `POST ${sequence} cannot follow POST ${this.#sequence}`);
    }
    if (this.#decoder === undefined) return "gone";
    if (sequence === 0 || sequence > this.#sequence) this.#decoder.push(body);
    this.#sequence = Math.max(this.#sequence, sequence);
    this.#socket.heard();
    this.#socket.arrived(this.#read() === 0 ? 1 : 0, body.length);
    const outcome = this.#isPaused && this.#decoder !== undefined ? this.#whenRead() : "taken";
    this.#count();
    return outcome;
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    // The socket is in the middle of a change.
    queueMicrotask(() => {
      this.#read();
      if (!this.#isPaused) this.#answerAll("taken");
      this.#count();
    });
  }

  end(): void {
    this.#decoder = undefined;
    this.#answerAll("gone");
    this.#count();
  }

  /** Returns how many signals it has passed on. */
  #read(): number {
    let count = 0;
    try {
      for (; !this.#isPaused; count++) {
        const signal = this.#decoder?.next();
        if (signal === undefined) break;
        if (signal.kind === "message") this.#socket.received(signal.data);
        else if (signal.kind === "close") this.#socket.closedByClient(signal.code, signal.reason);
        this.#socket.arrived(1, 0);
      }
    } catch (thrown) {
      this.#socket.close(
        hasCode(thrown, "too-large") ? CLOSE.tooLarge : CLOSE.protocolError,
        reasonOf(thrown),
      );
    }
    return count;
  }

  #whenRead(): Promise<PostOutcome> {
    return new Promise((resolve) => {
      const answer = (outcome: PostOutcome): void => {
        timer.cancel();
        this.#answers.delete(answer);
        resolve(outcome);
      };
      const timer = this.#clock.timer(POST_WAIT_MS, () => answer("waiting"));
      this.#answers.add(answer);
    });
  }

  #answerAll(outcome: PostOutcome): void {
    for (const answer of this.#answers) answer(outcome);
  }

  #count(): void {
    const bytes = (this.#decoder?.heldBytes ?? 0) + this.#answers.size * POST_OVERHEAD_BYTES;
    if (bytes > this.#heldBytesMax) this.#overflow();
    else this.#bodies.hold(this.#overflow, bytes);
  }

  readonly #overflow = (): void => this.#socket.close(CLOSE.unfinished, TOO_MANY_POSTS);
}
