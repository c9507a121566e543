/** Finds out which path a `WebSocketServer` of the package `ws` takes on an HTTP server. */

/** A path that no application has. */
const OTHER_PATH = "/no-such-path-of-any-application";

type UpgradeListener = (request: unknown, socket: unknown, head: unknown) => void;

/** Whether one of the `upgrade` listeners is that of a `WebSocketServer` which was given exactly `path`. */
export function hasWsServerAt(listeners: readonly unknown[], path: string): boolean {
  return listeners.filter(isOfWs).some((listener) => takes(listener, path) && !takes(listener, OTHER_PATH));
}

/** The application's own listeners call `handleUpgrade()` of a variable, and must not see a probe. */
function isOfWs(listener: unknown): listener is UpgradeListener {
  return typeof listener === "function" && listener.name === "upgrade" &&
    String(listener).includes("this.handleUpgrade(");
}

/**
 * `ws` keeps its options in a closure, so this shows the listener a handshake. It reads the subprotocols once it has
 * accepted the path, and before it calls the application. The probe ends there.
 */
function takes(listener: UpgradeListener, url: string): boolean {
  const accepted = Symbol();
  const headers = {
    upgrade: "websocket",
    "sec-websocket-key": `${"A".repeat(22)}==`,
    "sec-websocket-version": "13",
    get "sec-websocket-protocol"(): never {
      throw accepted;
    },
  };
  try {
    listener({ method: "GET", url, headers }, { on() {}, once() {}, end() {} }, undefined);
    return false;
  } catch (thrown) {
    return thrown === accepted;
  }
}
