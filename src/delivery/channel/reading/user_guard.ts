import { FlotillaError, shown } from "../../../lib/errors.ts";
import type { Close, Removal, Watcher } from "../../bans/contract.ts";
import type { Sink } from "./reader.ts";

/** Carries out a user's bans on what is read for her. */
export class UserGuard implements Watcher {
  readonly isCounted = false;
  readonly #sink: Sink;
  readonly #userId: string;
  readonly #channel: string | undefined;
  readonly #mayRead: () => Promise<boolean>;

  /** `channel` is undefined for an inbox. `mayRead` asks the application. */
  constructor(sink: Sink, userId: string, channel: string | undefined, mayRead: () => Promise<boolean>) {
    this.#sink = sink;
    this.#userId = userId;
    this.#channel = channel;
    this.#mayRead = mayRead;
  }

  close({ reason }: Close): void {
    this.#refuse(`was closed${reason === "" ? "" : ` (${reason})`}`);
  }

  remove({ channel, rightsOnly = false }: Removal): Promise<void> | void {
    if (channel !== this.#channel) return;
    return rightsOnly ? this.reauthorize() : this.#refuse("was removed from the channel");
  }

  async reauthorize(): Promise<void> {
    const release = this.#sink.hold();
    try {
      if (!await this.#mayRead()) this.#refuse("was reauthorized, and no authorize of this node allows it");
    } catch (cause) {
      const message = `cannot read ${this.#sink.subject}: authorize failed for user ${shown(this.#userId)}`;
      this.#sink.revoke(new FlotillaError("handler-failed", message, { cause }));
    }
    release();
  }

  #refuse(why: string): void {
    const message = `cannot read ${this.#sink.subject}: user ${shown(this.#userId)} ${why}`;
    this.#sink.revoke(new FlotillaError("unauthorized", message));
  }
}
