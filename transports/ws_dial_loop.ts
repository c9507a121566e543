/**
 * Dials one address until the node there is connected and verified, and dials again when that connection is
 * lost.
 *
 * An address that was configured without a nodeId may belong to several nodes, like the name of a Kubernetes
 * service. The loop therefore dials such an address again at growing intervals, even while one of these
 * nodes is connected.
 */
import { Backoff } from "../src/lib/backoff.ts";
import type { Timer } from "../src/lib/clock.ts";
import type { Dial, Dialer } from "../src/lib/net/dial.ts";
import { jittered } from "../src/lib/random.ts";
import type { Socket, SocketEvents } from "../src/lib/net/socket.ts";
import type { TlsFiles } from "../src/lib/net/tls_files.ts";
import type { TransportContext } from "../src/peers/transport.ts";
import { isPrivateUrl } from "./node_list.ts";
import type { Refusals } from "./ws_refusals.ts";

/** Includes the lookup. If the first name server is down, the system asks the second after 5 s (resolv.conf(5)). */
const DIAL_TIMEOUT_MS = 7_000;
/** The initial retry delay. The delay doubles with every failure. */
const BACKOFF_MS_MIN = 100;
const BACKOFF_MS_MAX = 5_000;
/**
 * The node at the only configured address may list no other node. After a restart, it then waits `REDIALLED_MS` for
 * its peers before it forms a cluster alone. So they redial it this often, for the first `EAGER_MS` of its absence.
 */
const EAGER_PAUSE_MS = 200;
const EAGER_MS = 600_000;
export const REDIALLED_MS = 500;
/**
 * How long dialling must keep failing before a warning is logged. Brief failures are normal while nodes
 * start.
 */
const WARNING_AFTER_MS = 2_000;
const UNREACHABLE = "cannot reach a node's address; retrying";
/**
 * The retry delay for an address that was learnt from a peer, as a fraction of the time since the first
 * failure. The delay keeps growing, up to `LEARNT_PAUSE_MS_MAX`, because the node may be gone for good. For
 * example, its container may have been replaced.
 */
const LEARNT_PAUSE_SHARE = 0.1;
const LEARNT_PAUSE_MS_MAX = 60_000;
/**
 * An address that several nodes share, such as a load balancer's, is redialled to find more nodes. This is
 * the delay before the first redial. The delay doubles each time.
 */
const SEARCH_MS_MIN = 1_000;
const SEARCH_MS_MAX = 300_000;

/** Returns all IP addresses of a host name, formatted for use in URLs. */
export type AddressesOf = (host: string, signal: AbortSignal) => Promise<readonly string[]>;

/**
 * Returns the addresses of a host name that may belong to different nodes. A single host often has one IPv4 and one
 * IPv6 address, and one of them may not answer.
 */
export function sharedAddresses(addresses: readonly string[]): string[] {
  const families = Map.groupBy(addresses, (address) => address.startsWith("["));
  return [...families.values()].filter((family) => family.length > 1).flat();
}

/** The dependencies and callbacks shared by a transport's dial loops. */
export interface Dialling {
  readonly context: TransportContext;
  readonly dialer: Dialer;
  readonly addressesOf: AddressesOf;
  readonly tls: TlsFiles | undefined;
  readonly refusals: Refusals;
  /** Returns the subprotocol that this node offers. */
  subprotocol(): string;
  /** Whether `nodeId` is connected and verified, or is this node itself. */
  isReached(nodeId: string): boolean;
  /** Whether no other node is connected and verified. */
  isAlone(): boolean;
  /** Takes over a socket that `loop` has opened. */
  opened(socket: Socket, loop: DialLoop, holdsSmallWrites: boolean): SocketEvents;
}

export interface DialledAddress {
  /** The URL to dial, with its path. */
  readonly url: string;
  /** The node at this address, if known. */
  readonly nodeId: string | undefined;
  /** Whether several nodes may share the address. */
  readonly shareable: boolean;
  /** Whether this address was learnt from a peer. Otherwise it was configured. */
  readonly learnt: boolean;
  /** Whether no other address was configured. */
  readonly isOnly?: boolean;
  /**
   * A host name and port, for example `chat-nodes:8080`. If it is set, `url` contains one of the name's IP
   * addresses, and the loop makes only one attempt.
   */
  readonly probedHost?: string;
}

