import type { ReplyData } from "../../protocol/values.ts";
import type { Bytes } from "../../lib/bytes.ts";
import type { Outcome } from "../../lib/outcome.ts";
import { CONTROL, type Session } from "../../peers/link/contract.ts";
import { ROUTER_PORT } from "../../peers/link/ports.ts";
import { encodeAnswers, encodeClientReply, type Run } from "./frames.ts";

/** The maximum number of runs (groups of equal answers) in one frame. A run takes 11 bytes. */
const RUNS_MAX = 4_096;

/**
 * Reports the outcomes of a peer's messages back to that peer. Answers are batched and sent in a microtask.
 * Equal answers with consecutive sequence numbers are encoded as one run.
 */
export class Answers {
  readonly #session: Session;
  readonly #sendReply: (frame: Bytes) => boolean;
  #runs: Run[] = [];

  /** `sendReply` sends or queues a reply. It returns false if too much data is waiting. */
  constructor(session: Session, sendReply: (frame: Bytes) => boolean) {
    this.#sendReply = sendReply;
    this.#session = session;
  }

  /**
   * Queues an answer. `code` is an index into OUTCOMES or a value of RUN. For an outcome, `number` identifies
   * the answered call. For other codes, see `RUN`.
   */
  push(code: number, number: number): void {
    const last = this.#runs.at(-1);
    if (last !== undefined && last.code === code && last.first + last.count === number) {
      last.count++;
      return;
    }
    if (this.#runs.length === 0) queueMicrotask(() => this.#flush());
    else if (this.#runs.length === RUNS_MAX) this.#flush();
    this.#runs.push({ code, first: number, count: 1 });
  }

  /**
   * Forwards a client's reply to the node that sent the request. `number` identifies that node's call.
   * Returns undefined on success, or the call's outcome if the reply cannot be sent.
   */
  reply(number: number, data: ReplyData): Outcome | undefined {
    const frame = encodeClientReply(number, data);
    if (frame.byteLength > this.#session.frameBytesMax) return "too-large";
    return this.#sendReply(frame) ? undefined : "backpressure";
  }

  #flush(): void {
    if (this.#runs.length === 0) return;
    const runs = this.#runs;
    this.#runs = [];
    this.#session.send(CONTROL, ROUTER_PORT, encodeAnswers(runs));
  }
}
