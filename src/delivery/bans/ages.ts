/** Frames, in CBOR: `[QUESTION, number, sentAt]` and `[ANSWER, number, elapsedMs]`. */
import type { Bytes } from "../../lib/bytes.ts";
import type { Clock } from "../../lib/clock.ts";
import { decodeCbor, encodeCbor } from "../../lib/codec/cbor.ts";
import { asTuple } from "../../lib/codec/shape.ts";
import { CONTROL, type Lane, type Links, type LinkService, type Session } from "../../peers/link/contract.ts";
import { BAN_AGES_PORT } from "../../peers/link/ports.ts";
import { Requests } from "../../peers/link/requests.ts";
import { BATCHES_IN_FLIGHT_MAX } from "./sender.ts";

const QUESTION = 0;
const ANSWER = 1;

/** Finds out how long a peer's frame was on its way. Uses the control lane, where nothing waits behind messages. */
export class Ages implements LinkService {
  readonly #clock: Clock;
  readonly #questions: Requests<number>;

  constructor(links: Pick<Links, "register">, clock: Clock) {
    this.#clock = clock;
    this.#questions = new Requests(clock, BATCHES_IN_FLIGHT_MAX);
    links.register(BAN_AGES_PORT, this);
  }

  /**
   * Resolves with when the peer's clock showed `sentAt`, on this node's clock. The result is too late by the time that
   * the answer takes. Rejects like `Requests.ask`.
   */
  async timeOf(peer: Session, sentAt: number, timeoutMs: number): Promise<number> {
    const send = (number: number): void =>
      void peer.send(CONTROL, BAN_AGES_PORT, encodeCbor([QUESTION, number, sentAt]));
    const elapsedMs = await this.#questions.ask(peer, "ask for the age of bans", send, timeoutMs);
    return this.#clock.now() - elapsedMs;
  }

  frame(peer: Session, _lane: Lane, frame: Bytes): void {
    const [kind, number, ms] = asTuple(decodeCbor(frame), 3, "a frame about ages").map(Number) as [
      number,
      number,
      number,
    ];
    if (kind === ANSWER) this.#questions.answered(peer, number, ms);
    else peer.send(CONTROL, BAN_AGES_PORT, encodeCbor([ANSWER, number, this.#clock.now() - ms]));
  }

  down(peer: Session): void {
    this.#questions.end(peer);
  }

  stop(): void {
    this.#questions.stop();
  }
}