export class DialLoop {
  readonly url: string;
  readonly learnt: boolean;
  readonly #dialling: Dialling;
  readonly #probedHost: string | undefined;
  readonly #isOnly: boolean;
  #eagerUntil = -Infinity;
  #nodeId: string | undefined;
  #shareable: boolean;
  #shared = false;
  /**
   * `resting`: not dialling, because the node at this address is already connected. `open`: a socket is open,
   * but its peer is not verified yet.
   */
  #state: "resting" | "waiting" | "dialling" | "open" | "stopped" = "resting";
  #timer: Timer | undefined;
  #dial: Dial | undefined;
  #failures = 0;
  /** The time of the first failure counted in `#failures`. */
  #failingSince = 0;
  readonly #backoff: Backoff;
  readonly #searchBackoff: Backoff;
  #failureLogged = false;
  /** Whether the loop has warned that a shared host name leads to no other node. */
  #isolationLogged = false;
  #isTried = false;
  /** Whether the node at this address has left in good order, so that failed attempts are expected. */
  #hasLeft = false;
  /** Whether the current attempt dials an address that only this node has. */
  #isDiallingSelf = false;

  constructor(
    { url, nodeId, shareable, learnt, isOnly = false, probedHost }: DialledAddress,
    dialling: Dialling,
  ) {
    const { random } = dialling.context;
    this.url = url;
    this.learnt = learnt;
    this.#nodeId = nodeId;
    this.#shareable = shareable;
    this.#dialling = dialling;
    this.#probedHost = probedHost;
    this.#isOnly = isOnly;
    this.#backoff = new Backoff(random, BACKOFF_MS_MIN, BACKOFF_MS_MAX);
    this.#searchBackoff = new Backoff(random, SEARCH_MS_MIN, SEARCH_MS_MAX);
  }

  /** The node that was last found at the address, or is expected there. */
  get nodeId(): string | undefined {
    return this.#nodeId;
  }

  /** Whether this address has led to different nodes, as a load balancer's address does. */
  get shared(): boolean {
    return this.#shared;
  }

  /** How many attempts have failed since a node at this address was last connected and verified. */
  get failures(): number {
    return this.#failures;
  }

  /** Whether the first attempt has ended: a node at this address was verified, or the attempt has failed. */
  get isTried(): boolean {
    return this.#isTried;
  }

