/** The tickets with which SDK clients move between nodes: a secret, a space, and the nodeId of the issuer. */
import { hex } from "../lib/bytes.ts";
import type { Random } from "../lib/random.ts";

const SECRET_BYTES = 16;
/** How long a ticket can be redeemed, in ms. */
export const TICKET_MS = 15_000;
/** How long the nodes may take to hand a connection over after its ticket was redeemed, in ms. */
export const HANDOVER_MS_MAX = 15_000;

/** Who shows a ticket, according to `authenticate`. */
export interface Bearer {
  readonly userId: string | null;
  /** The connectionId that `authenticate` or the URL has named. Null if the node would choose a random one. */
  readonly givenId: string | null;
}

/** The request with which a node redeems a ticket at its issuer. */
export interface Redemption extends Bearer {
  readonly ticket: string;
  /** The node that wants to take the connection over. */
  readonly nodeId: string;
}

export function newTicket(random: Random, nodeId: string): string {
  return `${hex(random.bytes(SECRET_BYTES))} ${nodeId}`;
}

export function issuerOf(ticket: string): string {
  return ticket.slice(2 * SECRET_BYTES + 1);
}

/** Without a userId, only the connectionId says who a client is. */
export function isSameUser(one: Bearer, other: Bearer): boolean {
  return one.userId === other.userId && (one.userId !== null || one.givenId === other.givenId);
}
