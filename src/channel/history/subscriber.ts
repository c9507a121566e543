import type { ClientMemory } from "../../connection/client_memory.ts";
import { MESSAGE_MEMORY_BYTES, type Outbox } from "../../connection/outbox.ts";
import type { Clock } from "../../lib/clock.ts";
import { FlotillaError } from "../../lib/errors.ts";
import { OUTAGE_MS } from "../../lib/limits.ts";
import { countOf } from "../../lib/offset.ts";
import { withoutDetails } from "../../log/refusals.ts";
import { type Frame, sizeOf } from "../../protocol/contract.ts";
import type { Position } from "../../protocol/values.ts";
import type { Feed, Follower, Group } from "./feed.ts";
import type { Numbering, Page } from "./page.ts";
import type { Step } from "./positions.ts";

/** A subscriber gets nothing more while so many bytes wait for its client, or so many of its messages. */
const QUEUED_BYTES_MAX = 262_144;
const IN_FLIGHT_MAX = 1_000;
/** How often a subscriber looks for room that others have taken, in ms. */
const ROOM_MS = 50;

export interface SubscriberContext {
  readonly clock: Clock;
  readonly memory: Pick<ClientMemory, "makeRoom">;
  readonly numbering: Numbering;
  readonly recoveries: { recovered: number; gap: number };
  /** See `HistoryRules.isComplete`. */
  isComplete(): boolean;
}

/**
 * One connection's place in one history. A slow client falls behind and catches up. If the history has dropped
 * its next entries by then, the SDK is told, and any other client is a slow consumer.
 */
export class Subscriber implements Follower {
  group: Group | undefined = undefined;
  readonly feed: Feed;
  /** Resolves when the subscriber has a position, or when the first attempt to find one has failed. */
  started: Promise<void> | undefined;
  readonly #context: SubscriberContext;
  readonly #connectionId: string;
  readonly #outbox: Outbox;
  /** Changes whenever a pending search for a position is outdated. */
  #search = 0;
  /** The generation in which the client has begun, or has been told of a gap. Earlier losses are no news to it. */
  #undoubted: number | undefined;
  #inFlight = 0;
  /** The position at which the subscriber waits for room. */
  #behindAt: string | undefined;

  constructor(context: SubscriberContext, feed: Feed, connectionId: string, outbox: Outbox) {
    this.#context = context;
    this.feed = feed;
    this.#connectionId = connectionId;
    this.#outbox = outbox;
    if (outbox.protocol.gate !== undefined) return;
    const since = context.clock.now();
    this.started = new Promise<void>((resolve) =>
      void this.#seek(() => feed.positions.end(since), 0, true, resolve)
    )
      .then(() => this.started = undefined);
  }

