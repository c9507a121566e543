import type { Bytes } from "../../lib/bytes.ts";
import { Deque } from "../../lib/collections/deque.ts";
import { CONTROL, type Session } from "../link/contract.ts";

/** A session's control lane, as the senders of all tables share it. */
export class SharedLane {
  /** The senders that wait for room on the lane, longest wait first. */
  readonly waiting: Set<object> = new Set();
  /** The total size of the changes sent so far, in bytes. */
  changeBytes = 0;
  readonly #session: Session;
  /** The tables' frames in flight, oldest first. `end` is the value of `Session.totalBytes()` after the frame. */
  readonly #frames = new Deque<{ readonly end: number; readonly bytes: number }>();
  #pendingBytes = 0;

  constructor(session: Session) {
    this.#session = session;
  }

  /**
   * How many bytes of the tables' frames the peer has not acknowledged yet. Other frames on the lane do not count.
   * They never pause, so steady answers to publications, for example, could keep the tables paused for ever.
   */
  get pendingBytes(): number {
    const acknowledged = this.#session.totalBytes(CONTROL) - this.#session.pendingBytes(CONTROL);
    while ((this.#frames.front()?.end ?? Infinity) <= acknowledged) {
      this.#pendingBytes -= this.#frames.popFront()?.bytes ?? 0;
    }
    return this.#pendingBytes;
  }

  /** Sends a frame. Returns false if the session has ended. */
  send(port: number, frame: Bytes): boolean {
    const start = this.#session.totalBytes(CONTROL);
    if (this.#session.send(CONTROL, port, frame) === "ended") return false;
    const end = this.#session.totalBytes(CONTROL);
    this.#frames.pushBack({ end, bytes: end - start });
    this.#pendingBytes += end - start;
    return true;
  }
}
