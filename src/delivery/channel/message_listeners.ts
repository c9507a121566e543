import { decodePublication } from "../../protocol/relayed.ts";
import type { Bytes } from "../../lib/bytes.ts";
import { Emitter, type Unsubscribe } from "../../lib/events.ts";
import type { Logger } from "../../lib/logger.ts";
import { NameMap } from "../../lib/collections/name_map.ts";
import type { Audiences } from "./audiences.ts";
import type { MessageInfo } from "./contract.ts";

export type MessageListener = (data: string | Bytes, info: MessageInfo) => void;

/** The histories, or the latest values. */
interface Source {
  /** Returns undefined if the audience has none. */
  listen(audience: string, listener: MessageListener): Unsubscribe | undefined;
}

interface Group {
  /** Calls the listeners and logs their errors. Uses the audience as the event name, so that the log shows it. */
  readonly emitter: Emitter<Record<string, Parameters<MessageListener>>>;
  readonly release: () => void;
}

/** The application's `message` listeners. While a channel has one, this node gets the channel's publications. */
export class MessageListeners {
  readonly #audiences: Pick<Audiences, "listen">;
  readonly #logger: Logger;
  readonly #histories: Source;
  readonly #latest: Source;
  /** By audience. */
  readonly #groups = new NameMap<Group>();

  constructor(audiences: Pick<Audiences, "listen">, logger: Logger, histories: Source, latest: Source) {
    this.#histories = histories;
    this.#latest = latest;
    this.#audiences = audiences;
    this.#logger = logger;
  }

  on(audience: string, listener: MessageListener): Unsubscribe {
    const group = this.#groups.get(audience) ?? this.#newGroup(audience);
    this.#groups.set(audience, group);
    const off = group.emitter.on(audience, (message) => listener(...message));
    // Each listener begins with the current value.
    const unwatch = this.#latest.listen(audience, listener);
    return () => {
      off();
      unwatch?.();
      if (group.emitter.has(audience) || this.#groups.get(audience) !== group) return;
      this.#groups.delete(audience);
      group.release();
    };
  }

  #newGroup(audience: string): Group {
    const emitter: Group["emitter"] = new Emitter(this.#logger), unclaim = this.#audiences.listen(audience);
    const unfollow = this.#histories.listen(
      audience,
      (data, info) => void emitter.emit(audience, [data, info]),
    );
    const release = (): void => {
      unfollow?.();
      unclaim();
    };
    return { emitter, release };
  }

  /**
   * Returns a function that passes a message to the audience's listeners, or undefined if it has none. `head` is an
   * encoded `PublicationHead`.
   */
  callFor(audience: string, data: string | Bytes, head: Bytes): (() => void) | undefined {
    if (!this.#groups.has(audience)) return undefined;
    const { info } = decodePublication(head);
    const copy = typeof data === "string" ? data : new Uint8Array(data);
    return () => void this.#groups.get(audience)?.emitter.emit(audience, [copy, info]);
  }
}