  /** Starts to dial in a later turn of the event loop. */
  start(): void {
    if (this.#state === "resting") this.#dialIn(0);
  }

  /** Records that `nodeId` was found at this address. `alone` is true if no other node shares the address. */
  found(nodeId: string, alone: boolean): void {
    if (alone) this.#shareable = false;
    this.#shared ||= this.#shareable && this.#nodeId !== undefined && this.#nodeId !== nodeId;
    this.#nodeId = nodeId;
  }

  /**
   * Called when the verified connection to `nodeId` is lost. If that node is at this address, redials after a
   * short delay. `hasLeft` is true if the node has stopped in good order.
   */
  lost(nodeId: string, hasLeft: boolean): void {
    if (this.#nodeId === nodeId) {
      this.#hasLeft = hasLeft;
      if (this.#isOnly) this.#eagerUntil = this.#dialling.context.clock.now() + EAGER_MS;
    }
    this.#searchBackoff.reset();
    if (this.#state !== "resting") return;
    // Jitter makes it unlikely that both nodes dial each other at the same moment.
    if (this.#nodeId === nodeId) this.#dialIn(jittered(this.#dialling.context.random, BACKOFF_MS_MIN));
    else this.#search();
  }

  /**
   * Called when a peer has sent this address again. Cuts a long backoff short, so that the loop dials soon.
   */
  toldAgain(): void {
    const { clock, random } = this.#dialling.context;
    if (this.#state !== "waiting" || this.#learntPauseMs < BACKOFF_MS_MAX) return;
    this.#failingSince = clock.now();
    this.#dialIn(jittered(random, BACKOFF_MS_MIN));
  }

  /** Stops retrying, because the node at this address is connected and verified. Open sockets stay open. */
  rest(): void {
    if (this.#state === "stopped") return;
    this.#isTried = true;
    if (this.#probedHost !== undefined) return this.stop();
    this.#failures = 0;
    this.#backoff.reset();
    if (this.#failureLogged) {
      this.#dialling.context.logger.info("a node's address is reachable again", { url: this.url });
    }
    this.#failureLogged = this.#hasLeft = false;
    this.#state = "resting";
    this.#search();
  }

  /** Called when the socket that this loop opened has closed. */
  closed(reason: string): void {
    if (this.#state === "open") this.#failed(reason);
  }

  stop(): void {
    this.#cancel();
    this.#state = "stopped";
  }

  #cancel(): void {
    this.#timer?.cancel();
    this.#dial?.cancel();
  }

  #dialIn(delayMs: number): void {
    // Cancels any redial that `#search()` has scheduled.
    this.#timer?.cancel();
    this.#state = "waiting";
    this.#timer = this.#dialling.context.clock.timer(delayMs, () => {
      if (!this.#restIfReached()) this.#dialNow(this.url, this.#probedHost);
    });
  }

  /** If several nodes may share the address, schedules a redial to discover more nodes. */
  #search(): void {
    this.#cancel();
    if (!this.#shareable) return;
    const { context: { clock }, refusals, isAlone } = this.#dialling;
    // A refusal is forgotten unless it is repeated.
    if (refusals.current !== undefined && isAlone()) this.#searchBackoff.reset();
    this.#timer = clock.timer(this.#searchBackoff.next(), () => void this.#dialAnyAddress());
  }

  /**
   * Resolves the host name and dials one of its IP addresses at random. Given only the host name, the
   * operating system would always try the addresses in the same order, with this node's own address first
   * (RFC 6724, section 6).
   */
  async #dialAnyAddress(): Promise<void> {
    const { addressesOf, context: { random } } = this.#dialling;
    const lookup = new AbortController();
    this.#state = "dialling";
    this.#dial = { cancel: () => lookup.abort() };
    const url = new URL(this.url);
    const found = await addressesOf(url.hostname, lookup.signal).catch((): string[] => []);
    if (lookup.signal.aborted) return;
    const { host } = url;
    if (found.length > 1) url.hostname = found[Math.floor(random.float() * found.length)] ?? url.hostname;
    this.#dialNow(url.href, host, sharedAddresses(found).includes(url.hostname));
  }

  /**
   * `host` is the `Host` header, if it differs from the host of `url`. `isShared` is true if `url` has one of the
   * addresses of a shared host name.
   */
  #dialNow(url: string, host: string | undefined, isShared = false): void {
    const { dialer, context: { clock, logger }, subprotocol, tls } = this.#dialling;
    const headers: Record<string, string> = host === undefined ? {} : { host };
    const options = {
      clock,
      logger,
      timeoutMs: DIAL_TIMEOUT_MS,
      headers,
      protocols: [subprotocol()],
      zeroMask: isPrivateUrl(this.url),
      tls,
    };
    this.#state = "dialling";
    this.#isDiallingSelf = !isShared && this.#nodeId === this.#dialling.context.nodeId;
    this.#dial = dialer(url, {
      opened: (socket, holdsSmallWrites) => {
        this.#state = "open";
        return this.#dialling.opened(socket, this, holdsSmallWrites);
      },
      failed: (reason) => {
        // `#failed()` does not warn if the name has already led to a node, and that node may be this one.
        if (isShared && !this.#isolationLogged && this.#dialling.isAlone()) {
          this.#isolationLogged = true;
          logger.warn(UNREACHABLE, { url, reason });
        }
        this.#failed(reason);
      },
    }, options);
  }

  #failed(reason: string): void {
    if (!this.learnt && !this.#isDiallingSelf) this.#dialling.refusals.failed(reason);
    if (this.#restIfReached()) return;
    this.#isTried = true;
    if (this.#probedHost !== undefined) return this.stop();
    const { clock, logger, random } = this.#dialling.context;
    if (this.#failures++ === 0) this.#failingSince = clock.now();
    if (clock.now() - this.#failingSince >= WARNING_AFTER_MS && !this.#failureLogged && !this.#hasLeft) {
      logger.warn(UNREACHABLE, { url: this.url, reason });
      this.#failureLogged = true;
    }
    if (clock.now() < this.#eagerUntil) return this.#dialIn(jittered(random, EAGER_PAUSE_MS));
    this.#dialIn(Math.max(this.#backoff.next(), jittered(random, this.#learntPauseMs)));
  }

  get #learntPauseMs(): number {
    if (!this.learnt || this.#failures === 0) return 0;
    const failingMs = this.#dialling.context.clock.now() - this.#failingSince;
    return Math.min(failingMs * LEARNT_PAUSE_SHARE, LEARNT_PAUSE_MS_MAX);
  }

  #restIfReached(): boolean {
    if (this.#nodeId === undefined || !this.#dialling.isReached(this.#nodeId)) return false;
    this.rest();
    return true;
  }
}
