/** The types and limits of bans: see README.md. */

export const HOUR_MS = 3_600_000;
/** How long a node passes a ban on, in ms: usually, and while a node that may lack it is not connected. */
export const PASSED_MS = 600_000;
export const PASSED_MS_MAX: number = 24 * HOUR_MS;
/** The maximum number of bans that a node remembers. */
export const BANS_MAX = 10_000;
/** The maximum number of connections that a ban for a user spares. */
export const EXCEPTIONS_MAX = 32;

/** How long a call, and the publications behind it, wait for a node's answer, in ms. */
export const ANSWER_WAIT_MS = 500;
/**
 * How long after the call a connection may still be given the earlier messages of its histories, in ms. The caller's
 * later publications must still be waiting then.
 */
export const CATCH_UP_MS: number = ANSWER_WAIT_MS / 2;

export interface Close {
  readonly code: number;
  readonly reason: string;
}

export interface Removal {
  readonly channel: string;
  /** Set if the connection's node has ended the membership already. Only older rights on other sockets remain to revoke. */
  readonly rightsOnly?: boolean;
}

export interface Reauthorization {
  readonly reauthorize: true;
}

export type Effect = Close | Removal | Reauthorization;

/** One connection, the clients of a shared document, or all that a user has, `except` some connectionIds. */
export type Addressee =
  | { readonly connectionId: string }
  | { readonly document: string }
  | { readonly userId: string; readonly except?: readonly string[] };

/** Travels as JSON. That for a user has the `time` which the store keeps for it. */
export type Ban = Addressee & Effect & { readonly time?: number };

/** A ban that this node knows. */
export interface KnownBan {
  readonly id: string;
  readonly ban: Ban;
  /** When the ban was issued, as a moment of this node's clock. Rather too late than too early. */
  readonly issuedAt: number;
  /** The nodes that some node could not reach with the ban. Only grows, so that nodes cannot pass it in circles. */
  missed: readonly string[];
  /** How many connections the ban has closed, removed or asked again on this node. */
  count: number;
  /** Resolves when the ban has taken effect on this node. Undefined from then on. */
  pending?: Promise<void> | undefined;
  /** Resolves when the application has also answered what the ban has asked. Undefined from then on. */
  undecided?: Promise<void> | undefined;
}

/** A connection, a handshake, a request over HTTP, or one document of a socket. */
export interface Subject {
  readonly connectionId: string;
  readonly userId: string | null;
  readonly document?: string;
}

/** Carries out the bans for a subject that is no registered connection. */
export interface Watcher {
  /** Whether the caller of a ban counts it as a connection. */
  readonly isCounted: boolean;
  close(ban: Addressee & Close): void;
  /** See `ConnectionSink.reauthorize`. */
  reauthorize(): Promise<void> | void;
  /** For a subject that reads a channel. */
  remove?(ban: Removal): Promise<void> | void;
}

/** What became of a ban. */
export interface BanResult {
  /** How many connections the nodes that answered have closed, removed or asked again. */
  readonly count: number;
  /** How many nodes were not reached. They get the ban when they are. */
  readonly unknown: number;
}

/** The peers that can have clients. */
export interface Hosts {
  /** Also true while the peer has not said what it is. */
  mayBeHost(nodeId: string): boolean;
  /** Returns the hosts that are silent, that vanished within the last `withinMs`, or that only peers have met. */
  unreached(withinMs: number): string[];
}
