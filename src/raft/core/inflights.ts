/** The appends in flight to one follower, with a limit on their number and bytes (thesis, 10.2.1). */
import { Deque } from "../../lib/collections/deque.ts";

export class Inflights {
  readonly #messagesMax: number;
  readonly #bytesMax: number;
  readonly #sent = new Deque<{ readonly index: number; readonly bytes: number }>();
  #bytes = 0;

  constructor(messagesMax: number, bytesMax: number) {
    this.#messagesMax = messagesMax;
    this.#bytesMax = bytesMax;
  }

  get count(): number {
    return this.#sent.size;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /**
   * Whether the messages in flight have reached the count limit or the byte limit. Until they do, a message
   * of any size may be sent.
   */
  get full(): boolean {
    return this.#sent.size >= this.#messagesMax || this.#bytes >= this.#bytesMax;
  }

  /** Adds a message whose last entry is at `index`. Indexes must ascend. */
  add(index: number, bytes: number): void {
    this.#sent.pushBack({ index, bytes });
    this.#bytes += bytes;
  }

  /** Removes every message whose last entry is at or below `index`. */
  freeTo(index: number): void {
    for (
      let first = this.#sent.front();
      first !== undefined && first.index <= index;
      first = this.#sent.front()
    ) {
      this.#sent.popFront();
      this.#bytes -= first.bytes;
    }
  }

  clear(): void {
    if (this.#sent.size > 0) this.#sent.clear();
    this.#bytes = 0;
  }
}
