/** What the nodes tell each other about the loss checks of their Redis. */
import type { Bytes } from "../../../lib/bytes.ts";
import { decodeCbor, encodeCbor } from "../../../lib/codec/cbor.ts";
import { asList } from "../../../lib/codec/shape.ts";
import {
  CONTROL,
  type Lane,
  type LinkService,
  MESSAGES,
  type Session,
} from "../../../peers/link/contract.ts";
import { LOSS_CHECKS_PORT } from "../../../peers/link/ports.ts";
import type { PeerLinksContext } from "../calls/access.ts";
import type { Handover, LossChecks, Peers } from "./loss_checks.ts";
import type { Writers } from "../calls/writers.ts";

/** Has a Redis for its logs, reports to its loss checks, and has the port `LOSS_CHECKS_PORT`. */
const CAPABILITY = "redis-verdicts";
/** The frames: `[VISIT, buckets]`, and `[HANDOVER, seen, left, vanished]`. */
const [VISIT, HANDOVER] = [0, 1];
/** Requests to visit are collected for this many milliseconds. */
const COLLECT_MS = 10;

export class PeerLinks implements Peers, LinkService {
  readonly isGuest: boolean;
  readonly timeoutMs: number;
  readonly #context: PeerLinksContext;
  readonly #writers: Writers;
  readonly #lossChecks: Promise<LossChecks>;
  /** All peers that use Redis. */
  readonly #sessions = new Set<Session>();
  readonly #asked = new Map<Session, Set<number>>();

  /** Must run before the links start. `lossChecks` resolves when the store has started. */
  constructor(context: PeerLinksContext, writers: Writers, lossChecks: Promise<LossChecks>) {
    const { links } = this.#context = context;
    this.isGuest = context.isGuest;
    this.timeoutMs = context.timeoutMs;
    this.#writers = writers;
    this.#lossChecks = lossChecks;
    links.greeting.capabilities.add(CAPABILITY);
    links.register(LOSS_CHECKS_PORT, this);
  }

  ask(ids: readonly string[], bucket: number): void {
    for (const session of this.#sessions) {
      if (!ids.includes(session.incarnation)) continue;
      if (this.#asked.size === 0) this.#context.clock.timer(COLLECT_MS, () => this.#sendAsked());
      this.#asked.set(session, (this.#asked.get(session) ?? new Set<number>()).add(bucket));
    }
  }

  /** Returns whether a peer gets it. A shutdown waits for the lane of messages. */
  handOver({ seen, left, vanished }: Handover): boolean {
    const frame = encodeCbor([HANDOVER, seen, left, vanished]);
    return [...this.#sessions].map((session) => session.send(MESSAGES, LOSS_CHECKS_PORT, frame))
      .includes("sent");
  }

  greeted(session: Session): void {
    if (!this.#context.usesRedis(session)) return;
    this.#sessions.add(session);
    this.#writers.linked(session.incarnation);
  }

  frame(_session: Session, _lane: Lane, payload: Bytes): void {
    const [kind, first, left, vanished] = asList(decodeCbor(payload), "a frame about loss checks");
    void this.#lossChecks.then((lossChecks) => {
      if (kind === HANDOVER) lossChecks.inherit({ seen: first, left, vanished } as Handover);
      else if (kind === VISIT) { for (const bucket of first as number[]) void lossChecks.visit(bucket); }
    });
  }

  down(session: Session): void {
    if (!this.#sessions.delete(session)) return;
    // Keeps the order with a handover.
    void this.#lossChecks.then((lossChecks) => {
      if ([...this.#sessions].some(({ incarnation }) => incarnation === session.incarnation)) return;
      this.#writers.unlinked(session.incarnation);
      if (!this.#writers.hasLeft(session.incarnation)) lossChecks.survey();
    });
  }

  #sendAsked(): void {
    for (const [session, buckets] of this.#asked) {
      session.send(CONTROL, LOSS_CHECKS_PORT, encodeCbor([VISIT, [...buckets]]));
    }
    this.#asked.clear();
  }
}
