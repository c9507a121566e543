import type { ConnectionSink } from "../../src/delivery/connection/sink.ts";
import { type Bytes, utf8 } from "../../src/lib/bytes.ts";
import type { Clock } from "../../src/lib/clock.ts";

/** A fake client socket. The client receives a message when its last byte has left the socket's buffer. */
export class FakeSink implements ConnectionSink {
  onDrain: (() => void) | undefined = undefined;
  readonly received: (string | Bytes)[] = [];
  closedWith: { code: number; reason: string } | undefined;
  /** Called for each message that the client receives. */
  onReceived: ((data: string | Bytes) => void) | undefined;
  bufferedBytes = 0;
  readonly #clock: Clock;
  /** How many bytes leave the buffer per millisecond. Infinity: all at once; 0: none. */
  #bytesPerMs: number;
  readonly #buffer: { data: string | Bytes; left: number }[] = [];
  #draining = false;

  constructor(clock: Clock, bytesPerMs: number = Infinity) {
    this.#clock = clock;
    this.#bytesPerMs = bytesPerMs;
  }

  set bytesPerMs(value: number) {
    this.#bytesPerMs = value;
    this.#drain();
  }

  send(data: string | Bytes): boolean {
    if (this.closedWith !== undefined) return false;
    const bytes = typeof data === "string" ? utf8(data).byteLength : data.byteLength;
    this.#buffer.push({ data, left: bytes });
    this.bufferedBytes += bytes;
    // Empty messages need no bandwidth, so they are delivered at once unless other data is ahead of them.
    if (this.#bytesPerMs === Infinity || this.bufferedBytes === 0) this.#take(Infinity);
    else this.#drain();
    return true;
  }

  close(code: number, reason: string): void {
    this.closedWith ??= { code, reason };
  }

  /** Passes all buffered messages to the client now. */
  flush(): void {
    this.#take(Infinity);
    this.onDrain?.();
  }

  /** Breaks the connection. Buffered messages are lost. */
  cut(): void {
    this.closedWith ??= { code: 1006, reason: "" };
    this.#buffer.length = 0;
  }

  #drain(): void {
    if (this.#draining || this.#bytesPerMs === 0 || this.#buffer.length === 0) return;
    this.#draining = true;
    this.#clock.timer(1, () => {
      this.#draining = false;
      if (this.#buffer.length === 0) return;
      this.#take(this.#bytesPerMs);
      this.#drain();
      this.onDrain?.();
    });
  }

  #take(bytes: number): void {
    let room = bytes;
    for (
      let first = this.#buffer[0];
      first !== undefined && (room > 0 || first.left === 0);
      first = this.#buffer[0]
    ) {
      const taken = Math.min(room, first.left);
      first.left -= taken;
      room -= taken;
      this.bufferedBytes -= taken;
      if (first.left > 0) return;
      this.#buffer.shift();
      this.received.push(first.data);
      this.onReceived?.(first.data);
    }
  }
}
