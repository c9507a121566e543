import { ipNumber } from "../../lib/net/ip_address.ts";
import { memoryBytes } from "../../lib/runtime/memory.ts";
import { RateLimit, RateLimits } from "../../lib/load/rate_limit.ts";
import type { Proxies } from "./client_address.ts";
import type { ClientSettings, RemoteAddress } from "./contract.ts";
import { errorResponse } from "./errors.ts";
import { Pace } from "./pace.ts";

/** The maximum number of addresses whose connection rate is tracked. */
const ADDRESSES_MAX = 10_000;
/** The rate limit for warnings about refused clients: one per minute. */
const WARNINGS = { burst: 1, perSecond: 1 / 60 };
/** The `Retry-After` value for refused clients, in seconds. */
export const RETRY_AFTER = "5";

/**
 * Represents one client that counts towards the connection limits. Pass this object to `leave()` when the
 * client disconnects.
 */
export interface Visit {
  /** The client's address or network. Undefined if the per-address limits do not apply. */
  readonly network: string | undefined;
}

/** Tracks the sockets that still take memory after their close event. */
export interface ClosedSockets {
  add(): void;
  /** Whether another client fits beside the closed sockets and `connections` connected clients. */
  hasRoom(connections: number): boolean;
}

/** Counts a listener's clients and enforces the connection limits before any other work is done. */
export class ConnectionLimiter {
  readonly closedSockets: ClosedSockets | undefined;
  readonly pace: Pace;
  readonly #settings: ClientSettings;
  readonly #connectionsMax: number;
  readonly #perAddressMax: number;
  readonly #networks = new Map<string, number>();
  readonly #arrivals: RateLimits;
  #connections = 0;
  #refused = 0;
  readonly #warnings = new RateLimit(WARNINGS);

  constructor(settings: ClientSettings, connectionsMax: number, closedSockets?: ClosedSockets) {
    this.closedSockets = closedSockets;
    this.pace = new Pace(settings.clock, settings.limits);
    this.#settings = settings;
    this.#connectionsMax = connectionsMax;
    const { connectionsPerAddress, addressShare, newConnectionsBurst, newConnectionsPerSecond } =
      settings.limits;
    this.#perAddressMax = Math.min(
      connectionsPerAddress,
      Math.max(Math.floor(connectionsMax * addressShare), 1),
    );
    this.#arrivals = new RateLimits(
      { burst: newConnectionsBurst, perSecond: newConnectionsPerSecond },
      ADDRESSES_MAX,
    );
  }

  /** Counts a new client, or returns an error response if a connection limit has been reached. */
  enter(client: RemoteAddress): Visit | Response {
    const { limits, proxies, clock } = this.#settings;
    if (this.#connections >= this.#connectionsMax) {
      return this.#refusal(503, "connections", this.#connectionsMax, client);
    }
    if (this.closedSockets?.hasRoom(this.#connections) === false) {
      return this.#refusal(503, "connections, counting recently closed ones", this.#connectionsMax, client);
    }
    if (this.pace.areHandlersStalled) {
      return this.#refusal(503, "unhandledBytes", limits.unhandledBytes, client);
    }
    const network = networkOf(client, proxies);
    if (network !== undefined) {
      const open = this.#networks.get(network) ?? 0;
      if (open >= this.#perAddressMax) {
        return this.#refusal(429, "connectionsPerAddress", this.#perAddressMax, client);
      }
      if (limits.newConnectionsPerSecond < Infinity && !this.#arrivals.of(network).allows(clock.now())) {
        return this.#refusal(429, "newConnectionsPerSecond", limits.newConnectionsPerSecond, client);
      }
      this.#networks.set(network, open + 1);
    }
    this.#connections++;
    return { network };
  }

  leave({ network }: Visit): void {
    this.#connections--;
    if (network === undefined) return;
    const left = (this.#networks.get(network) ?? 0) - 1;
    if (left > 0) this.#networks.set(network, left);
    else this.#networks.delete(network);
  }

  #refusal(status: 429 | 503, limit: string, value: number, { address }: RemoteAddress): Response {
    this.#refused++;
    const { clock, logger } = this.#settings;
    if (this.#warnings.allows(clock.now())) {
      const advice = status === 429
        ? "; if the address belongs to a proxy, add it to the option trustProxy"
        : "";
      const details = { limit, value, address, refused: this.#refused };
      logger.warn(`refused clients: a limit was reached${advice}`, details);
    }
    const message = `cannot connect: the server has reached limits.${limit} (${value})`;
    return errorResponse(status, "too-many-connections", message, { "retry-after": RETRY_AFTER });
  }
}

/**
 * Returns how many clients can each send a message of the maximum size before half of the memory is full.
 * Assumes this worst case because Bun does not report the size of partly received messages.
 */
export function connectionsInMemory({ messageBytesMax }: Pick<ClientSettings, "messageBytesMax">): number {
  return Math.floor(memoryBytes() / 2 / messageBytesMax);
}

/**
 * Names who is charged for what a client adds to documents and actors: see ../../lib/load/growth.ts. `network` is what
 * `networkOf()` has returned.
 */
export function holderOf(
  userId: string | null | undefined,
  network: string | undefined,
  connectionId: string,
): string {
  if (userId !== null && userId !== undefined) return `user ${userId}`;
  return network === undefined ? `connection ${connectionId}` : `address ${network}`;
}

/**
 * Returns the key for the per-address limits: an IPv4 address, or the /64 prefix of an IPv6 address. One
 * client can control a whole /64 prefix. Returns undefined if the address may be that of a proxy, which these limits spare.
 */
export function networkOf(client: RemoteAddress, proxies: Proxies): string | undefined {
  if (proxies.mayBeProxy(client)) return undefined;
  const { address } = client;
  return address.includes(":") ? String((ipNumber(address) ?? 0n) >> 64n) : address;
}
