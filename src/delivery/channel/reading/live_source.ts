import { FlotillaError } from "../../../lib/errors.ts";
import type { Unsubscribe } from "../../../lib/events.ts";
import type { MessageListener } from "../message_listeners.ts";
import type { ChannelMessage } from "./contract.ts";
import type { Sink, Source } from "./reader.ts";

/** How much may wait for a reader. */
const UNREAD_BYTES_MAX = 8_388_608;

/** Feeds one reader of a channel without history. */
export class LiveSource implements Source {
  readonly stop: Unsubscribe;
  readonly #sink: Sink;
  readonly #wantsGaps: boolean;
  #isDropping = false;

  constructor(listen: (listener: MessageListener) => Unsubscribe, sink: Sink, wantsGaps: boolean) {
    this.#sink = sink;
    this.#wantsGaps = wantsGaps;
    this.stop = listen((data, info) => this.#take({ data, ...info }));
  }

  /** Must be called when this node may have missed publications of another. */
  missed(): void {
    if (this.#wantsGaps && !this.#isDropping) this.#sink.push({ gap: true, offset: undefined });
  }

  /** The gap comes after the last dropped message, so that what the application loads then has them all. */
  drained(): void {
    if (!this.#isDropping) return;
    this.#isDropping = false;
    this.missed();
  }

  #take(message: ChannelMessage): void {
    const sink = this.#sink;
    if (!this.#isDropping && sink.bytes < UNREAD_BYTES_MAX) return sink.push(message);
    this.#isDropping = true;
    if (this.#wantsGaps) return;
    const why = `the reader is ${UNREAD_BYTES_MAX} bytes behind; read faster, or set the option history`;
    sink.end(new FlotillaError("backpressure", `cannot read ${sink.subject}: ${why}`));
  }
}
