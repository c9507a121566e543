import type { ClientMemory } from "../../connection/client_memory.ts";
import { MESSAGE_MEMORY_BYTES, type Outbox } from "../../connection/outbox.ts";
import { type Clock, sleep } from "../../../lib/clock.ts";
import { FlotillaError } from "../../../lib/errors.ts";
import { OUTAGE_MS } from "../../../lib/limits.ts";
import { withoutDetails } from "../../../store/log/refusals.ts";
import { type Frame, sizeOf } from "../../../protocol/contract.ts";
import type { Position } from "../../../protocol/values.ts";
import { isChannel } from "../audiences.ts";
import type { Feed, Follower, Group } from "./feed.ts";
import type { From, Heard, Opened } from "./open.ts";
import type { Numbering, Page } from "./page.ts";
import { isEmpty, type Step } from "./positions.ts";
import type { Start, Starts } from "./starts.ts";

/** A subscriber gets nothing more while so many bytes wait for its client, or so many of its messages. */
const QUEUED_BYTES_MAX = 262_144;
const IN_FLIGHT_MAX = 1_000;
/** How often a subscriber looks for room that others have taken, in ms. */
const ROOM_MS = 50;
/** A subscriber that has found no room for this many ms may exceed `QUEUED_BYTES_MAX`, if no other one of its client does. */
const STARVED_MS = 500;
/** How often `catchUp()` looks how far the feed has come, in ms. */
const CATCH_UP_MS = 1;

/** For each outbox, the subscriber that exceeds `QUEUED_BYTES_MAX`. */
const overdrawing = new WeakMap<Outbox, Subscriber>();

export interface SubscriberContext {
  readonly clock: Clock;
  readonly memory: Pick<ClientMemory, "makeRoom">;
  readonly numbering: Numbering;
  readonly starts: Starts;
  readonly recoveries: { recovered: number; gap: number };
}

/**
 * One connection's place in one history. A slow client falls behind and catches up. If the history has dropped
 * its next entries by then, the SDK is told, and any other client is a slow consumer.
 */
export class Subscriber implements Follower {
  group: Group | undefined = undefined;
  heard: Heard | undefined = undefined;
  readonly feed: Feed;
  /** Resolves when the subscriber has a position, or when the first attempt to find one has failed. */
  started: Promise<void> | undefined;
  /** Where the client was admitted, on this connection or an earlier one. Undefined until the store has said. */
  start: Start | undefined = undefined;
  /** How often the client has asked to resume. Only its latest request counts. */
  resumes = 0;
  readonly #context: SubscriberContext;
  readonly #connectionId: string;
  readonly #userId: string | null;
  /** When the connection has joined, by `Clock.now()`. */
  readonly #since: number;
  /** No ban before this time concerns the subscriber. In milliseconds since the Unix epoch. */
  #survivedUntil = 0;
  #hasLeft = false;
  readonly #outbox: Outbox;
  /** Changes whenever a pending search for a position is outdated. */
  #search = 0;
  /** The search that has the store's attention. A client that keeps resuming must not pile up reads. */
  #opening: Promise<unknown> | undefined;
  #inFlight = 0;
  /** The position at which the subscriber waits for room. */
  #behindAt: string | undefined;
  /** Since when other messages have kept the subscriber from sending, by `Clock.now()`. */
  #starvedSince = Infinity;
  /** The position up to which the feed has served this subscriber. */
  #reached = "";

