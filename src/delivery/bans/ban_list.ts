import { NameMap } from "../../lib/collections/name_map.ts";
import type { Unsubscribe } from "../../lib/events.ts";
import { CLOSE } from "../../lib/net/close_codes.ts";
import {
  type Addressee,
  BANS_MAX,
  type Close,
  type KnownBan,
  type Subject,
  type Watcher,
} from "./contract.ts";

/** The SDK reconnects after this code, so `authenticate` decides again. */
const RETRY: Close = { code: CLOSE.internal, reason: "the handshake took too long; connect again" };

interface Watch {
  readonly subject: Subject;
  readonly signedInAt: number;
  readonly watcher: Watcher;
}

/** Remembers the latest bans, so that each takes effect once, and also on handshakes and moves that were under way. */
export class BanList {
  /** By id, oldest first. Closes and the other bans are apart, so that a flood of one kind cannot displace the other. */
  readonly #closes = new Map<string, KnownBan>();
  readonly #removals = new Map<string, KnownBan>();
  readonly #bans = new Index<KnownBan>();
  readonly #watches = new Index<Watch>();
  /** When the latest of the forgotten closes was issued. */
  #forgottenAt = -Infinity;

  get(id: string): KnownBan | undefined {
    return this.#closes.get(id) ?? this.#removals.get(id);
  }

  all(): KnownBan[] {
    return [...this.#closes.values(), ...this.#removals.values()];
  }

  add(known: KnownBan): void {
    const { id, ban } = known;
    ("code" in ban ? this.#closes : this.#removals).set(id, known);
    this.#bans.add(keyOf(ban), known);
    if (this.#closes.size + this.#removals.size > BANS_MAX) this.#forgetOne();
  }

  watchersOf(known: KnownBan): Watcher[] {
    return this.#watches.of([keyOf(known.ban)])
      .filter(({ subject, signedInAt }) => concerns(known, subject, signedInAt))
      .map(({ watcher }) => watcher);
  }

  /** Returns the bans for `subject` that were issued after `signedInAt`, oldest first. */
  concerning(subject: Subject, signedInAt: number): KnownBan[] {
    return this.#bans.of(keysOf(subject)).filter((known) => concerns(known, subject, signedInAt));
  }

  /** Returns how to close a handshake that began at `startedAt`, or undefined if it may proceed. */
  closeOf(subject: Subject, startedAt: number): Close | undefined {
    for (const { ban } of this.concerning(subject, startedAt).reverse()) if ("code" in ban) return ban;
    // A forgotten close may have been for this user.
    return subject.userId !== null && this.#forgottenAt > startedAt ? RETRY : undefined;
  }

  /** Whether `reauthorize()` was called for the subject's user after `signedInAt`. */
  isDoubted(subject: Subject, signedInAt: number): boolean {
    return this.concerning(subject, signedInAt).some(({ ban }) => "reauthorize" in ban);
  }

  /** Has `watcher` carry out the further bans for `subject`. */
  watch(subject: Subject, signedInAt: number, watcher: Watcher): Unsubscribe {
    const watch = { subject, signedInAt, watcher };
    for (const key of keysOf(subject)) this.#watches.add(key, watch);
    return () => keysOf(subject).forEach((key) => this.#watches.delete(key, watch));
  }

  #forgetOne(): void {
    const bans = this.#closes.size > this.#removals.size ? this.#closes : this.#removals;
    const oldest = bans.values().next().value as KnownBan;
    bans.delete(oldest.id);
    this.#bans.delete(keyOf(oldest.ban), oldest);
    if (bans === this.#closes) this.#forgottenAt = Math.max(this.#forgottenAt, oldest.issuedAt);
  }
}

/** Whether a ban that is addressed to `subject` or its user applies to a sign-in at `signedInAt`. */
export function concerns({ ban, issuedAt }: KnownBan, subject: Subject, signedInAt: number): boolean {
  return signedInAt < issuedAt &&
    !("userId" in ban && ban.except?.includes(subject.connectionId) === true);
}

function keyOf(addressee: Addressee): string {
  if ("document" in addressee) return `d${addressee.document}`;
  return "userId" in addressee ? `u${addressee.userId}` : `c${addressee.connectionId}`;
}

function keysOf({ connectionId, userId, document }: Subject): string[] {
  const keys = [keyOf({ connectionId })];
  if (userId !== null) keys.push(keyOf({ userId }));
  if (document !== undefined) keys.push(keyOf({ document }));
  return keys;
}

/** Several values for each key. */
class Index<Value> {
  readonly #sets = new NameMap<Set<Value>>();

  of(keys: readonly string[]): Value[] {
    return keys.flatMap((key) => [...this.#sets.get(key) ?? []]);
  }

  add(key: string, value: Value): void {
    this.#sets.set(key, (this.#sets.get(key) ?? new Set<Value>()).add(value));
  }

  delete(key: string, value: Value): void {
    const values = this.#sets.get(key);
    if (values?.delete(value) === true && values.size === 0) this.#sets.delete(key);
  }
}
