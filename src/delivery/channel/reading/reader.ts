import type { Clock, Timer } from "../../../lib/clock.ts";
import { Deque } from "../../../lib/collections/deque.ts";
import { FlotillaError } from "../../../lib/errors.ts";
import type { Unsubscribe } from "../../../lib/events.ts";
import { onAbort } from "../../../lib/on_abort.ts";
import type { ChannelMessage, MessageGap, MessageReader } from "./contract.ts";

/** What a waiting message is counted as, in addition to the length of its data. */
const MESSAGE_OVERHEAD_BYTES = 200;
/** How long a reader waits for its first `next()`, in ms. Nothing else would end one that its caller has forgotten. */
const UNREAD_MS_MAX = 60_000;
const DONE = { done: true, value: undefined } as const;

type Item = ChannelMessage | MessageGap;
type Next = IteratorResult<Item, undefined>;

/** What the node may do with a reader. */
export interface Sink {
  /** What is read, for errors. */
  readonly subject: string;
  /** The size of the messages that wait for the application. */
  readonly bytes: number;
  /** The source listens on all nodes. */
  began(position: string | undefined): void;
  push(item: Item): void;
  /** The application gets the waiting messages, and then `error` or the end. */
  end(error?: unknown): void;
  /** Like `end()`, but drops the waiting messages. */
  revoke(error: unknown): void;
  /** The application gets no message until the returned function is called. */
  hold(): Unsubscribe;
}

export interface Source {
  /** Called when the application has taken the last waiting message. */
  drained?(): void;
  readonly stop: Unsubscribe;
}

/** The iterator of `messages()`. An async generator would not do, because its `return()` waits for a pending `next()`. */
export class Reader implements MessageReader<ChannelMessage, true> {
  readonly #subject: string;
  readonly #items = new Deque<Item>();
  readonly #calls = new Deque<PromiseWithResolvers<Next>>();
  readonly #position = Promise.withResolvers<string | undefined>();
  #bytes = 0;
  #holds = 0;
  #source: Source | undefined;
  #stopListening: Unsubscribe | undefined;
  #unread: Timer | undefined;
  #hasEnded = false;
  #error: unknown;

  /** `open` must not call the sink before it returns. */
  constructor(
    subject: string,
    open: (sink: Sink) => Source,
    clock: Pick<Clock, "timer">,
    signal: AbortSignal | undefined,
  ) {
    this.#subject = subject;
    // Most applications never look at it.
    this.#position.promise.catch(() => {});
    if (signal?.aborted === true) this.#cancel();
    else this.#start(open, clock, signal);
  }

  get position(): Promise<string | undefined> {
    return this.#position.promise;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  next(): Promise<Next> {
    const call = Promise.withResolvers<Next>();
    this.#unread?.cancel();
    this.#unread = undefined;
    this.#calls.pushBack(call);
    this.#answer();
    return call.promise;
  }

  return(): Promise<typeof DONE> {
    this.#cancel();
    return Promise.resolve(DONE);
  }

  #start(open: (sink: Sink) => Source, clock: Pick<Clock, "timer">, signal: AbortSignal | undefined): void {
    const bytes = (): number => this.#bytes;
    this.#source = open({
      subject: this.#subject,
      get bytes() {
        return bytes();
      },
      began: this.#position.resolve,
      push: (item) => this.#push(item),
      end: (error) => this.#end(error),
      revoke: (error) => this.#revoke(error),
      hold: () => this.#hold(),
    });
    this.#stopListening = onAbort(signal, () => this.#cancel());
    this.#unread = clock.timer(UNREAD_MS_MAX, () => {
      const why = "nothing was read for a minute after messages(); call it when you are about to read";
      this.#revoke(new FlotillaError("timeout", `cannot read ${this.#subject}: ${why}`));
    });
    this.#unread.unref?.();
  }

  #push(item: Item): void {
    if (this.#hasEnded) return;
    this.#items.pushBack(item);
    this.#bytes += sizeOf(item);
    this.#answer();
  }

  #hold(): Unsubscribe {
    this.#holds++;
    return () => {
      this.#holds--;
      this.#answer();
    };
  }

  #cancel(): void {
    this.#revoke(undefined);
  }

  #revoke(error: unknown): void {
    this.#items.clear();
    this.#error = error;
    this.#end(error);
    this.#answer();
  }

  #end(error: unknown): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    this.#error = error;
    this.#position.reject(
      error ?? new FlotillaError("aborted", `cannot read ${this.#subject}: it has ended`),
    );
    this.#unread?.cancel();
    this.#stopListening?.();
    this.#source?.stop();
    this.#source = undefined;
    this.#answer();
  }

  get #hasAnswer(): boolean {
    return this.#items.size > 0 ? this.#holds === 0 : this.#hasEnded;
  }

  #answer(): void {
    while (this.#calls.size > 0 && this.#hasAnswer) {
      const call = this.#calls.popFront() as PromiseWithResolvers<Next>, value = this.#items.popFront();
      if (value !== undefined) {
        this.#bytes -= sizeOf(value);
        call.resolve({ done: false, value });
        if (this.#items.size === 0) this.#source?.drained?.();
      } else if (this.#error === undefined) call.resolve(DONE);
      else {
        call.reject(this.#error);
        this.#error = undefined;
      }
    }
  }
}

function sizeOf(item: Item): number {
  return (item.gap ? 0 : item.data.length) + MESSAGE_OVERHEAD_BYTES;
}
