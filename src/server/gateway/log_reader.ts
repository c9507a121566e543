import { publicationOf } from "../../delivery/channel/history/page.ts";
import type { Outbox } from "../../delivery/connection/outbox.ts";
import { sleep } from "../../lib/clock.ts";
import { CompactedError } from "../../lib/compacted.ts";
import { FlotillaError, reasonOf } from "../../lib/errors.ts";
import { Scheduler } from "../../lib/load/scheduler.ts";
import { endOf, slicesOf } from "../../store/log/reading.ts";
import { withoutDetails } from "../../store/log/refusals.ts";
import { type FeedFrames, type Frame, sizeOf } from "../../protocol/contract.ts";
import { READER_WINDOW_BYTES } from "../../protocol/values.ts";
import type { Node } from "../../node/node.ts";

/** A reader gets nothing more while so many bytes wait for its client. */
const QUEUED_BYTES_MAX = 524_288;
const ROOM_MS = 20;
const ENTRY_STEPS = 2;

/** Sends a log to one reader of an SDK client, as fast as the client's application reads it. */
export class LogReader {
  readonly name: string;
  readonly #node: Pick<Node, "logs" | "clock" | "channels">;
  readonly #outbox: Outbox;
  readonly #frames: FeedFrames;
  readonly #feed: string;
  readonly #ended = new AbortController();
  #credit: number = READER_WINDOW_BYTES;
  #wake: (() => void) | undefined;

  constructor(
    node: Pick<Node, "logs" | "clock" | "channels">,
    outbox: Outbox,
    number: number,
    name: string,
  ) {
    this.name = name;
    this.#node = node;
    this.#outbox = outbox;
    this.#frames = outbox.protocol.logs as FeedFrames;
    this.#feed = `r${number}`;
  }

  /** Resolves when the reader has ended. */
  async run(after: string | undefined, isLive: boolean): Promise<void> {
    const { logs: { store }, clock } = this.#node, { signal } = this.#ended;
    try {
      // A reader without room drops what it has read, and begins again later. So it costs no memory while it waits.
      for (let isDone = false; !isDone;) {
        isDone = true;
        for await (const slice of slicesOf(store, clock, { name: this.name, after, isLive, signal })) {
          await Scheduler.of(clock).admit("delivery", this.#outbox, slice.entries.length * ENTRY_STEPS);
          const to = slice.end;
          isDone = this.#hasRoom &&
            this.#offer(this.#frames.entries(this.#feed, slice.start, to, slice.entries.map(publicationOf)));
          if (!isDone) break;
          after = to;
          // The next slice would be read in vain.
          isDone = this.#hasRoom || endOf(slice) === slice.info?.lastOffset;
          if (!isDone) break;
        }
        if (!isDone) await this.#room();
      }
      this.end(null);
    } catch (thrown) {
      this.end(
        thrown instanceof FlotillaError
          ? withoutDetails(thrown)
          : new FlotillaError("node-lost", reasonOf(thrown)),
      );
    }
  }

  credit(bytes: number): void {
    this.#credit += bytes;
    this.#wake?.();
  }

  /** Ends the reader. Tells the client the error, or that the log has ended if it is null. */
  end(error?: FlotillaError | null): void {
    if (this.#ended.signal.aborted) return;
    this.#ended.abort();
    this.#wake?.();
    if (error === undefined) return;
    const offset = error instanceof CompactedError ? error.firstOffset : "";
    this.#outbox.sendFrame(
      this.#frames.over({ feed: this.#feed, code: error?.code ?? "", message: error?.message ?? "", offset }),
    );
  }

  get #hasRoom(): boolean {
    return !this.#ended.signal.aborted && this.#credit > 0 && !this.#outbox.isHeld &&
      this.#outbox.essentialBytes < QUEUED_BYTES_MAX;
  }

  /** Waits until the reader may have room again, or has ended. */
  async #room(): Promise<void> {
    do {
      if (this.#credit > 0) await sleep(this.#node.clock, ROOM_MS);
      else if (!this.#ended.signal.aborted) await new Promise<void>((resolve) => this.#wake = resolve);
    } while (!this.#hasRoom && !this.#ended.signal.aborted);
  }

  #offer(frame: Frame): boolean {
    const bytes = sizeOf(frame);
    if (!this.#node.channels.makeRoom(bytes)) return false;
    this.#credit -= bytes;
    this.#outbox.sendFrame(frame);
    return true;
  }
}