  /** Goes on after `offset`, or else with the last `count` entries. */
  resume(offset: string, count: number, token: number): void {
    const { positions } = this.feed;
    void this.#seek(
      () => offset === "" ? positions.last(count) : positions.after(offset, 0),
      token,
      offset === "",
    );
  }

  /**
   * For a connection with a `SubscriptionGate`. `found` is the step that has found `offset`, if it is recent. `outcome` is
   * that of a recovery, if the client has asked for one.
   */
  goOnAfter(offset: string, found?: Step, outcome?: "recovered" | "gap"): void {
    if (outcome !== undefined) this.#context.recoveries[outcome]++;
    if (found !== undefined) this.#undoubted = outcome === "recovered" ? undefined : found.generation;
    this.#behindAt = undefined;
    this.feed.place(this, offset, found);
  }

  end(): void {
    this.#search++;
    this.#behindAt = undefined;
    this.feed.remove(this);
  }

  take(page: Page): number {
    const { publications } = page, { histories, publication, gate } = this.#outbox.protocol;
    if (gate?.admits(this.feed.audience, page.from, page.to) === false) {
      this.end();
      return -1;
    }
    if (histories !== undefined) {
      return this.#hasRoom && this.#offer(page.frameFor(this.#connectionId, histories))
        ? publications.length
        : -1;
    }
    if (publication === undefined) return publications.length;
    const frames = page.singleFrames(publication, this.#context.numbering);
    const refused = frames.findIndex(({ frame, bytes }, at) =>
      publications[at]?.except !== this.#connectionId && !(this.#hasRoom && this.#offer(frame, bytes))
    );
    return refused < 0 ? publications.length : refused;
  }

  fellBehind(offset: string): void {
    this.#behindAt = offset;
    if (this.#inFlight === 0) this.#context.clock.timer(ROOM_MS, () => this.#goOn());
  }

  skipped(from: string, step: Step): void {
    const { start, tail, generation } = step;
    const isGap = step.isGap && !(step.isMereDoubt === true && generation === this.#undoubted);
    if (isGap) this.#undoubted = generation;
    const { histories, publication, gate } = this.#outbox.protocol;
    if (gate !== undefined) {
      if (!isGap) return;
      this.end();
      // A client that has fallen behind would not catch up with what is left. That of a new history is all news.
      gate.missed(
        this.feed.audience,
        step.isMereDoubt === true || countOf(start) === 0 ? start : tail,
        start,
      );
    } else if (histories !== undefined) this.#tell({ from, to: start, tail, token: 0, isGap });
    else if (publication !== undefined && isGap && step.isMereDoubt !== true) this.#outbox.overrun();
  }

  async #seek(find: () => Promise<Step>, token: number, isNew: boolean, settled?: () => void): Promise<void> {
    this.end();
    const search = this.#search, isWanted = (): boolean => this.#search === search;
    const { clock } = this.#context, deadline = clock.now() + OUTAGE_MS;
    const failed = (thrown: unknown): void => {
      settled?.();
      if (isWanted() && clock.now() >= deadline) this.#tellOutage(thrown);
    };
    const step = await this.feed.insist(find, isWanted, failed), { sink } = this.#outbox;
    const begin = (): void => {
      if (step === undefined || !isWanted()) return;
      // A client that resumes in the last era learns of a loss only with the first entry of the next.
      this.#undoubted = isNew || step.isGap ? step.generation : undefined;
      const isGap = step.isGap || !this.#context.isComplete();
      if (!isNew) this.#context.recoveries[isGap ? "gap" : "recovered"]++;
      this.#tell({ from: "", to: step.start, tail: step.tail, token, isGap });
      this.feed.place(this, step.start, step);
    };
    if (sink.whenIntroduced === undefined) begin();
    else sink.whenIntroduced(begin);
    settled?.();
  }

  #tell(position: Omit<Position, "feed">): void {
    const encode = this.#outbox.protocol.histories?.position;
    if (encode !== undefined) this.#send(encode({ ...position, feed: this.feed.audience }));
  }

  #tellOutage(thrown: unknown): void {
    const over = this.#outbox.protocol.histories?.over;
    if (!(thrown instanceof FlotillaError) || over === undefined || !this.#hasRoom) return;
    const { code, message } = withoutDetails(thrown);
    this.#send(over({ feed: this.feed.audience, code, message, offset: "" }));
  }

  get #hasRoom(): boolean {
    const outbox = this.#outbox;
    return outbox.open && outbox.queuedBytes < QUEUED_BYTES_MAX && this.#inFlight < IN_FLIGHT_MAX;
  }

  #offer(message: Frame, bytes: number = sizeOf(message)): boolean {
    if (this.#outbox.offer(message, bytes)) return true;
    const fits = this.#context.memory.makeRoom(bytes + MESSAGE_MEMORY_BYTES, false);
    if (fits) this.#send(message, bytes);
    return fits;
  }

  #send(message: Frame, bytes: number = sizeOf(message)): void {
    this.#inFlight++;
    this.#outbox.send(message, bytes, this.#sent, Infinity, false);
  }

  readonly #sent = (): void => {
    if (--this.#inFlight === 0) this.#goOn();
  };

  #goOn(): void {
    const offset = this.#behindAt;
    if (offset === undefined || !this.#outbox.open) return;
    if (!this.#hasRoom) return this.fellBehind(offset);
    this.#behindAt = undefined;
    this.feed.place(this, offset);
  }
}
