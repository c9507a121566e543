import type { Bytes } from "../../lib/bytes.ts";
import { Deque } from "../../lib/collections/deque.ts";
import { FRAME_BYTES_MAX, LOG_BYTES_MAX, LOG_FRAMES_MAX } from "./options.ts";
import { EntriesWriter } from "./wire.ts";

export interface LogFrame {
  /** The sequence numbers of the first and the last change in the frame. */
  readonly first: number;
  readonly last: number;
  readonly bytes: Bytes;
}

/**
 * The latest changes of this node's own claims, numbered from 1 and encoded once for all peers. If a peer
 * needs a change that the log no longer has, the peer gets a snapshot.
 */
export class ChangeLog {
  /** Called after each change. */
  onChange: () => void = () => {};
  readonly #frames = new Deque<LogFrame>();
  readonly #writer = new EntriesWriter();
  #bytes = 0;
  /**
   * The sequence number of the first change in the frame that is being written, or 0 if no frame is being
   * written.
   */
  #openFirst = 0;
  #number = 0;

  /** The sequence number of the latest change. */
  get number(): number {
    return this.#number;
  }

  put(id: string, handle: number, stamp: number, value = ""): void {
    this.#begin();
    this.#writer.put(id, handle, stamp, value);
    this.#end();
  }

  remove(id: string): void {
    this.#begin();
    this.#writer.remove(id);
    this.#end();
  }

  /** Finishes the frame that is being written, so that `after()` can return all changes. */
  seal(): void {
    if (this.#openFirst === 0) return;
    const bytes = this.#writer.take();
    this.#frames.pushBack({ first: this.#openFirst, last: this.#number, bytes });
    this.#openFirst = 0;
    this.#bytes += bytes.byteLength;
    while (this.#bytes > LOG_BYTES_MAX || this.#frames.size > LOG_FRAMES_MAX) {
      this.#bytes -= this.#frames.popFront()?.bytes.byteLength ?? 0;
    }
  }

  /** Drops the changes up to `number`. Call this only when all peers have been sent these changes. */
  forget(number: number): void {
    for (let first = this.#frames.front(); first !== undefined && first.last <= number;) {
      this.#frames.popFront();
      this.#bytes -= first.bytes.byteLength;
      first = this.#frames.front();
    }
  }

  /**
   * Returns the sealed frame whose first change has the sequence number `number + 1`, or undefined if the log
   * has no such frame.
   */
  after(number: number): LogFrame | undefined {
    let low = 0;
    let high = this.#frames.size;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.#frames.at(middle) as LogFrame).first <= number) low = middle + 1;
      else high = middle;
    }
    const frame = this.#frames.at(low);
    return frame?.first === number + 1 ? frame : undefined;
  }

  #begin(): void {
    this.#number++;
    if (this.#openFirst !== 0) return;
    this.#openFirst = this.#number;
    this.#writer.beginChanges(this.#number);
  }

  #end(): void {
    if (this.#writer.bytes >= FRAME_BYTES_MAX) this.seal();
    this.onChange();
  }
}
