import type { Clock } from "../../../lib/clock.ts";
import { FlotillaError, shown } from "../../../lib/errors.ts";
import { isOffset } from "../../../lib/offset.ts";
import { checkOptions, type OptionRules } from "../../../lib/option_rules.ts";
import { isChannel } from "../audiences.ts";
import type { Histories } from "../history/histories.ts";
import type { MessageListeners } from "../message_listeners.ts";
import type { ChannelMessage, MessagesOptions } from "./contract.ts";
import { HistorySource } from "./history_source.ts";
import { Reader, type Sink, type Source } from "./reader.ts";

/** How much may wait for a reader of a channel without history. */
const UNREAD_BYTES_MAX = 8_388_608;

const RULES: OptionRules<MessagesOptions> = {
  after: [(value) => value === null || isOffset(value), "the offset of a message"],
  signal: [(value) => value instanceof AbortSignal, "an AbortSignal"],
};

/** The calls of `messages()` on this node. */
export class Readers {
  readonly #histories: Histories;
  readonly #listeners: MessageListeners;
  readonly #clock: Pick<Clock, "now">;
  readonly #reading = new Set<Sink>();
  #hasStopped = false;

  constructor(histories: Histories, listeners: MessageListeners, clock: Pick<Clock, "now">) {
    this.#histories = histories;
    this.#listeners = listeners;
    this.#clock = clock;
  }

  /** See `Channel.messages`. */
  of(audience: string, options: MessagesOptions = {}): AsyncIterableIterator<ChannelMessage, undefined> {
    checkOptions<MessagesOptions>(options, RULES);
    const after = options.after ?? undefined;
    if (after !== undefined && this.#histories.rules.own(audience) === undefined) {
      const why = "this node keeps no history of it; set the option history, or leave out after";
      throw new FlotillaError("unsupported", `cannot resume ${describe(audience)}: ${why}`);
    }
    return new Reader((sink) => this.#open(audience, after, sink), options.signal);
  }

  /** Ends all readers, also those that begin later. */
  stop(): void {
    this.#hasStopped = true;
    for (const sink of this.#reading) sink.end();
  }

  #open(audience: string, after: string | undefined, sink: Sink): Source | undefined {
    if (this.#hasStopped) return undefined;
    const source = this.#kept(audience, after, sink) ?? this.#live(audience, sink);
    this.#reading.add(sink);
    return {
      drained: () => source.drained?.(),
      stop: () => {
        this.#reading.delete(sink);
        source.stop();
      },
    };
  }

  #kept(audience: string, after: string | undefined, sink: Sink): Source | undefined {
    const borrowed = this.#histories.borrow(audience);
    if (borrowed === undefined) return undefined;
    const source = new HistorySource(borrowed.feed, borrowed.release, sink);
    void source.begin(after, this.#clock.now());
    return source;
  }

  #live(audience: string, sink: Sink): Source {
    const stop = this.#listeners.on(audience, (data, info) => {
      if (sink.bytes < UNREAD_BYTES_MAX) return sink.push({ data, ...info });
      const why = `the reader is ${UNREAD_BYTES_MAX} bytes behind; read faster, or set the option history`;
      sink.end(new FlotillaError("backpressure", `cannot read ${describe(audience)}: ${why}`));
    });
    return { stop };
  }
}

function describe(audience: string): string {
  return `the messages of ${isChannel(audience) ? "channel" : "user"} ${shown(audience.slice(1))}`;
}
