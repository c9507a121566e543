import type { BanList } from "../../delivery/bans/ban_list.ts";
import type { Close, Subject } from "../../delivery/bans/contract.ts";
import type { ConnectionSink } from "../../delivery/connection/sink.ts";
import { CLOSE } from "../../lib/net/close_codes.ts";
import type { Connection } from "../../node/connection.ts";

const MOVING: Close = {
  code: CLOSE.tryAgainLater,
  reason: "the client's rights have changed during its move",
};

export interface Questioned extends ConnectionSink {
  readonly connection: Connection;
  readonly subject: Subject;
  /** When the client's rights were last known to be current. */
  readonly signedInAt: number;
  /** Checks all rights of the client again. Resolves with a close if the connection must end. Never rejects. */
  askAgain(): Promise<Close | undefined>;
}

/** What bans have done to one client. Its messages that still wait depend on that, also after its socket has closed. */
export class Standing {
  /** Set while the client's rights are checked again. Its requests must wait for that. Never rejects. */
  decision: Promise<void> | undefined;
  /** Must be set once the client is closing or has moved away. Bans no longer find it then. */
  hasGone = false;
  readonly #bans: BanList;
  readonly #client: Questioned;
  #isBanned = false;
  #isUnproven = false;
  /** Whether `reauthorize()` was called since the latest check began. */
  #isDue = false;

  constructor(bans: BanList, client: Questioned) {
    this.#bans = bans;
    this.#client = client;
  }

  /** Whether the application has closed the client. Nothing that it has sent may be handled. */
  get isBanned(): boolean {
    if (this.#isBanned || !this.hasGone) return this.#isBanned;
    const { subject, signedInAt } = this.#client;
    return this.#bans.concerning(subject, signedInAt).some(({ ban }) => "code" in ban);
  }

  /** Whether the client is banned, or has ended without passing a `reauthorize()`. Nothing that needs a right may go on. */
  get hasLostRights(): boolean {
    if (this.#isUnproven || this.isBanned) return true;
    const { subject, signedInAt } = this.#client;
    return this.hasGone && this.#bans.isDoubted(subject, signedInAt);
  }

  ban(): void {
    this.#isBanned = true;
  }

  /** See `ConnectionSink.reauthorize`. */
  reauthorize(): Promise<void> {
    this.#isDue = true;
    this.decision ??= this.#decide();
    return this.decision;
  }

  async #decide(): Promise<void> {
    const client = this.#client;
    const { outbox } = client.connection;
    const release = outbox?.hold();
    let close = outbox === undefined ? MOVING : undefined;
    // A client that is being registered gets its channels and its renewals later in this turn.
    await undefined;
    while (this.#isDue && close === undefined) {
      this.#isDue = false;
      close = await client.askAgain();
      // The checks of a client that is banned or has gone are skipped, so what is held must not leave.
      if (this.#isBanned && outbox?.open === true) {
        await new Promise<void>((closed) => outbox.whenClosed(closed));
      }
      if (this.hasGone) close ??= MOVING;
    }
    if (close !== undefined) {
      this.#isUnproven = true;
      (outbox ?? client).close(close.code, close.reason);
    }
    this.decision = undefined;
    release?.();
  }
}
