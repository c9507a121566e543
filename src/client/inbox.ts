import type { Deletion, MessageInfo } from "../protocol/values.ts";
import type { FeedFrame } from "../protocol/sdk/logs.ts";
import type { Bytes } from "../lib/bytes.ts";
import { reasonOf } from "../lib/errors.ts";
import { isOffset, ZERO_OFFSET } from "../lib/offset.ts";
import type { ClientSettings } from "./contract.ts";
import { Follower } from "./follower.ts";
import type { Ask } from "./requests.ts";

export interface InboxEvents {
  /** Whether the application listens for messages. */
  isHeard(): boolean;
  message(data: string | Bytes, info: MessageInfo): void;
  deleted(deletion: Deletion): void;
  caughtUp(recovered: boolean): void;
}

/** The history of the client's user. Keeps its position in the application's `storage`, and stays there while nobody listens. */
export class Inbox {
  readonly feed: string;
  readonly #settings: Pick<ClientSettings, "clock" | "logger" | "storage">;
  readonly #follower: Follower;
  readonly #key: string;
  readonly #events: InboxEvents;
  #saved: string | undefined;
  #isLoaded = false;

  constructor(
    feed: string,
    ask: Ask,
    settings: Pick<ClientSettings, "clock" | "logger" | "storage">,
    events: InboxEvents,
  ) {
    this.feed = feed;
    this.#settings = settings;
    this.#events = events;
    this.#key = `flotilla.inbox.${feed.slice(1)}`;
    const follower = this.#follower = new Follower(feed, ask, settings.clock, {
      entry: ({ data, ...info }) => {
        events.message(data, info);
        if (!events.isHeard()) follower.seek(info.offset);
      },
      deleted: events.deleted,
      caughtUp: () => events.caughtUp(follower.isRecovered),
    });
    follower.seek(this.#saved = ZERO_OFFSET);
    void this.#use(() => settings.storage?.getItem(this.#key)).then((offset) => {
      if (isOffset(offset)) follower.seek(this.#saved = offset);
      this.#isLoaded = true;
      this.goOn();
    });
  }

  /** Must be called when a listener for messages was added. */
  goOn(): void {
    if (this.#isLoaded && this.#events.isHeard()) this.#follower.subscribed();
  }

  connected(): void {
    this.#follower.connected();
  }

  received(frame: FeedFrame): void {
    if (!this.#events.isHeard()) return this.#follower.seek(this.#follower.offset);
    this.#follower.received(frame);
    const { offset = ZERO_OFFSET } = this.#follower;
    if (offset === this.#saved) return;
    this.#saved = offset;
    void this.#use(() => this.#settings.storage?.setItem(this.#key, offset));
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
