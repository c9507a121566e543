/**
 * One end of a WebSocket, on the server or on the client. Each runtime has an adapter that implements this
 * interface. The adapters hide how the runtimes differ: close codes, repeated close events, `send()` calls
 * that throw or silently drop a message, shared buffers, and what counts as buffered.
 */
export interface Socket {
  /**
   * How many bytes were given to `send()` but have not been passed to the kernel yet. A server's socket may report
   * Infinity once the connection is ending and the number is unknown.
   */
  readonly bufferedBytes: number;
  /**
   * Whether the server holds back the client's messages for now, because the client has sent too much or the node
   * is busy. Can still be true after the client has closed the socket.
   */
  readonly isPaused?: boolean;
  /**
   * Called when a reply is added to a full queue. `sent` resolves when the reply is delivered or lost. A server
   * stops reading from a client that has too many waiting replies.
   */
  replyWaits?(sent: Promise<void>): void;
  /**
   * Queues one message. The caller must not change the bytes while they are buffered. Returns false, and
   * sends nothing, when the socket is no longer open. Never throws, and never drops a message from an open
   * socket.
   */
  send(data: string | Uint8Array<ArrayBuffer>): boolean;
  /**
   * Like `send()`, for a short message of `bytes` bytes that may wait a moment for others. Returns false, and sends
   * nothing, unless the kernel has taken all earlier writes. Calls no handler. `drain` follows if the kernel does not take this one.
   */
  offer?(data: string | Uint8Array<ArrayBuffer>, bytes: number): boolean;
  /**
   * Starts the closing handshake. Messages that were given to `send()` before are still sent. A `code` that
   * the runtime cannot send is replaced by 4000; clients can send only 1000 and 3000–4999. `reason` is cut to
   * 123 bytes of UTF-8. The socket is terminated if the other side does not answer within 5 s.
   */
  close(code: number, reason: string): void;
  /**
   * For a server whose runtime discards what arrives after `close()`. Pings the client, and calls `listener` when all
   * that it has sent before its answer has arrived. Returns false, and does nothing, on other sockets.
   */
  readRest?(listener: () => void): boolean;
  /** Drops the TCP connection immediately, without a closing handshake. */
  terminate(): void;
}

/** Handlers for the events of a socket. A handler that throws or rejects closes its socket with 1011. */
export interface SocketEvents {
  /** Receives the messages in order. The handler may keep and change the bytes. */
  message(data: string | Uint8Array<ArrayBuffer>): void;
  /** Called when `bufferedBytes` has decreased. May be a few milliseconds late. */
  drain?(): void;
  /** Called exactly once, as the last event. `code` is 1006 when no close frame was received. */
  close(code: number, reason: string): void;
}

/** Handlers that do nothing, for sockets that are closed as soon as they open. */
export const NO_EVENTS: SocketEvents = { message() {}, drain() {}, close() {} };
