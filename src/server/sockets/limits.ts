import { given } from "../../lib/given.ts";
import { checkOptions, type OptionRules, whole } from "../../lib/option_rules.ts";
import { defaultBytes } from "../../lib/load/ledger.ts";
import { WRITE_DELAY_MS_DEFAULT } from "./offered_writes.ts";

/**
 * The limits for the clients of a server: how many may connect, and how much they may send. `false` switches a
 * limit off.
 *
 * Per-address limits do not apply to addresses that may belong to a proxy, because all clients of a proxy
 * share its address. An address may belong to a proxy if `trustProxy` contains it or, without that option, if
 * it is a loopback or private address.
 */
export interface ServerLimits {
  /**
   * The maximum number of connected clients. Further clients get status 503. The default is about 70% of the
   * file descriptors that are free when the server starts, and a configured value cannot exceed that 70%. On
   * systems other than Linux, and on Deno without `--allow-all`, the server cannot count descriptors, so
   * there is no limit by default.
   *
   * On Bun, the default is at most half of the memory divided by the maximum message size. This cap bounds
   * the memory for partly received messages, because `unfinishedBytes` has no effect on Bun. The cap does not
   * apply if you call `Bun.serve` yourself.
   */
  readonly connections?: number | false | undefined;
  /**
   * The maximum number of connected clients per address. Further clients get status 429. Each actor of a page is a
   * client of its own. Without this option, an address also gets at most three quarters of `connections`. Default 5,000.
   */
  readonly connectionsPerAddress?: number | false | undefined;
  /**
   * The maximum number of new connections per second from one address. Further clients get status 429.
   * A burst of 5,000 is allowed, so that an office can reconnect at once, unless you lower this limit. Default 100.
   */
  readonly newConnectionsPerSecond?: number | false | undefined;
  /**
   * The maximum number of messages per second from each client. The server throttles a faster client by
   * delaying its messages. Default 10,000.
   */
  readonly messagesPerSecond?: number | false | undefined;
  /**
   * The maximum number of bytes per second from each client. Works like `messagesPerSecond`. Default 16 MiB.
   */
  readonly bytesPerSecond?: number | false | undefined;
  /**
   * The longest message from a client, in bytes. The SDK refuses a longer one with `too-large`; other clients are closed with 1009. At most 64
   * MiB, and no more than the cluster's `messageBytesMax`. Default 1 MiB.
   */
  readonly messageBytes?: number | undefined;
  /**
   * The memory limit for unfinished (partially received) messages, in bytes. When it is exceeded, the client
   * with the oldest unfinished message is closed with 1008. Has no effect on Bun, with `Deno.serve`
   * and with `acceptor()`. Default: a sixteenth of the memory, but at most 128 MiB, and at least twice `messageBytes`.
   *
   * While a client sends a message, either the next 16 KiB or the end of the message must arrive within
   * `heartbeatTimeoutMs`. Where this limit has no effect, the whole message must arrive within that time.
   */
  readonly unfinishedBytes?: number | false | undefined;
  /**
   * The memory limit for received messages that wait because the event loop is busy, in bytes. Above this
   * limit, the server handles messages immediately. If too many asynchronous handlers are pending as well, it
   * closes clients that send bursts with 1008. Default: a sixteenth of the memory, but at most 128 MiB.
   */
  readonly backlogBytes?: number | false | undefined;
  /**
   * The limit for the messages and requests of all clients whose asynchronous handlers have not finished, in
   * bytes. Each message counts as 1 KiB more than its length. Above half of this limit, the server stops reading
   * from clients that have more than 32 KiB unhandled. At the limit, it closes such clients with 1008 if another
   * message arrives. Above twice the limit, it refuses new clients.
   * Default: an eighth of the memory, but at most 512 MiB.
   */
  readonly unhandledBytes?: number | false | undefined;
  /**
   * The longest time for which a busy server holds publications and the messages of actors back, in ms, to send each
   * client several in one write. An idle server never waits, and neither does `routeMessage()`. 0 never waits. At most
   * 1,000; default 10.
   */
  readonly writeDelayMs?: number | undefined;
}

/** ServerLimits with all defaults applied. A limit that was switched off is Infinity. */
export interface ResolvedLimits {
  readonly connections: number | undefined;
  readonly connectionsPerAddress: number;
  /** One address also gets at most this share of the listener's connections. */
  readonly addressShare: number;
  readonly newConnectionsPerSecond: number;
  readonly newConnectionsBurst: number;
  readonly messagesPerSecond: number;
  readonly bytesPerSecond: number;
  readonly messageBytes: number;
  readonly unfinishedBytes: number;
  readonly backlogBytes: number;
  readonly unhandledBytes: number;
  readonly writeDelayMs: number;
}

/** The longest message that Deno's own WebSocket client can receive. */
const MESSAGE_BYTES_LIMIT = 64 * 1_048_576;

/** Enough for an office of 50 people, each with three tabs that have 30 actors. */
const OFFICE_CONNECTIONS = 5_000;

const DEFAULTS: ResolvedLimits = {
  connections: undefined,
  connectionsPerAddress: OFFICE_CONNECTIONS,
  addressShare: 0.75,
  newConnectionsPerSecond: 100,
  newConnectionsBurst: OFFICE_CONNECTIONS,
  messagesPerSecond: 10_000,
  bytesPerSecond: 16 * 1_048_576,
  messageBytes: 1_048_576,
  unfinishedBytes: defaultBytes("unfinished"),
  backlogBytes: defaultBytes("backlog"),
  unhandledBytes: defaultBytes("unhandled"),
  writeDelayMs: WRITE_DELAY_MS_DEFAULT,
};

const wholeNumber = whole(1, Number.MAX_SAFE_INTEGER);
const LIMIT: readonly [(value: unknown) => boolean, string] = [
  (value) => value === false || value === Infinity || wholeNumber(value),
  "a whole number above 0, or false for no limit",
];

const RULES: OptionRules<ServerLimits> = {
  connections: LIMIT,
  connectionsPerAddress: LIMIT,
  newConnectionsPerSecond: LIMIT,
  messagesPerSecond: LIMIT,
  bytesPerSecond: LIMIT,
  messageBytes: [whole(1, MESSAGE_BYTES_LIMIT), `a whole number from 1 to ${MESSAGE_BYTES_LIMIT}`],
  unfinishedBytes: LIMIT,
  backlogBytes: LIMIT,
  unhandledBytes: LIMIT,
  writeDelayMs: [whole(0, 1_000), "a whole number from 0 to 1000"],
};

/**
 * Checks the limits and applies the defaults. Throws `invalid-option` if a limit is invalid. The error
 * message includes the limit's name, the given value and the valid values.
 */
export function resolveLimits(limits: ServerLimits = {}): ResolvedLimits {
  checkOptions<ServerLimits>(limits, RULES);
  const entries = Object.entries(given(limits));
  const unfinishedBytes = Math.max(DEFAULTS.unfinishedBytes, 2 * (limits.messageBytes ?? 0));
  const perSecond = limits.newConnectionsPerSecond || DEFAULTS.newConnectionsPerSecond;
  const isLowered = perSecond < DEFAULTS.newConnectionsPerSecond;
  return {
    ...DEFAULTS,
    unfinishedBytes,
    addressShare: limits.connectionsPerAddress === undefined ? DEFAULTS.addressShare : Infinity,
    newConnectionsBurst: isLowered ? perSecond : Math.max(perSecond, DEFAULTS.newConnectionsBurst),
    ...Object.fromEntries(entries.map(([name, value]) => [name, value === false ? Infinity : value])),
  };
}