  constructor(
    context: SubscriberContext,
    feed: Feed,
    connectionId: string,
    userId: string | null,
    outbox: Outbox,
  ) {
    this.#context = context;
    this.feed = feed;
    this.#connectionId = connectionId;
    this.#userId = userId;
    this.#outbox = outbox;
    this.#since = context.clock.now();
    if (outbox.protocol.gate !== undefined) return;
    // An SDK that has this very position takes it for a recovery.
    const from = { since: this.#since, mayResume: outbox.protocol.histories !== undefined };
    this.started = new Promise<void>((resolve) => void this.#seek(from, 0, resolve))
      .then(() => this.started = undefined);
  }

  /** `token` is repeated in the position that the client is told. */
  resume(from: From, token: number): void {
    if (!this.#hasLeft) void this.#seek(from, token);
  }

  /** Waits for the store if `start` is not known yet. Resolves with undefined if the connection leaves first. */
  async findStart(): Promise<Start | undefined> {
    if (this.start !== undefined) return this.start;
    const opened = await this.feed.open({ since: this.#since }, () => !this.#hasLeft && !this.start);
    if (opened !== undefined) this.startAt(opened.start);
    return this.start;
  }

  /** Notes the end that the history had when the connection joined. */
  startAt(offset: string): void {
    this.start ??= this.#startOf(offset);
  }

  /** Takes the start that the client has brought from an earlier connection, if it is valid. Rejects like `LogStore.read()`. */
  async bring(signedStart: string): Promise<void> {
    const subject = { connectionId: this.#connectionId, userId: this.#userId };
    const brought = await this.#context.starts.verify(signedStart, this.feed.audience, subject);
    if (brought === undefined) return;
    if (this.start === undefined || brought.offset < this.start.offset) {
      this.start = this.#startOf(brought.offset);
    }
  }

  /** Gives the client a start that outlasts the ban at `time`, which has left it in the channel. */
  survived(time: number): void {
    this.#survivedUntil = Math.max(this.#survivedUntil, time + 1);
    if (this.start === undefined) return;
    this.start = this.#startOf(this.start.offset);
    const { histories, gate } = this.#outbox.protocol;
    const start = this.signedStart();
    const at = this.#reached;
    if (start === "" || at === "") return;
    if (gate !== undefined) gate.renewStart?.(this.feed.audience, at, start);
    else if (histories?.tellsStart === true) {
      this.#tell({ from: at, to: at, tail: at, token: 0, isGap: false, start });
    }
  }

  #startOf(offset: string): Start {
    const { clock } = this.#context;
    const joinedAt = clock.wallTime() - (clock.now() - this.#since);
    return { offset, time: Math.max(joinedAt, this.#survivedUntil) };
  }

  /** Returns the text for `bring()`, or "" if there is no start. An inbox needs none. */
  signedStart(): string {
    const { start, feed: { audience } } = this;
    if (start === undefined || !isChannel(audience)) return "";
    return this.#context.starts.sign(start, audience, this.#userId);
  }

  /** Goes on where the history was `opened`, or after a `later` step that the client has got already. */
  begin(opened: Opened, later: Step = opened): void {
    if (opened.isReturning) this.#context.recoveries[opened.recovered ? "recovered" : "gap"]++;
    this.#behindAt = undefined;
    this.#reached = later.end;
    this.feed.begin(this, later);
  }

  /** Must be called when the connection has left the audience. */
  left(): void {
    this.#hasLeft = true;
    this.end();
  }

  /**
   * Resolves when the client has been given all that any node has published so far, has no room for more, or the clock
   * has reached `deadline`. Rejects like `LogStore.read()`.
   */
  async catchUp(deadline: number): Promise<void> {
    const { clock } = this.#context;
    const { lastOffset } = await this.feed.positions.newest();
    if (isEmpty(lastOffset)) return;
    while (this.#reached < lastOffset && this.#hasRoom && clock.now() < deadline) {
      await sleep(clock, CATCH_UP_MS);
    }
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
    this.#reached = page.to;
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
    this.#reached = offset;
    if (this.#inFlight > 0) return;
    this.#starvedSince = Math.min(this.#starvedSince, this.#context.clock.now());
    this.#context.clock.timer(ROOM_MS, () => this.#goOn());
  }

  skipped(from: string, { start, tail, isGap }: Step, isLoss: boolean): void {
    const { histories, publication, gate } = this.#outbox.protocol;
    this.#reached = start;
    if (gate !== undefined) gate.skipped(this.feed.audience, start, isGap || isLoss);
    else if (histories !== undefined) this.#tell({ from, to: start, tail, token: 0, isGap: isGap || isLoss });
    else if (publication !== undefined && isGap) this.#outbox.overrun();
  }

  async #seek(from: From, token: number, settled?: () => void): Promise<void> {
    this.end();
    const search = this.#search, isWanted = (): boolean => this.#search === search;
    const { clock } = this.#context, deadline = clock.now() + OUTAGE_MS;
    const failed = (thrown: unknown): void => {
      settled?.();
      if (isWanted() && clock.now() >= deadline) this.#tellOutage(thrown);
    };
    if (this.#opening !== undefined) await this.#opening;
    if (!isWanted()) return;
    const opened = await (this.#opening = this.feed.open(from, isWanted, failed)), { sink } = this.#outbox;
    this.#opening = undefined;
    if (opened !== undefined && "since" in from) this.startAt(opened.start);
    const begin = (): void => {
      if (opened === undefined || !isWanted()) return;
      const start = this.#outbox.protocol.histories?.tellsStart === true ? this.signedStart() : "";
      this.#tell({ from: "", to: opened.start, tail: opened.tail, token, isGap: opened.isMissing, start });
      if (opened.entries.length > 0) this.feed.beginWith(this, opened);
      else this.begin(opened);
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
    return outbox.open && !outbox.isHeld && (outbox.essentialBytes < QUEUED_BYTES_MAX || this.#mayOverdraw) &&
      this.#inFlight < IN_FLIGHT_MAX;
  }

  /** A flooded history refills the outbox at once, so the client's other histories would never find room. */
  get #mayOverdraw(): boolean {
    return this.#context.clock.now() - this.#starvedSince >= STARVED_MS && !overdrawing.has(this.#outbox);
  }

  #offer(message: Frame, bytes: number = sizeOf(message)): boolean {
    const outbox = this.#outbox;
    if (!outbox.offer(message, bytes)) {
      if (!this.#context.memory.makeRoom(bytes + MESSAGE_MEMORY_BYTES, false)) return false;
      if (outbox.essentialBytes >= QUEUED_BYTES_MAX) overdrawing.set(outbox, this);
      this.#send(message, bytes);
    }
    this.#starvedSince = Infinity;
    return true;
  }

  #send(message: Frame, bytes: number = sizeOf(message)): void {
    this.#inFlight++;
    this.#outbox.send(message, bytes, this.#sent, Infinity, false);
  }

  readonly #sent = (): void => {
    if (--this.#inFlight > 0) return;
    if (overdrawing.get(this.#outbox) === this) overdrawing.delete(this.#outbox);
    this.#goOn();
  };

  #goOn(): void {
    const offset = this.#behindAt;
    if (offset === undefined || !this.#outbox.open) return;
    if (!this.#hasRoom) return this.fellBehind(offset);
    this.#behindAt = undefined;
    this.feed.place(this, offset);
  }
}
