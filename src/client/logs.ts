import { endedBy } from "./after_close.ts";
import {
  decodeFeedFrame,
  encodeLogRequest,
  type FeedFrame,
  LOG_TOPIC,
  type LogRequest,
  type ReceivedEntry,
} from "../protocol/sdk/logs.ts";
import { READER_WINDOW_BYTES } from "../protocol/values.ts";
import type { Bytes } from "../lib/bytes.ts";
import type { Clock } from "../lib/clock.ts";
import { CompactedError } from "../lib/compacted.ts";
import { FlotillaError, knownErrorCode, shown } from "../lib/errors.ts";
import { TIMER_MS_MAX } from "../lib/limits.ts";
import { checkData, checkNames, checkNumber, offsetIn } from "./checks.ts";
import type {
  ClientClose,
  ClientLog,
  ClientLogEntry,
  ClientReadOptions,
  ClientSettings,
  RequestOptions,
} from "./contract.ts";
import { requireStreams } from "./globals.ts";
import { checkOptionNames, REQUEST_OPTIONS } from "./mistakes.ts";
import type { Ask } from "./requests.ts";

/** The pause before a reader asks again after `authorize` has failed or its node has stopped, in ms. */
const RETRY_MS = 2_000;

export interface Page {
  readonly entries: readonly ReceivedEntry[];
  /** For a history, its era makes positions of the offsets: see `raised()`. */
  readonly to: string;
}

/** Asks for the last `count` entries before an offset, in a log or a history. With `FORWARD`, for those after it. */
export async function pageOf(
  ask: Ask,
  topic: number,
  request: Pick<LogRequest, "name" | "count"> & {
    readonly offset?: string | undefined;
    readonly number?: number;
  },
  options: RequestOptions = {},
): Promise<Page> {
  const { name, count, offset = "" } = request;
  checkNumber("read a page of entries", "their number", count, 1);
  const frame = decodeFeedFrame(await ask(topic, encodeLogRequest({ ...request, offset }), options) as Bytes);
  if (frame?.kind === "over") throw new CompactedError(name, offset, frame.offset);
  if (frame?.kind === "entries") return frame;
  throw new FlotillaError("malformed", "cannot read a page of entries: the node has sent something else");
}

/** A client's logs. Their readers outlive its connections. */
export class ClientLogs {
  readonly #ask: Ask;
  readonly #settings: Pick<ClientSettings, "clock">;
  readonly #readers = new Set<Reader>();
  #lastNumber = 0;
  /** Set once the client has ended. */
  #close: ClientClose | undefined;

  constructor(ask: Ask, settings: Pick<ClientSettings, "clock">) {
    this.#ask = ask;
    this.#settings = settings;
  }

