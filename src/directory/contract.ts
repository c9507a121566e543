/** The types and constants of the directory that other folders use. */
import type { LocalConnection } from "../connection/local_connection.ts";
import type { ConnectionDetails } from "../connection/sink.ts";
import type { Clock } from "../lib/clock.ts";
import type { Logger } from "../lib/logger.ts";
import type { Random } from "../lib/random.ts";
import type { Links } from "../link/contract.ts";
import type { ReplicationStats } from "../replica/stats.ts";
import type { DirectoryOptions } from "./options.ts";

/** The number that marks the directory's messages on the links. It is not a TCP port. */
export const DIRECTORY_PORT = 1;

/** Which node has a connection, as far as this node knows. */
export interface Route {
  readonly nodeId: string;
  /**
   * A number below 2^47 that identifies the connection in frames to its owner. The owner never uses the
   * number for another connection in the same run.
   */
  readonly handle: number;
  /**
   * The hybrid logical time of the registration (see `src/replica/stamp.ts`). When two nodes claim the same connectionId,
   * the later claim wins.
   */
  readonly stamp: number;
  /** Whether this node has the connection. */
  readonly local: boolean;
}

/** A connection's owner, and the connection's details. */
export interface Description {
  readonly nodeId: string;
  readonly details: ConnectionDetails;
}

/** Which connections to list. */
export interface ListOptions {
  /** How many connections a page has at most; 1 to 10,000. */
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

/** A connection, its details, and the node that has it. */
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
  /**
   * Called when this node has lost a connection, because another node has made a later claim on its
   * connectionId. The directory has already removed the connection. The listener must close its socket with
   * 4409.
   */
  readonly onLost?: (connection: LocalConnection) => void;
}

/** Counters since the start. */
export interface DirectoryStats extends ReplicationStats {
  questionsAsked: number;
  /**
   * How many times this node has reported a connection as not found without asking the peers, because
   * `QUESTIONS_MAX` questions were already in flight.
   */
  questionsRefused: number;
  /** How many connections this node has lost to later claims of other nodes. */
  lost: number;
}
