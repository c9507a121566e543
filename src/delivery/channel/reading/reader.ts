import { Deque } from "../../../lib/collections/deque.ts";
import type { Unsubscribe } from "../../../lib/events.ts";
import { onAbort } from "../../../lib/on_abort.ts";
import type { ChannelMessage } from "./contract.ts";

/** What a waiting message is counted as, in addition to the length of its data. */
const MESSAGE_OVERHEAD_BYTES = 200;
const DONE = { done: true, value: undefined } as const;

type Next = IteratorResult<ChannelMessage, undefined>;

/** What a source may do with its reader. */
export interface Sink {
  /** The size of the messages that wait for the application. */
  readonly bytes: number;
  push(message: ChannelMessage): void;
  /** Stops the source. The application gets the waiting messages, and then `error` or the end. */
  end(error?: unknown): void;
}

export interface Source {
  /** Called when the application has taken the last waiting message. */
  drained?(): void;
  readonly stop: Unsubscribe;
}

/**
 * The iterator of `messages()`. It opens its source in the first `next()`, so it holds nothing until then. An async
 * generator would not do, because its `return()` waits for a pending `next()`.
 */
export class Reader implements AsyncIterableIterator<ChannelMessage, undefined> {
  readonly #open: (sink: Sink) => Source | undefined;
  readonly #signal: AbortSignal | undefined;
  readonly #messages = new Deque<ChannelMessage>();
  readonly #calls = new Deque<PromiseWithResolvers<Next>>();
  #bytes = 0;
  #source: Source | undefined;
  #stopListening: Unsubscribe | undefined;
  #hasEnded = false;
  #error: unknown;

  /** `open` returns undefined if there is nothing to read. It must not call the sink before it returns. */
  constructor(open: (sink: Sink) => Source | undefined, signal: AbortSignal | undefined) {
    this.#open = open;
    this.#signal = signal;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  next(): Promise<Next> {
    const call = Promise.withResolvers<Next>();
    this.#calls.pushBack(call);
    if (this.#signal?.aborted === true) this.#cancel();
    else if (this.#source === undefined && !this.#hasEnded) this.#start();
    this.#answer();
    return call.promise;
  }

  return(): Promise<Next> {
    this.#cancel();
    return Promise.resolve(DONE);
  }

  #start(): void {
    const bytes = (): number => this.#bytes;
    try {
      this.#source = this.#open({
        get bytes() {
          return bytes();
        },
        push: (message) => this.#push(message),
        end: (error) => this.#end(error),
      });
    } catch (thrown) {
      return this.#end(thrown);
    }
    if (this.#source === undefined) this.#end();
    else this.#stopListening = onAbort(this.#signal, () => this.#cancel());
  }

  #push(message: ChannelMessage): void {
    if (this.#hasEnded) return;
    this.#messages.pushBack(message);
    this.#bytes += sizeOf(message);
    this.#answer();
  }

  #cancel(): void {
    this.#messages.clear();
    this.#error = undefined;
    this.#end();
  }

  #end(error?: unknown): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    this.#error = error;
    this.#stopListening?.();
    this.#source?.stop();
    this.#source = undefined;
    this.#answer();
  }

  #answer(): void {
    while (this.#calls.size > 0 && (this.#messages.size > 0 || this.#hasEnded)) {
      const call = this.#calls.popFront() as PromiseWithResolvers<Next>, value = this.#messages.popFront();
      if (value !== undefined) {
        this.#bytes -= sizeOf(value);
        call.resolve({ done: false, value });
        if (this.#messages.size === 0) this.#source?.drained?.();
      } else if (this.#error === undefined) call.resolve(DONE);
      else {
        call.reject(this.#error);
        this.#error = undefined;
      }
    }
  }
}

function sizeOf({ data }: ChannelMessage): number {
  return data.length + MESSAGE_OVERHEAD_BYTES;
}
