/** Follows one answer through any number of connections. Each answer has a connection of its own, with a fresh token. */
import type { UIMessageChunk } from "ai";
import { Backoff } from "../../../lib/backoff.ts";
import { FlotillaError, hasCode } from "../../../lib/errors.ts";
import { onAbort } from "../../../lib/on_abort.ts";
import { systemJitter } from "../../../lib/random.ts";
import { CLOSE } from "../../../lib/net/close_codes.ts";
import { isQuestionId, NOT_AVAILABLE, QUESTION_HEADER } from "../wire.ts";
import type { Dialer } from "./dialer.ts";
import { type Frame, type Line, lost } from "./line.ts";

/** After so much silence the node is asked for a sign of life, and has so long to give one, in ms. */
const QUIET_MS = 10_000;
const PROBE_MS = 5_000;
/** The wait for a sign of life while the node may be busy with `allow`, in ms. */
const PROBE_BEFORE_START_MS = 30_000;
/** The first and the longest pause between two attempts, in ms. */
const REDIAL_MS = 250;
const REDIAL_MS_MAX = 5_000;
/** So many refused tokens in a row end an answer, and so many errors that might have passed. */
const TOKEN_REFUSALS_MAX = 8;
const ANSWER_ERRORS_MAX = 3;
/** How often a stop is tried. That takes about ten minutes. */
const STOP_ATTEMPTS_MAX = 120;

/** A frame of the transport, without its `requestId`. */
export interface AnswerRequest {
  readonly type: "send" | "resume";
  readonly id: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: object;
  readonly metadata?: unknown;
}

export interface AnswerListener {
  started(): void;
  chunk(chunk: UIMessageChunk): void;
  reconnecting(isReconnecting: boolean): void;
}

export class Answer {
  /** Undefined while the page follows "the latest answer", and does not know which that is. */
  questionId: string | undefined;
  /** Set when the chat has a later answer, which a node that knows no ids would take for this one. */
  isReplaced = false;
  /** How many attempts have failed. */
  failures = 0;
  readonly #dialer: Dialer;
  readonly #request: AnswerRequest;
  readonly #listener: AnswerListener;
  readonly #backoff = new Backoff(systemJitter, REDIAL_MS, REDIAL_MS_MAX);
  /** The chunks that the page has, as JSON. A replay must begin with the same ones. */
  readonly #seen: string[] = [];
  #attempt = new AbortController();
  #line: Line | undefined;
  #mayHaveArrived: boolean;
  #hasStarted = false;
  #isStopped = false;
  #hasLeft = false;
  #isWoken = false;
  #refusals = 0;
  #errors = 0;

  constructor(
    dialer: Dialer,
    request: AnswerRequest,
    questionId: string | undefined,
    listener: AnswerListener,
  ) {
    this.#dialer = dialer;
    this.#request = request;
    this.questionId = questionId;
    this.#listener = listener;
    this.#mayHaveArrived = request.type === "resume";
  }

  get isStopped(): boolean {
    return this.#isStopped;
  }

  /** Resolves when the answer has ended or stopped, or if there is none. Rejects with `conflict` if the user has changed. */
  async run(): Promise<void> {
    for (let stops = 0; !this.#hasLeft && (this.#mayHaveArrived || !this.#isStopped);) {
      const { signal } = this.#attempt = new AbortController();
      try {
        return await this.#follow(this.#line = await this.#dialer.dial(signal));
      } catch (thrown) {
        this.failures++;
        if (!hasCode(thrown, "closed")) throw thrown;
        if (this.#isStopped && ++stops >= STOP_ATTEMPTS_MAX) {
          throw new FlotillaError("unavailable", NOT_AVAILABLE);
        }
        this.#checkClose((thrown as FlotillaError).cause);
      } finally {
        this.#line?.close();
        this.#line = undefined;
      }
      if (signal.aborted) continue;
      this.#listener.reconnecting(true);
      await new Promise<void>((resolve) => {
        const timer = this.#dialer.clock.timer(this.#backoff.next(), resolve);
        onAbort(signal, () => (timer.cancel(), resolve()));
      });
    }
  }