  log(name: string): ClientLog {
    if (typeof name !== "string" || /\p{Cs}/u.test(name)) {
      throw new FlotillaError(
        "invalid-option",
        `cannot use the log ${shown(name)}: its name is not valid text`,
      );
    }
    const ask = (
      topic: number,
      request: Partial<LogRequest>,
      options?: RequestOptions,
    ): Promise<string | Bytes> => this.#ask(topic, encodeLogRequest({ ...request, name }), options);
    return {
      name,
      read: (options = {}) => this.#read(name, options),
      last: async (count, options = {}) => {
        checkOptionNames("last()", options, ["before", ...REQUEST_OPTIONS]);
        const { before, ...rest } = options;
        const page = await pageOf(this.#ask, LOG_TOPIC.last, {
          name,
          count,
          offset: offsetIn(before, "before"),
        }, rest);
        return page.entries.map(entryOf);
      },
      append: async (data, options) => {
        checkData("append to a log", data);
        checkOptionNames("append()", options, REQUEST_OPTIONS);
        return { offset: await ask(LOG_TOPIC.append, { data }, options) as string };
      },
      stop: async (options) => {
        checkOptionNames("stop()", options, REQUEST_OPTIONS);
        await ask(LOG_TOPIC.stop, {}, options);
      },
    };
  }

  /** Must be called for each new connection. */
  connected(): void {
    for (const reader of this.#readers) reader.open();
  }

  received(frame: FeedFrame): void {
    for (const reader of this.#readers) if (reader.feed === frame.feed) return reader.received(frame);
  }

  ended(close: ClientClose): void {
    this.#close = close;
    for (const reader of this.#readers) {
      reader.end(endedBy(close, "read a log", "node-lost"));
    }
  }

  #read(name: string, options: ClientReadOptions): ReturnType<ClientLog["read"]> {
    checkNames("read a log", options, ["after", "live"]);
    const { after, live = true } = options;
    requireStreams();
    const reader = new Reader(name, offsetIn(after, "after") ?? "", live, {
      ask: this.#ask,
      clock: this.#settings.clock,
      readers: this.#readers,
      newNumber: () => ++this.#lastNumber,
    });
    if (this.#close !== undefined) this.ended(this.#close);
    else reader.open();
    const stream = new ReadableStream<ClientLogEntry>(reader, { highWaterMark: 0 });
    // Safari's streams cannot be iterated.
    return Object.assign(stream, { [Symbol.asyncIterator]: () => entriesOf(stream) });
  }
}

interface ReaderContext {
  readonly ask: Ask;
  readonly clock: Pick<Clock, "timer">;
  readonly readers: Set<Reader>;
  newNumber(): number;
}

/** The source of one `read()`. */
class Reader {
  /** Changes with each `open()`, so that frames for an earlier one are ignored. */
  feed = "";
  readonly #name: string;
  readonly #isLive: boolean;
  readonly #context: ReaderContext;
  /** The frames that the application has not read yet. Each has its next entry last. */
  #queue: { readonly entries: ClientLogEntry[]; readonly bytes: number }[] = [];
  #offset: string;
  #queuedBytes = 0;
  /** The bytes that the application has read and the node does not know of. */
  #credit = 0;
  #isOpenDue = false;
  /** Whether a node has allowed the reading once. The reader then outlasts a failure of `authorize`. */
  #wasAllowed = false;
  #end: FlotillaError | null | undefined;
  #wake: (() => void) | undefined;

  constructor(name: string, offset: string, isLive: boolean, context: ReaderContext) {
    this.#name = name;
    this.#offset = offset;
    this.#isLive = isLive;
    this.#context = context;
    context.readers.add(this);
  }

  open(): void {
    this.feed = "";
    this.#credit = -this.#queuedBytes;
    // Each request brings a whole window, so it must wait while the application does not read.
    this.#isOpenDue = this.#queuedBytes >= READER_WINDOW_BYTES;
    if (this.#isOpenDue) return;
    const number = this.#context.newNumber(), feed = this.feed = `r${number}`;
    this.#tell(LOG_TOPIC.read, { name: this.#name, offset: this.#offset, count: this.#isLive ? 0 : 1 })
      .then(
        () => this.#wasAllowed = true,
        (error: FlotillaError) => this.feed === feed && error.code !== "node-lost" && this.#failed(error),
      );
  }

  received(frame: FeedFrame): void {
    if (frame.kind === "over") {
      if (frame.code === "compacted") this.end(new CompactedError(this.#name, this.#offset, frame.offset));
      else if (frame.code === "") this.end(null);
      else this.#failed(new FlotillaError(knownErrorCode(frame.code), frame.message));
    } else if (frame.kind === "entries") {
      this.#queue.push({ entries: frame.entries.map(entryOf).reverse(), bytes: frame.bytes });
      this.#queuedBytes += frame.bytes;
      this.#offset = frame.to;
      this.#wake?.();
    }
  }

  /** The application first gets what has arrived, and then the error or the end. */
  end(error: FlotillaError | null): void {
    if (this.#context.readers.delete(this)) this.#end = error;
    this.#wake?.();
  }

  async pull(controller: ReadableStreamDefaultController<ClientLogEntry>): Promise<void> {
    for (;;) {
      const [frame] = this.#queue, next = frame?.entries.pop();
      if (next !== undefined) return controller.enqueue(next);
      if (frame !== undefined) {
        this.#queue.shift();
        this.#consumed(frame.bytes);
      } else if (this.#end === undefined) await new Promise<void>((resolve) => this.#wake = resolve);
      else return this.#end === null ? controller.close() : controller.error(this.#end);
    }
  }

  cancel(): void {
    if (this.#end === undefined) this.#tell(LOG_TOPIC.credit, {}).catch(() => {});
    this.#queue = [];
    this.#context.readers.delete(this);
    this.feed = "";
  }

  #consumed(bytes: number): void {
    this.#queuedBytes -= bytes;
    this.#credit += bytes;
    if (this.#end !== undefined) return;
    if (this.#isOpenDue) return this.open();
    if (this.#credit < READER_WINDOW_BYTES / 2) return;
    const { feed } = this;
    // If the credit is lost, the node would wait for ever.
    this.#tell(LOG_TOPIC.credit, { count: this.#credit })
      .catch((error: FlotillaError) =>
        this.feed === feed && error.code !== "node-lost" && this.#failed(error)
      );
    this.#credit = 0;
  }

  #failed(error: FlotillaError): void {
    const { feed } = this;
    if (
      error.code !== "not-running" &&
      (error.code !== "handler-failed" || (!this.#offset && !this.#wasAllowed))
    ) {
      return this.end(error);
    }
    this.#context.clock.timer(RETRY_MS, () => this.feed === feed && this.#end === undefined && this.open());
  }

  #tell(topic: number, request: Partial<LogRequest>): Promise<unknown> {
    const payload = encodeLogRequest({ ...request, number: Number(this.feed.slice(1)) });
    return this.#context.ask(topic, payload, { timeoutMs: TIMER_MS_MAX }, { isOnce: true });
  }
}

function entryOf({ offset, data, time }: ReceivedEntry): ClientLogEntry {
  return { offset, data, time };
}

async function* entriesOf(stream: ReadableStream<ClientLogEntry>): AsyncGenerator<ClientLogEntry, undefined> {
  const reader = stream.getReader();
  try {
    for (let next = await reader.read(); !next.done; next = await reader.read()) yield next.value;
  } finally {
    reader.cancel().catch(() => {});
  }
}
