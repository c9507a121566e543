import type { Bytes } from "../../lib/bytes.ts";
import type { Timer } from "../../lib/clock.ts";
import { ABNORMAL, CLOSE } from "../../lib/net/close_codes.ts";
import type { SocketEvent } from "../../lib/net/standard_socket.ts";
import type { WebSocketConstructor } from "../contract.ts";
import type { Choice } from "./choice.ts";
import { Listeners } from "./listeners.ts";

type Inner = InstanceType<WebSocketConstructor>;

/** Looks like one WebSocket to the SDK, and is the first of the ways of connecting that opens. */
export class EitherSocket extends Listeners {
  /** Is always `arraybuffer` for the inner socket. */
  binaryType = "arraybuffer";
  readonly #url: string;
  readonly #protocols: string[];
  readonly #choice: Choice;
  /** The ways that may still be tried. */
  #ways: WebSocketConstructor[];
  #inner!: Inner;
  /** Runs until the inner socket has opened, and again until its first message. */
  #hang: Timer | undefined;

  constructor(url: string, protocols: string[], choice: Choice) {
    super();
    this.#url = url;
    this.#protocols = protocols;
    this.#choice = choice;
    this.#ways = choice.ways();
    this.#tryNext();
  }

  get readyState(): number {
    return this.#inner.readyState;
  }

  get bufferedAmount(): number {
    return this.#inner.bufferedAmount;
  }

  get protocol(): string {
    return this.#inner.protocol;
  }

  send(data: string | Bytes): void {
    this.#inner.send(data);
  }

  close(code?: number, reason?: string): void {
    this.#settle();
    this.#inner.close(code, reason);
  }

  terminate(): void {
    this.#settle();
    if (this.#inner.terminate === undefined) this.#inner.close();
    else this.#inner.terminate();
  }

  #settle(): void {
    this.#ways = [];
    this.#hang?.cancel();
  }

  #tryNext(): void {
    const Way = this.#ways.shift() as WebSocketConstructor, earlier: Inner | undefined = this.#inner;
    this.#hang?.cancel();
    let inner: Inner;
    try {
      inner = this.#inner = new Way(this.#url, this.#protocols);
    } catch (thrown) {
      // A Content-Security-Policy can make the constructor throw.
      if (this.#ways.length > 0) return this.#tryNext();
      if (earlier === undefined) throw thrown;
      return this.emit({ type: "close", code: ABNORMAL, reason: "" });
    } finally {
      earlier?.close();
    }
    inner.binaryType = "arraybuffer";
    for (const type of ["open", "message", "error", "close"] as const) {
      inner.addEventListener(type, (event) => void (inner === this.#inner && this.#passOn(event, Way)));
    }
    if (this.#ways.length > 0) this.#watch(Way);
  }

  #watch(way: WebSocketConstructor): void {
    this.#hang = this.#choice.clock.timer(this.#choice.hangMs, () => {
      this.#choice.hung(way, this.#ways.length > 0);
      if (this.#ways.length > 0) this.#tryNext();
    });
  }

  #passOn(event: SocketEvent, way: WebSocketConstructor): void {
    const { type } = event;
    if ((type === "error" || type === "close") && this.#ways.length > 0) return this.#tryNext();
    this.#settle();
    // Some proxies complete the upgrade and then pass nothing on. The next attempt then begins with the other way.
    if (type === "open") this.#watch(way);
    if (type === "message") this.#choice.worked(way);
    const isOwnFault = type === "close" && event.code === CLOSE.replaced && this.#choice.blameAbandoned();
    this.emit(isOwnFault ? { type, code: ABNORMAL, reason: "" } : event);
  }
}
