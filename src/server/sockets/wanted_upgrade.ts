import type { Visit } from "./connection_limiter.ts";
import type { OpenSocket, UpgradeOptions } from "./contract.ts";

/** A WebSocket upgrade that a request handler has asked for. */
export interface WantedUpgrade extends UpgradeOptions {
  readonly open: OpenSocket;
  /**
   * The client's entry in the `ConnectionLimiter`. Undefined if the request comes from another node, because
   * the limiter counts only clients.
   */
  readonly visit: Visit | undefined;
}
