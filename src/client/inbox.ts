import type { Bytes } from "../lib/bytes.ts";
import { reasonOf } from "../lib/errors.ts";
import { Emitter, type Unsubscribe } from "../lib/events.ts";
import { isOffset, ZERO_OFFSET } from "../lib/offset.ts";
import type { FeedFrame } from "../protocol/sdk/logs.ts";
import type { ClientEvents, ClientSettings } from "./contract.ts";
import { Follower } from "./follower.ts";
import type { Ask } from "./requests.ts";

type Settings = Pick<ClientSettings, "clock" | "logger" | "storage">;
export type ReaderEvents = Emitter<Pick<ClientEvents, "message" | "deleted" | "inbox">>;

/** Ends the key of `Inbox.#start` in the storage. The keys of named readers have a tab instead. */
const START = "\n";

/** A part of the application, and its position. It stays there while it has no listener for messages. */
interface Reader {
  readonly events: ReaderEvents;
  /** Ends the key in the storage. Undefined if the position is not stored. */
  readonly suffix: string | undefined;
  /** Undefined until it is loaded. */
  offset?: string;
  saved?: string;
  /** Whether the follower has begun at `offset` or before it, and the reader has listened since. */
  isFollowing?: boolean;
  /** Whether the follower has gone back for another reader, and has not reached `offset` again. */
  isAhead?: boolean;
  /** Set if the reader waits for the event `inbox`: to whether it has missed nothing. */
  recovered?: boolean | undefined;
}

/** The messages to the client's user and connection, for all readers. They share one position in the inbox: the earliest. */
export class Inbox {
  readonly #ask: Ask;
  readonly #settings: Settings;
  readonly #readers = new Set<Reader>();
  /** Undefined until the node has said whose inbox it is. */
  #follower: Follower | undefined;
  #key = "";
  /** Where a reader without a stored position begins: at the start, or where an SDK with only one position had got to. */
  #start: Promise<string> | undefined;

  /** `events` are those of the client, which are the first reader. */
  constructor(ask: Ask, settings: Settings, events: ReaderEvents) {
    this.#ask = ask;
    this.#settings = settings;
    this.#readers.add({ events, suffix: "" });
  }

  /** Lets `listen` add its listeners to the reader with this name, or to a new one. */
  read(name: string | undefined, listen: (events: ReaderEvents) => readonly Unsubscribe[]): Unsubscribe {
    const suffix = name === undefined ? undefined : `\t${name}`;
    const reader = [...this.#readers].find((each) => suffix && each.suffix === suffix) ??
      { events: new Emitter(this.#settings.logger), suffix };
    const stops = listen(reader.events);
    this.#readers.add(reader);
    void this.goOn();
    return () => {
      for (const stop of stops) stop();
      if (suffix === undefined) this.#readers.delete(reader);
    };
  }

  /** Passes on a message that is not from the inbox. */
  message(data: string | Bytes): void {
    for (const { events } of [...this.#readers]) events.emit("message", data);
  }

  /** Must be called when a listener for messages was added. Goes back to the earliest position of a reader. */
  async goOn(): Promise<void> {
    const follower = this.#follower, start = await this.#start;
    if (follower === undefined || start === undefined) return;
    await Promise.all([...this.#readers].map(async (reader) => {
      const { suffix, offset = suffix === undefined ? ZERO_OFFSET : await this.#load(suffix, start) } =
        reader;
      reader.offset ??= reader.saved = offset;
    }));
    const heard = [...this.#readers].filter(({ events, offset }) => offset && events.has("message"));
    if (heard.every(({ isFollowing }) => isFollowing)) return;
    const from = heard.map(({ offset }) => offset).sort()[0];
    for (const reader of this.#readers) {
      if (!reader.isFollowing) reader.recovered ??= true;
      Object.assign(reader, { isFollowing: heard.includes(reader), isAhead: reader.offset !== from });
    }
    follower.seek(from);
    follower.subscribed();
  }

  connected(): void {
    this.#follower?.connected();
    for (const reader of this.#readers) reader.recovered ??= true;
  }

  received(frame: FeedFrame): void {
    const follower = this.#follower ??= this.#follow(frame.feed);
    follower.received(frame);
    for (const reader of this.#readers) {
      const offset = this.#passes(reader, follower.offset) ? follower.offset : reader.offset,
        { suffix } = reader;
      // The next page must find a gap again if this one has not heard of it.
      if (suffix === undefined || offset === reader.saved || reader.recovered === false) continue;
      reader.saved = offset as string;
      this.#save(suffix, offset as string);
    }
  }

  #follow(feed: string): Follower {
    const following = (): Reader[] => [...this.#readers].filter(({ isFollowing }) => isFollowing);
    const follower = new Follower(feed, this.#ask, this.#settings.clock, {
      entry: ({ data, ...info }) => {
        for (const reader of following()) {
          if (this.#passes(reader, info.offset)) reader.events.emit("message", data, info);
        }
      },
      deleted: (deletion, at) => {
        for (const reader of following()) {
          if (this.#passes(reader, at)) reader.events.emit("deleted", deletion);
        }
      },
      gap(to) {
        for (const reader of following()) {
          if (!reader.isAhead || reader.offset as string <= to) reader.recovered = false;
        }
      },
      caughtUp() {
        for (const reader of following()) {
          const { recovered, events } = reader;
          Object.assign(reader, { recovered: undefined, isAhead: false });
          if (recovered !== undefined && events.has("message")) events.emit("inbox", { recovered });
        }
      },
    });
    follower.seek(ZERO_OFFSET);
    this.#key = `flotilla.inbox.${feed.slice(1)}`;
    this.#start = this.#load("", ZERO_OFFSET).then((offset) => this.#load(START, offset));
    void this.#start.then((offset) => this.#save(START, offset));
    queueMicrotask(() => this.goOn());
    return follower;
  }

  /** Moves a reader to `offset`, and returns true, unless it does not listen or has been there. */
  #passes(reader: Reader, offset = ZERO_OFFSET): boolean {
    reader.isFollowing &&= reader.events.has("message");
    if (!reader.isFollowing || (reader.isAhead && offset <= (reader.offset as string))) return false;
    Object.assign(reader, { offset, isAhead: false });
    return true;
  }

  async #load(suffix: string, otherwise: string): Promise<string> {
    const offset = await this.#use(() => this.#settings.storage?.getItem(this.#key + suffix));
    return isOffset(offset) ? offset : otherwise;
  }

  #save(suffix: string, offset: string): void {
    void this.#use(() => this.#settings.storage?.setItem(this.#key + suffix, offset));
  }

  /** A browser's storage throws if it is full or forbidden. Messages must still arrive then. */
  async #use(call: () => unknown): Promise<unknown> {
    try {
      return await call();
    } catch (thrown) {
      this.#settings.logger.warn("cannot use the storage for the inbox", { reason: reasonOf(thrown) });
    }
  }
}
