import type { LocalConnection } from "../connection/local_connection.ts";
import type { Outbox } from "../connection/outbox.ts";
import type { Directory } from "../directory/directory.ts";
import type { Clock } from "../../lib/clock.ts";
import { type Audiences, channelAudience, userAudience } from "../channel/audiences.ts";
import type { Histories } from "../channel/history/histories.ts";
import { type BanList, concerns } from "./ban_list.ts";
import { type Ban, CATCH_UP_MS, type Close, type KnownBan, type Removal, type Subject } from "./contract.ts";

interface Parts {
  readonly list: BanList;
  readonly clock: Pick<Clock, "now">;
  readonly directory: Pick<Directory, "localConnection">;
  readonly audiences: Pick<Audiences, "of" | "subscriptionOf">;
  readonly histories: Pick<Histories, "catchUp" | "survived">;
  /** Ends a membership, and tells the client. */
  readonly remove: (outbox: Outbox, channel: string) => void;
}

/** What bans do to the connections of this node. */
export class Effects {
  readonly #parts: Parts;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** Carries out a new ban, and sets its `count`, `pending` and `undecided`. */
  carryOut(known: KnownBan): void {
    const { ban } = known;
    const decisions: (Promise<void> | void)[] = [];
    const waits: Promise<void>[] = [];
    for (const watcher of this.#parts.list.watchersOf(known)) {
      if (watcher.isCounted && !("channel" in ban)) known.count++;
      if ("code" in ban) watcher.close(ban);
      else if ("reauthorize" in ban) decisions.push(watcher.reauthorize());
      else if (watcher.remove !== undefined) decisions.push(watcher.remove(ban));
    }
    for (const connection of this.#addressed(ban)) {
      const { outbox } = connection;
      if (!concerns(known, connection, outbox.signedInAt)) continue;
      const apply = (): void => {
        if (this.#apply(known, outbox, decisions)) known.count++;
      };
      const earlier = this.#deliverEarlier(known, outbox);
      if (earlier === undefined) apply();
      else waits.push(earlier.then(apply));
    }
    if (waits.length > 0) known.pending = Promise.all(waits).then(() => known.pending = undefined);
    if (known.pending === undefined && decisions.length === 0) return this.#renewStarts(ban);
    known.undecided = Promise.all(waits).then(() => Promise.all(decisions)).then(() => {
      known.undecided = undefined;
      this.#renewStarts(ban);
    });
  }

  /** A ban voids all starts of its user, so the connections that it has left open need new ones. */
  #renewStarts(ban: Ban): void {
    if (ban.time === undefined || "channel" in ban) return;
    for (const { outbox } of this.#addressed(ban)) {
      if (outbox.open) this.#parts.histories.survived(outbox, ban.time);
    }
  }

  /** Closes a connection like a ban that has just been issued. */
  close(outbox: Outbox, { code, reason }: Close): void {
    outbox.sink.banned?.();
    const earlier = this.#parts.histories.catchUp(outbox, CATCH_UP_MS);
    if (earlier === undefined) outbox.close(code, reason);
    else void earlier.then(() => outbox.close(code, reason));
  }

  /** Applies the bans that came while a connection was signing in or moving here, except those that it has `survived`. */
  catchUp(connection: LocalConnection, survived: readonly string[] = []): void {
    const { outbox } = connection, skipped = new Set(survived);
    for (const known of this.#parts.list.concerning(subjectOf(connection), outbox.signedInAt)) {
      const { id, ban, issuedAt } = known;
      // The old node has asked again, but this one may have got its identity earlier.
      const hasStaleIdentity = "reauthorize" in ban && (outbox.sink.signedInAt ?? Infinity) < issuedAt;
      if (!skipped.has(id) || hasStaleIdentity) this.#apply(known, outbox, []);
      else if ("channel" in ban) outbox.sink.doubtRights?.(ban.channel, issuedAt);
    }
  }

  /**
   * Returns the ids of the bans that this node has held against a connection. Its next node must not do that again:
   * ages are inexact, and a client may have signed in right after a close.
   */
  survivedBy(connection: LocalConnection): string[] {
    return this.#parts.list.concerning(subjectOf(connection), -Infinity).map(({ id }) => id);
  }

  /** Whether it is not known yet what a ban leaves of a connection. */
  isUndecided(connection: LocalConnection): boolean {
    const { outbox } = connection;
    const bans = this.#parts.list.concerning(subjectOf(connection), outbox.signedInAt);
    return outbox.isHeld || bans.some(({ pending }) => pending !== undefined);
  }

  #addressed(ban: Ban): (Subject & { outbox: Outbox })[] {
    const { audiences, directory } = this.#parts;
    if ("userId" in ban) return [...audiences.of(userAudience(ban.userId))];
    const connection = "connectionId" in ban ? directory.localConnection(ban.connectionId) : undefined;
    return connection === undefined ? [] : [subjectOf(connection)];
  }

  /** A publication with history is confirmed before this node has read it. It must still arrive before the ban. */
  #deliverEarlier({ ban, issuedAt }: KnownBan, outbox: Outbox): Promise<unknown> | undefined {
    const { clock, histories } = this.#parts;
    const limitMs = issuedAt + CATCH_UP_MS - clock.now();
    if ("code" in ban) outbox.sink.banned?.();
    if (!("channel" in ban)) return histories.catchUp(outbox, limitMs);
    return ban.rightsOnly ? undefined : histories.catchUp(outbox, limitMs, channelAudience(ban.channel));
  }

  /** Returns whether the connection counts. */
  #apply({ ban, issuedAt }: KnownBan, outbox: Outbox, decisions: (Promise<void> | void)[]): boolean {
    if ("channel" in ban) return this.#remove(ban, issuedAt, outbox);
    if ("code" in ban) outbox.close(ban.code, ban.reason);
    else decisions.push(outbox.sink.reauthorize?.());
    return true;
  }

  #remove({ channel, rightsOnly = false }: Removal, issuedAt: number, outbox: Outbox): boolean {
    const { audiences, remove } = this.#parts;
    const isOlder = !rightsOnly &&
      (audiences.subscriptionOf(channelAudience(channel), outbox)?.admittedAt ?? Infinity) < issuedAt;
    if (isOlder) remove(outbox, channel);
    // A newer membership may rest on an older right.
    else outbox.sink.doubtRights?.(channel, issuedAt);
    return isOlder;
  }
}

export function subjectOf({ connectionId, details, outbox }: LocalConnection): Subject & { outbox: Outbox } {
  return { connectionId, userId: details.userId, outbox };
}
