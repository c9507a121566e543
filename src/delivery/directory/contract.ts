/** The connection directory's types and constants, for use by other modules. */
import type { Circles } from "../../peers/circle/circles.ts";
import type { LocalConnection } from "../connection/local_connection.ts";
import type { ConnectionDetails } from "../connection/sink.ts";
import type { Clock } from "../../lib/clock.ts";
import type { Logger } from "../../lib/logger.ts";
import type { Random } from "../../lib/random.ts";
import type { Links } from "../../peers/link/contract.ts";
import type { ReplicationStats } from "../../peers/replica/stats.ts";
import type { DirectoryOptions } from "./options.ts";

/** The owner of a connection, according to this node's directory. */
export interface Route {
  readonly nodeId: string;
  /**
   * A number below 2^47 that identifies the connection in frames to its owner. The owner does not reuse a
   * handle unless it restarts.
   */
  readonly handle: number;
  /**
   * The hybrid logical time of the registration (see `src/peers/replica/stamp.ts`). When two nodes claim the same
   * connectionId, the later claim wins.
   */
  readonly stamp: number;
  /** Whether this node owns the connection. */
  readonly local: boolean;
}

/** A connection's owner, and the connection's details. */
export interface Description {
  readonly nodeId: string;
  readonly details: ConnectionDetails;
}

/** Filters and pagination for listing connections. */
export interface ListOptions {
  /** The maximum number of connections per page; 1 to 10,000. */
  readonly limit: number;
  /** The `next` value of the previous page. Omit it to get the first page. */
  readonly after?: string | undefined;
  /** Lists only the connections of the node with this nodeId. */
  readonly nodeId?: string | undefined;
  /** Lists only connections whose id begins with this text. */
  readonly prefix?: string | undefined;
  /** Lists only connections that have all these tags. */
  readonly tags?: Readonly<Record<string, string>> | undefined;
}

/** A connection, its details, and the node that owns it. */
export interface ConnectionInfo extends ConnectionDetails {
  readonly connectionId: string;
  readonly nodeId: string;
}

export interface ConnectionPage {
  readonly connections: readonly ConnectionInfo[];
  /** Pass this as `after` to get the next page. Null on the last page. */
  readonly next: string | null;
}

export interface DirectoryContext {
  readonly links: Pick<Links, "nodeId" | "register">;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly options?: Partial<DirectoryOptions>;
  /** With circles, this node only knows the routes of its own connections, and of those to which it sends. */
  readonly circles?: Circles | undefined;
  /**
   * Called when another node has registered a newer connection with the id of a local connection. The
   * directory has already removed the local connection. The listener must close that connection's socket with
   * 4409.
   */
  readonly onLost?: (connection: LocalConnection) => void;
}

/** The directory's counters, accumulated since this node started. */
export interface DirectoryStats extends ReplicationStats {
  questionsAsked: number;
  /**
   * The number of lookups that returned "not found" without querying the peers, because `QUESTIONS_MAX`
   * queries were already in flight.
   */
  questionsRefused: number;
  /** The number of local connections superseded by newer claims from other nodes. */
  lost: number;
}
