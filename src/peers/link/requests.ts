import type { Clock } from "../../lib/clock.ts";
import { Deadlines } from "../../lib/load/deadlines.ts";
import { type ErrorCode, FlotillaError } from "../../lib/errors.ts";
import { onAbort } from "../../lib/on_abort.ts";
import { takeRange } from "../../lib/collections/take_range.ts";
import type { Session } from "./contract.ts";

/** The session on which a request is sent, or a placeholder if this node sends the request to itself. */
type Target = Pick<Session, "live">;

interface Request<Answer> {
  succeed(answer: Answer): void;
  /** With the error of a peer, or of sending. */
  reject(error: FlotillaError): void;
  fail(code: ErrorCode, problem: string): void;
}

/**
 * Matches the answers of peers to this node's requests. Each request has a number, which the peer repeats in
 * its answer. A request ends when it is answered, at its deadline, when the caller's signal fires, or when
 * the session ends.
 */
export class Requests<Answer> {
  readonly #clock: Clock;
  readonly #inFlightMax: number;
  readonly #deadlines: Deadlines<Request<Answer>>;
  /** The requests in flight on each session, by number. */
  readonly #bySession = new WeakMap<Target, Map<number, Request<Answer>>>();
  #lastNumber = 0;
  #stopped = false;

  /** `inFlightMax` limits the requests in flight on one session. */
  constructor(clock: Clock, inFlightMax: number) {
    this.#clock = clock;
    this.#inFlightMax = inFlightMax;
    this.#deadlines = new Deadlines(clock, (request) => request.fail("timeout", "no answer in time"));
  }

  /** How many requests are in flight on all sessions. */
  get size(): number {
    return this.#deadlines.size;
  }

  /** Whether the session has reached the limit of requests in flight. */
  isFull(session: Target): boolean {
    return this.#requestsOn(session).size >= this.#inFlightMax;
  }

  /**
   * Allocates a request number, passes it to `send`, and resolves with the peer's answer. `action` completes
   * "cannot …" in error messages. Rejects with `timeout` after `timeoutMs` milliseconds, `aborted` when
   * `signal` fires, `node-lost` when the session ends, and `backpressure` when too many requests are in
   * flight on this session.
   */
  ask(
    session: Target,
    action: string,
    send: (number: number) => void,
    timeoutMs: number,
    signal?: AbortSignal,
  ): Promise<Answer> {
    return new Promise((resolve, reject) => {
      const fail = (code: ErrorCode, problem: string): void => {
        reject(new FlotillaError(code, `cannot ${action}: ${problem}`));
      };
      if (this.#stopped) return fail("not-running", "this node has stopped");
      if (signal?.aborted === true) return fail("aborted", "the caller's signal has fired");
      if (!session.live) return fail("node-lost", "the session has ended");
      const requests = this.#requestsOn(session);
      if (this.isFull(session)) {
        return fail("backpressure", `${requests.size} requests to this node are in flight`);
      }
      const number = ++this.#lastNumber;
      const request: Request<Answer> = {
        succeed(answer) {
          end();
          resolve(answer);
        },
        reject(error) {
          end();
          reject(error);
        },
        fail(code, problem) {
          end();
          fail(code, problem);
        },
      };
      const stopListening = onAbort(signal, () => request.fail("aborted", "the caller's signal fired"));
      const deadline = this.#deadlines.add(request, this.#clock.now() + timeoutMs);
      const end = (): void => {
        requests.delete(number);
        this.#deadlines.cancel(deadline);
        stopListening();
      };
      requests.set(number, request);
      send(number);
    });
  }

  /**
   * Resolves `count` consecutive requests, starting at request number `first`, with the same `answer`. Skips
   * requests that are not in flight.
   */
  answered(session: Target, first: number, answer: Answer, count = 1): void {
    for (const request of takeRange(this.#requestsOn(session), first, count)) request.succeed(answer);
  }

  /** Rejects a request with `error`, if it is in flight. */
  failed(session: Target, number: number, error: FlotillaError): void {
    this.#requestsOn(session).get(number)?.reject(error);
  }

  /** Must be called when a session has ended. Rejects the requests on that session with `node-lost`. */
  end(session: Session): void {
    for (const request of [...this.#requestsOn(session).values()]) {
      request.fail("node-lost", "the session ended");
    }
  }

  /** Rejects all current and future requests with `not-running`. */
  stop(): void {
    this.#stopped = true;
    for (const request of this.#deadlines.stop()) request.fail("not-running", "this node stops");
  }

  #requestsOn(session: Target): Map<number, Request<Answer>> {
    let requests = this.#bySession.get(session);
    if (requests === undefined) this.#bySession.set(session, requests = new Map());
    return requests;
  }
}
