import type { Outbox } from "./outbox.ts";
import type { ConnectionDetails } from "./sink.ts";

/** The state of a connection that is registered on this node. */
export interface LocalConnection {
  readonly connectionId: string;
  /** A number below 2^47 that identifies the connection in frames. Never reused while this node runs. */
  readonly handle: number;
  readonly details: ConnectionDetails;
  readonly outbox: Outbox;
  /**
   * Whether the socket came from the connection provider. If so, the health check asks the provider whether
   * the socket has been replaced.
   */
  readonly provided: boolean;
}
