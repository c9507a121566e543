/** A connection that carries AMQP's bytes to a broker and back: TCP, or a WebSocket to a relay. */
export interface Pipe {
  /**
   * Sends `bytes` after those of earlier calls. Resolves when they have left this process or the connection
   * has ended. Until then, the caller must not change `bytes`.
   */
  send(bytes: Uint8Array): Promise<void>;
  /** Closes the connection at once. Idempotent. */
  close(): void;
}

export interface PipeEvents {
  /** Called for received bytes, in pieces of any length. `bytes` is only valid during the call. */
  data(bytes: Uint8Array): void;
  /** The connection has ended. May be called several times. */
  closed(reason: string): void;
}

/** Makes a single connection attempt. Rejects if it fails or `signal` aborts. */
export type OpenPipe = (events: PipeEvents, signal: AbortSignal) => Promise<Pipe>;
