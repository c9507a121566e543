/**
 * The id of an event has the client's position in each of its histories: `KEY.ERA.COUNT` in base 36, joined by `~`.
 * The key is a hash of the channel or the user, so an id has no names, and gives another user no position in an inbox.
 * A client without the right `history` also has its signed start there: `KEY.ERA.COUNT.START`.
 */
import { countOf, DIGITS, eraOf, isOffset, offsetOf } from "../../lib/offset.ts";

/** How many histories an `EventSource` may follow. Each adds about 25 bytes, or 65 with a start, to the id of each event. */
export const EVENT_HISTORIES_MAX = 64;
/** Ends the id after a final close, so that the node can refuse the browser's next request. */
export const FINAL_MARK = "!";
const POSITION = /^([0-9a-z]{1,14})\.([0-9a-z]{1,11})\.([0-9a-z]{1,11})(?:\.([\w.-]{1,52}))?$/;

export function keyOf(audience: string): string {
  let high = 0x811c9dc5, low = 0x2545f491;
  for (let at = 0; at < audience.length; at++) {
    high = Math.imul(high ^ audience.charCodeAt(at), 0x01000193);
    low = Math.imul((low << 13 | low >>> 19) ^ audience.charCodeAt(at), 0x5bd1e995);
  }
  return ((high >>> 12) * 2 ** 32 + (low >>> 0)).toString(36);
}

/** Returns the part of an id for one history. */
export function positionOf(key: string, offset: string): string {
  return `${key}.${eraOf(offset).toString(36)}.${countOf(offset).toString(36)}`;
}

/** The positions that one client has been sent. */
export class Cursor {
  /** Whether the client has brought an id that no node has made. */
  readonly isBroken: boolean;
  /** By key. Keeps those of histories that the connection has not entered yet, in case it is lost before. */
  readonly #positions = new Map<string, string>();
  /** By key: the text that follows each position, which is empty or a dot and a start. */
  readonly #entered = new Map<string, string>();

  /** Never throws. */
  constructor(id: string) {
    const bare = id.endsWith(FINAL_MARK) ? id.slice(0, -1) : id;
    const positions = bare === "" ? [] : bare.split("~", EVENT_HISTORIES_MAX + 1);
    this.isBroken = positions.length > EVENT_HISTORIES_MAX ||
      !positions.every((each) => isOffset(offsetIn(each)));
    for (const each of this.isBroken ? [] : positions) {
      this.#positions.set(each.slice(0, each.indexOf(".")), each);
    }
  }

  get id(): string {
    return [...this.#positions.values()].join("~");
  }

  offsetOf(key: string): string | undefined {
    return offsetIn(this.#positions.get(key) ?? "");
  }

  /** Returns the start that the client has brought, or "". */
  startOf(key: string): string {
    return POSITION.exec(this.#positions.get(key) ?? "")?.[4] ?? "";
  }

  /** Adds a signed start to the later positions in an entered history. */
  carry(key: string, start: string): void {
    if (start !== "" && this.#entered.has(key)) this.#entered.set(key, `.${start}`);
  }

  carries(key: string): boolean {
    return (this.#entered.get(key) ?? "") !== "";
  }

  /** Makes room for a history. Returns false if the connection has too many. */
  enter(key: string): boolean {
    return this.#entered.set(key, "").size <= EVENT_HISTORIES_MAX;
  }

  leave(key: string): void {
    this.#entered.delete(key);
    this.#positions.delete(key);
  }

  /** `position` comes from `positionOf()`. */
  move(key: string, position: string): void {
    const suffix = this.#entered.get(key);
    if (suffix === undefined) return;
    this.#positions.set(key, position + suffix);
    if (this.#positions.size <= EVENT_HISTORIES_MAX) return;
    this.#positions.delete([...this.#positions.keys()].find((each) => !this.#entered.has(each)) ?? key);
  }
}

function offsetIn(position: string): string | undefined {
  const [, , era, count] = POSITION.exec(position) ?? [];
  // `offsetOf()` throws for a count with more digits.
  if (era === undefined || count === undefined || parseInt(count, 36) >= 10 ** DIGITS) return undefined;
  return offsetOf(parseInt(era, 36), parseInt(count, 36));
}