  /** Stops the model, as soon as there is a connection. */
  stop(): void {
    this.#isStopped = true;
    if (this.#mayHaveArrived) this.#line?.interrupt();
    else this.#attempt.abort();
  }

  /** Closes the connection. The answer goes on without the page. */
  leave(): void {
    this.#hasLeft = true;
    this.#attempt.abort();
  }

  /** Checks the connection now, or makes a new one without a pause. */
  wake(): void {
    this.#backoff.reset();
    this.#isWoken = this.#line !== undefined;
    if (this.#line !== undefined) this.#line.interrupt();
    else if (this.failures > 0) this.#attempt.abort();
  }

  #checkClose(code: unknown): void {
    if (code === CLOSE.tooLarge) {
      const message = "The conversation is too long to be sent. Remove attachments, or begin a new one.";
      throw new FlotillaError("too-large", message);
    }
    if (code === CLOSE.unauthorized && ++this.#refusals >= TOKEN_REFUSALS_MAX) {
      throw new FlotillaError("unauthorized", "The server has refused the sign-in. Sign in again.");
    }
  }

  async #follow(line: Line): Promise<void> {
    const send = (frame: object): void => line.send(JSON.stringify(frame));
    const { id, body, metadata } = this.#request;
    const headers = {
      ...this.#request.headers,
      ...this.questionId && { [QUESTION_HEADER]: this.questionId },
    };
    const resume = { type: "resume", id, headers, body, metadata };
    // The id makes it safe to repeat a question that may have arrived.
    send({
      ...this.#hasStarted || this.#isStopped ? resume : { ...this.#request, headers },
      requestId: "answer",
    });
    this.#mayHaveArrived = true;
    let requestId = "answer", isRunning = false, sequence = 0, count = 0;
    while (!this.#hasLeft) {
      if (this.#isStopped && isRunning && requestId === "answer") {
        // Nothing confirms an `abort`, and the socket may be dead. So a second request waits for the answer's end.
        send({ type: "abort", requestId });
        send({ ...resume, requestId: requestId = "end", lastSequence: Number.MAX_SAFE_INTEGER });
      }
      const frame = await this.#next(line, isRunning);
      if (frame?.requestId !== requestId) continue;
      if (frame.type === "error") return this.#fail(frame);
      if (frame.type === "start") {
        if (this.isReplaced && (frame.questionId ?? null) !== this.questionId) return;
        if (isQuestionId(frame.questionId)) this.questionId ??= frame.questionId;
        isRunning = this.#hasStarted = true;
        this.#refusals = 0;
        this.#backoff.reset();
        this.#listener.reconnecting(false);
        this.#listener.started();
      } else if (frame.type === "chunk") {
        if (frame.sequence !== sequence++) throw lost();
        if (this.#isStopped || (frame.isEarlier === true && this.#request.type === "send")) continue;
        this.#take(frame.chunk as UIMessageChunk, count++);
      } else if (frame.type === "end" || !this.#hasStarted || this.#isStopped) return;
      else throw gone();
    }
  }

  /** A model may think for minutes, so silence is a failure only if the node does not answer a probe either. */
  async #next(line: Line, isRunning: boolean): Promise<Frame | undefined> {
    const wasStopped = this.#isStopped, frame = this.#isWoken ? undefined : await line.next(QUIET_MS);
    if (frame !== undefined || wasStopped !== this.#isStopped) return frame;
    // Every release answers this incomplete request with an error, without asking the store.
    line.send('{"type":"resume","requestId":"probe"}');
    for (;;) {
      const { unsentBytes } = line, timeoutMs = isRunning || this.#isWoken ? PROBE_MS : PROBE_BEFORE_START_MS;
      this.#isWoken = false;
      const frame = await line.next(timeoutMs);
      if (frame !== undefined || wasStopped !== this.#isStopped) return frame;
      // A long question on a slow network holds the probe up.
      if (!this.#isWoken && (line.unsentBytes === 0 || line.unsentBytes >= unsentBytes)) throw lost();
    }
  }

  #take(chunk: UIMessageChunk, at: number): void {
    const text = JSON.stringify(chunk);
    if (at < this.#seen.length) {
      if (this.#seen[at] !== text) throw gone();
      return;
    }
    this.#seen.push(text);
    this.#errors = 0;
    this.#listener.chunk(chunk);
  }

  #fail({ errorText = NOT_AVAILABLE }: Frame): never {
    if (errorText === NOT_AVAILABLE && ++this.#errors < ANSWER_ERRORS_MAX) throw lost();
    const code = errorText === NOT_AVAILABLE
      ? "unavailable"
      : this.#hasStarted
      ? "producer-failed"
      : "handler-failed";
    throw new FlotillaError(code, String(errorText));
  }
}

function gone(): FlotillaError {
  return new FlotillaError("not-found", "The rest of the answer is no longer kept. Ask again.");
}
