/** Paces the views of one client: it gets each that it has begun, and then the newest. */
import type { Clock } from "../../lib/clock.ts";
import { COMPACT_VIEWS, partOf } from "../events/views.ts";
import type { Format, View } from "./view.ts";

/** After so many bytes of views, a client is asked to confirm one. After twice as many, it skips views until it has. */
export const VIEW_WINDOW_BYTES = 65_536;
/** What a message counts in that window besides its length. */
export const MESSAGE_BYTES = 64;
/** Two parts are under way at a time. A reply waits behind them, so they are short unless the client is fast. */
const PART_LENGTH = { min: VIEW_WINDOW_BYTES / 2, max: 2 * VIEW_WINDOW_BYTES } as const;
/** A client is fast if it confirms a part within so many ms. */
const FAST_MS = 500;

/** The views of an instance, as a viewer sees them. */
export interface Owner<Member> {
  readonly clock: Pick<Clock, "now">;
  readonly epoch: number;
  /** Resolves when the member has the message or has missed it. */
  confirmed(member: Member, message: string): Promise<unknown>;
  /** Called when a viewer may have room again. */
  caughtUp(viewer: Viewer<Member>): void;
}

export class Viewer<Member> {
  readonly member: Member;
  readonly format: Format;
  /** The view that was last computed, the newest whose record is kept, and the last that was sent or begun. */
  computed: View | undefined;
  kept: View | undefined;
  sent: View | undefined;
  hasLeft = false;
  readonly #owner: Owner<Member>;
  #unconfirmedBytes = 0;
  #isConfirming = false;
  #isSendingParts = false;

  /** `url` is the one to which the client has connected. */
  constructor(owner: Owner<Member>, member: Member, url: string) {
    this.#owner = owner;
    this.member = member;
    this.format = new URL(url).search.slice(1).split("&").includes(COMPACT_VIEWS) ? "compact" : "plain";
  }

  /** Whether it lacks the newest view, and has room for it. */
  get isDue(): boolean {
    if (this.kept === this.sent || this.hasLeft || this.#isSendingParts) return false;
    return !this.#isConfirming || this.#unconfirmedBytes < 2 * VIEW_WINDOW_BYTES;
  }

  /**
   * Takes the message for the view `kept`. Returns true if the caller must deliver it. One that needs a confirmation goes
   * alone, because a delivery to several ends only with the slowest.
   */
  take(message: string): boolean {
    this.sent = this.kept;
    if (this.format === "compact" && message.length > VIEW_WINDOW_BYTES) {
      void this.#sendInParts(message);
      return false;
    }
    this.#unconfirmedBytes += message.length + MESSAGE_BYTES;
    if (this.#unconfirmedBytes < VIEW_WINDOW_BYTES || this.#isConfirming) return true;
    void this.#confirm(message);
    return false;
  }

  async #confirm(message: string): Promise<void> {
    const bytes = this.#unconfirmedBytes;
    this.#isConfirming = true;
    await this.#owner.confirmed(this.member, message);
    this.#isConfirming = false;
    this.#unconfirmedBytes -= bytes;
    this.#owner.caughtUp(this);
  }

  async #sendInParts(message: string): Promise<void> {
    const { clock, epoch } = this.#owner;
    const { at } = this.sent as View;
    const { length } = message;
    let partLength: number = PART_LENGTH.min;
    let earlier: Promise<unknown> | undefined;
    this.#isSendingParts = true;
    for (let offset = 0; offset < length && !this.hasLeft;) {
      const text = partAt(message, offset, partLength);
      const part = this.#owner.confirmed(this.member, partOf({ offset, length, at, epoch }, text));
      offset += text.length;
      if (earlier !== undefined) {
        const since = clock.now();
        await earlier;
        partLength = clock.now() < since + FAST_MS
          ? Math.min(2 * partLength, PART_LENGTH.max)
          : PART_LENGTH.min;
      }
      earlier = part;
    }
    await earlier;
    this.#isSendingParts = false;
    this.#owner.caughtUp(this);
  }
}

/** UTF-8 has no form for half of a surrogate pair. */
function partAt(text: string, offset: number, lengthMax: number): string {
  const end = offset + lengthMax;
  return text.slice(offset, (text.codePointAt(end - 1) ?? 0) > 0xffff ? end - 1 : end);
}
