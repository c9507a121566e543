/** What the processes of this benchmark agree on. */

export const ROOM_SIZE = 10;
export const MESSAGE_BYTES = 200;
/** These limits hold for all processes of clients together. */
export const CONNECTING_ROOMS_MAX = 100;
export const PUBLISHING_ROOMS_MAX = 200;
export const PUBLICATIONS_PER_SECOND = 100;
/** A process may have 20,000 file descriptors, and needs some of them for other things. */
export const SOCKETS_MAX = 19_000;
/** How long the clients may take for one step. */
export const STEP_MS_MAX = 300_000;

export interface NodeOrder {
  readonly nodeId: string;
  readonly host: string;
  readonly port: number;
  /** How many nodes the cluster has. */
  readonly nodes: number;
  readonly engine: string;
  readonly secret: string;
  readonly apiToken: string;
}

export interface CrowdOrder {
  readonly urls: readonly string[];
  /** How many processes of clients there are. */
  readonly processes: number;
}

/** What has happened in one room, or in all. */
export interface Tally {
  readonly acknowledged: number;
  /** The errors of publications, which may or may not have arrived. */
  readonly failures: readonly string[];
  /** Messages that clients of the killed node got from the history when they returned. */
  readonly caughtUp: number;
  /** The codes and reasons of the lost connections, except those to the killed node. */
  readonly disconnects: readonly string[];
}
