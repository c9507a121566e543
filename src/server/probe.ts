import { encodeProbe, isPing } from "../client_protocol.ts";
import type { Bytes } from "../lib/bytes.ts";
import type { Timer } from "../lib/clock.ts";
import { CLOSE, EXPIRED } from "../lib/close_codes.ts";
import type { Socket, SocketEvents } from "../lib/socket.ts";
import type { OpenSocket } from "./contract.ts";
import type { Serving } from "./serving.ts";

/** How long a client may take to answer the probe. After that, its socket is terminated. */
const PROBE_TIMEOUT_MS = 5_000;

/**
 * Admits an SDK client only after the client has answered a `probe` frame, and then forwards all socket events
 * to the handlers that `open` returns.
 *
 * A handshake can stall in a proxy, and arrive after the client has abandoned it and connected again. Without
 * the probe, the dead socket would replace the live one, and the client would end with 4409.
 */
export class Probe implements SocketEvents {
  readonly #socket: Socket;
  readonly #expiresAt: number;
  readonly #serving: Pick<Serving, "clock" | "countRejection">;
  /** Cleared when the client has answered, because `open` keeps the upgrade request in memory. */
  #waiting: { readonly open: OpenSocket; readonly timer: Timer } | undefined;
  #events: SocketEvents | undefined;

  /** `expiresAt` is when the client's credentials expire, in ms since the Unix epoch. */
  constructor(
    socket: Socket,
    open: OpenSocket,
    expiresAt: number,
    serving: Pick<Serving, "clock" | "countRejection">,
  ) {
    this.#socket = socket;
    this.#expiresAt = expiresAt;
    this.#serving = serving;
    const timer = serving.clock.timer(PROBE_TIMEOUT_MS, () => {
      serving.countRejection("vanished");
      socket.terminate();
    });
    this.#waiting = { open, timer };
    socket.send(encodeProbe());
  }

  message(data: string | Bytes): void {
    if (this.#waiting === undefined) return this.#events?.message(data);
    const { open, timer } = this.#waiting;
    this.#waiting = undefined;
    timer.cancel();
    if (typeof data === "string" || !isPing(data)) {
      this.#serving.countRejection("bad-request");
      this.#socket.close(CLOSE.protocolError, "the answer to a probe must be a ping");
    } else if (this.#serving.clock.wallTime() >= this.#expiresAt) {
      this.#serving.countRejection("unauthorized");
      this.#socket.close(CLOSE.unauthorized, EXPIRED);
    } else this.#events = open(this.#socket);
  }

  drain(): void {
    this.#events?.drain?.();
  }

  close(code: number, reason: string): void {
    this.#waiting?.timer.cancel();
    this.#events?.close(code, reason);
  }
}
