/** WebSockets in memory, between the providers of pages and the routes of nodes. */
import { flotillaRoutes } from "../../../mod.ts";
import { ConnectionLimiter } from "../../../src/server/sockets/connection_limiter.ts";
import { exchange } from "../../../src/server/sockets/exchange.ts";
import { clientSettings } from "../../../src/server/sockets/listen.ts";
import { OpenSockets } from "../../../src/server/sockets/open_sockets.ts";
import { openStandard } from "../../../src/server/sockets/standard_sockets.ts";

const LATENCY_MS = 1;
const STATES = { CONNECTING: 0, OPEN: 1, CLOSING: 2, CLOSED: 3 };
const HANDSHAKE = {
  upgrade: "websocket",
  "sec-websocket-version": "13",
  "sec-websocket-key": "dGhlIHNhbXBsZSBub25jZQ==",
};

/** One end of a connection, with the interface of a standard WebSocket. */
class End {
  readyState = STATES.CONNECTING;
  bufferedAmount = 0;
  #clock;
  #peer;
  #listeners = { open: new Set(), message: new Set(), close: new Set(), error: new Set() };

  constructor(clock) {
    this.#clock = clock;
    Object.assign(this, STATES);
  }

  /** Opens this end. Returns the other one, which is open, too. */
  open() {
    const peer = this.#peer = new End(this.#clock);
    peer.#peer = this;
    peer.readyState = STATES.OPEN;
    if (this.readyState !== STATES.CONNECTING) this.#later(() => peer.end(1006, ""));
    this.#later(() => {
      if (this.readyState !== STATES.CONNECTING) return;
      this.readyState = STATES.OPEN;
      this.#emit({ type: "open" });
    });
    return peer;
  }

  addEventListener(type, listener) {
    this.#listeners[type].add(listener);
  }

  removeEventListener(type, listener) {
    this.#listeners[type].delete(listener);
  }

  send(message) {
    if (this.readyState !== STATES.OPEN) return;
    const data = typeof message === "string" ? message : new Uint8Array(message).buffer;
    const peer = this.#peer;
    this.#later(() => peer.readyState === STATES.OPEN && peer.#emit({ type: "message", data }));
  }

  close(code = 1005, reason = "") {
    if (this.readyState >= STATES.CLOSING) return;
    this.readyState = STATES.CLOSING;
    this.#later(() => {
      this.#peer?.end(code, reason);
      this.end(code, reason);
    });
  }

  /** Ends this end at once. */
  end(code, reason) {
    if (this.readyState === STATES.CLOSED) return;
    this.readyState = STATES.CLOSED;
    this.#emit({ type: "close", code, reason });
  }

  #later(act) {
    this.#clock.timer(LATENCY_MS, act);
  }

  #emit(event) {
    this[`on${event.type}`]?.(event);
    for (const listener of [...this.#listeners[event.type]]) listener(event);
  }
}

/** Returns `serve`, which works like Flotilla's, and the class `WebSocket`, which reaches what that serves. */
export function memorySockets(clock) {
  /** By host. */
  const acceptors = new Map();

  function serve(cluster, { port: _, ...options }) {
    const { fetch } = flotillaRoutes(cluster, options);
    const settings = { ...clientSettings({}, cluster.node), fetch, usesTls: false, loopbackOnly: true };
    const limiter = new ConnectionLimiter(settings, Infinity);
    const sockets = new OpenSockets(settings, limiter);
    const host = `127.0.0.1:${10_000 + acceptors.size}`;
    acceptors.set(host, async ({ pathname, search }, end) => {
      const request = new Request(`http://${host}${pathname}${search}`, { headers: { ...HANDSHAKE, host } });
      const answer = await exchange(settings, limiter, request, { address: "127.0.0.1" }, pathname, {
        sockets,
      });
      if (answer.kind === "upgrade") openStandard(end.open(), answer.upgrade, sockets, settings);
      else end.end(1006, "");
    });
    return { url: `http://${host}`, close: () => sockets.closeAll() };
  }

  class WebSocket extends End {
    constructor(address) {
      super(clock);
      const url = new URL(address);
      clock.timer(LATENCY_MS, () => acceptors.get(url.host)(url, this));
    }
  }

  return { serve, WebSocket };
}
