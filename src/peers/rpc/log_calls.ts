/**
 * The calls between nodes about logs. They go only to peers that have named a capability for them, or that have called.
 *
 *   call     0 | number | topic | argument       the number 0 wants no answer
 *   answer   1 | number | result
 *   error    2 | number | code | message
 */
import type { Bytes } from "../../lib/bytes.ts";
import type { Clock } from "../../lib/clock.ts";
import { type Codec, decode, encode } from "../../lib/codec/codec.ts";
import { ByteReader, ByteWriter } from "../../lib/codec/varint.ts";
import { FlotillaError, reasonOf } from "../../lib/errors.ts";
import { type Lane, type Links, type LinkService, MESSAGES, type Session } from "../link/contract.ts";
import { FrameQueue } from "../link/frame_queue.ts";
import { LOGS_PORT } from "../link/ports.ts";
import { Requests } from "../link/requests.ts";
import { errorOf, readError, writeError } from "./errors.ts";

/** A node with this capability keeps a copy of the logs. */
export const LOGS_CAPABILITY = "raft:logs";
const CALL = 0;
const ANSWER = 1;
const ERROR = 2;
const IN_FLIGHT_MAX = 50_000;
const WAITING_BYTES_MAX = 32 * 1_048_576;
const NO_BYTES = new Uint8Array();

/** A kind of call. Its number and its encodings must never change. */
export interface Topic<Argument, Result> {
  readonly number: number;
  /** Completes "cannot …" in error messages. */
  readonly action: string;
  readonly argument: Codec<Argument>;
  readonly result: Codec<Result>;
}

export const NOTHING: Codec<void> = { write() {}, read() {} };

type Handler = (argument: Uint8Array, from: Session) => Promise<Bytes>;

export class Calls implements LinkService {
  /** Called when a session has ended. */
  readonly downListeners: ((session: Session) => void)[] = [];
  readonly greetedListeners: ((session: Session) => void)[] = [];
  readonly #requests: Requests<Uint8Array>;
  readonly #queues = new Map<Session, FrameQueue>();
  readonly #suspects = new Set<Session>();
  readonly #handlers = new Map<number, Handler>();
  readonly #writer = new ByteWriter();

  /** Must run before the links start. */
  constructor(links: Pick<Links, "register">, clock: Clock) {
    this.#requests = new Requests(clock, IN_FLIGHT_MAX);
    links.register(LOGS_PORT, this);
  }

  /** The peers that keep a copy of the logs and are not suspected to be down. */
  get hosts(): Session[] {
    return [...this.#queues.keys()].filter((session) => this.isHost(session));
  }

  isHost(session: Session): boolean {
    return session.capabilities.has(LOGS_CAPABILITY) && this.isUp(session);
  }

  isUp(session: Session): boolean {
    return session.live && !this.#suspects.has(session);
  }

  handle<Argument, Result>(
    topic: Topic<Argument, Result>,
    handler: (argument: Argument, from: Session) => Result | Promise<Result>,
  ): void {
    this.#handlers.set(
      topic.number,
      async (bytes, from) =>
        encode(topic.result, await handler(decode(topic.argument, bytes, "a call"), from)),
    );
  }

  /** Rejects with the handler's error, or with `timeout`, `node-lost`, `backpressure` or `not-running`. */
  async call<Argument, Result>(
    to: Session,
    topic: Topic<Argument, Result>,
    argument: Argument,
    timeoutMs: number,
  ): Promise<Result> {
    const send = (number: number): void => {
      if (this.#send(to, CALL, number, encode(topic.argument, argument), topic.number)) return;
      const error = new FlotillaError("backpressure", `cannot ${topic.action}: the link to a peer is full`);
      this.#requests.failed(to, number, error);
    };
    const answer = await this.#requests.ask(to, topic.action, send, timeoutMs);
    return decode(topic.result, answer, "an answer");
  }

  /** Calls without waiting for an answer. The call arrives unless the session ends. */
  tell<Argument>(to: Session, topic: Topic<Argument, void>, argument: Argument): void {
    this.#send(to, CALL, 0, encode(topic.argument, argument), topic.number);
  }

  stop(): void {
    this.#requests.stop();
  }

  up(session: Session): void {
    this.#queues.set(session, new FrameQueue(session, LOGS_PORT, WAITING_BYTES_MAX));
  }

  greeted(session: Session): void {
    for (const listener of this.greetedListeners) listener(session);
  }

  /** Handles a frame from a peer. Throws `malformed` if it is invalid. */
  frame(session: Session, _lane: Lane, frame: Bytes): void {
    const reader = new ByteReader(frame, "a frame about logs");
    const kind = reader.byte();
    const number = reader.varint();
    if (kind === ANSWER) return this.#requests.answered(session, number, reader.rest());
    if (kind === ERROR) {
      return this.#requests.failed(session, number, errorOf(readError(reader, Infinity)));
    }
    const handler = this.#handlers.get(reader.byte()) ?? unsupported;
    handler(reader.rest(), session).then((result) => {
      if (number !== 0) this.#send(session, ANSWER, number, result);
    }, (thrown: unknown) => {
      if (number === 0) return;
      const code = thrown instanceof FlotillaError ? thrown.code : "node-lost";
      writeError(this.#writer, { code, message: reasonOf(thrown) });
      this.#send(session, ERROR, number, this.#writer.take());
    });
  }

  writable(session: Session, lane: Lane): void {
    if (lane === MESSAGES) this.#queues.get(session)?.writable();
  }

  suspect(session: Session, suspected: boolean): void {
    if (suspected) this.#suspects.add(session);
    else this.#suspects.delete(session);
  }

  down(session: Session): void {
    this.#queues.delete(session);
    this.#suspects.delete(session);
    this.#requests.end(session);
    for (const listener of this.downListeners) listener(session);
  }

  #send(to: Session, kind: number, number: number, payload: Bytes = NO_BYTES, topic?: number): boolean {
    this.#writer.byte(kind);
    this.#writer.varint(number);
    if (topic !== undefined) this.#writer.byte(topic);
    // Notices have a limit of their own, so that long answers cannot crowd them out.
    const frame = { head: this.#writer.take(), payload };
    return this.#queues.get(to)?.send(frame, number === 0 ? "notices" : "") ?? false;
  }
}

function unsupported(): Promise<never> {
  return Promise.reject(new FlotillaError("unsupported", "cannot use the logs of a peer: it keeps none"));
}
