import type { SocketEvent } from "../../lib/net/standard_socket.ts";

export const CONNECTING = 0, OPEN = 1, CLOSING = 2, CLOSED = 3;

type Listener = (event: SocketEvent) => void;

/** The events of a WebSocket. React Native has no `EventTarget`, and Node 22 no `CloseEvent`. */
export class Listeners {
  #listeners: readonly (readonly [string, Listener])[] = [];

  addEventListener(type: string, listener: Listener): void {
    this.#listeners = [...this.#listeners, [type, listener]];
  }

  removeEventListener(type: string, listener: Listener): void {
    this.#listeners = this.#listeners.filter((each) => each[0] !== type || each[1] !== listener);
  }

  protected emit(event: SocketEvent): void {
    for (const [type, listener] of this.#listeners) if (type === event.type) listener(event);
  }
}
