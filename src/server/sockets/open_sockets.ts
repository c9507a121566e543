import type { Timer } from "../../lib/clock.ts";
import { CLOSE, NOWHERE } from "../../lib/net/close_codes.ts";
import type { ClientSettings } from "./contract.ts";
import { LingeringBuffers } from "./bun_lingering.ts";
import type { WantedUpgrade } from "./wanted_upgrade.ts";
import type { ConnectionLimiter } from "./connection_limiter.ts";
import { PostedBodies } from "./posted_bodies.ts";
import { HEARTBEAT_CHECKS, type RawSocket, ServerSocket } from "./server_socket.ts";

/** How long clients may take to answer the close frame when the listener closes. */
export const LISTENER_CLOSE_MS = 1_000;

/**
 * The sockets are divided into this many groups, which are checked one after the other. Pinging 10,000
 * sockets at once would block the process for a quarter of a second.
 */
const SHARES = 16;
/** Up to this many sockets are checked together, so that an idle process wakes less often. */
const CHECKED_TOGETHER_MAX = 256;

/**
 * The open sockets of one listener. Pings them, terminates those that do not answer, and closes all of them
 * when the listener closes.
 */
export class OpenSockets {
  /** Used only by the sockets of `Bun.serve`. */
  readonly lingeringBuffers: LingeringBuffers;
  /** The option `compress`. */
  readonly compress: boolean;
  readonly #settings: ClientSettings;
  readonly #limiter: ConnectionLimiter;
  /** All sockets, divided into `SHARES` groups. The heartbeat timer checks them in turn. */
  readonly #shares: readonly Set<ServerSocket>[] = Array.from({ length: SHARES }, () => new Set());
  #size = 0;
  #nextShare = 0;
  #nextChecked = 0;
  /** Runs the heartbeat checks. Undefined while there are no sockets. */
  #heartbeat: Timer | undefined;
  #onEmpty: (() => void) | undefined;
  #stopped = false;
  #bodies: PostedBodies | undefined;

  constructor(settings: ClientSettings, limiter: ConnectionLimiter) {
    this.lingeringBuffers = new LingeringBuffers(settings.clock);
    this.compress = settings.compress;
    this.#settings = settings;
    this.#limiter = limiter;
  }

  /** Created on first use, because it opens an account in the ledger. */
  get bodies(): PostedBodies {
    return this.#bodies ??= new PostedBodies(this.#settings);
  }

  /** Adds a socket that has just opened. The adapter must then call `start()` of the returned socket. */
  adopt(raw: RawSocket, upgrade: WantedUpgrade): ServerSocket {
    const socket = new ServerSocket(raw, upgrade, this.#settings, this.#limiter.pace, this.#onEnd);
    this.#size++;
    this.#shares[this.#nextShare]?.add(socket);
    this.#nextShare = (this.#nextShare + 1) % SHARES;
    if (this.#heartbeat === undefined) this.#checkLater();
    if (this.#stopped) socket.close(CLOSE.leaving, NOWHERE);
    return socket;
  }

  /** Must be called instead of `adopt()` if the socket cannot open, for example because the client has gone. */
  abandon({ visit }: WantedUpgrade): void {
    if (visit !== undefined) this.#limiter.leave(visit);
  }

  /**
   * Closes all sockets with 1001, and terminates any that remain after a second. Resolves when all have
   * ended.
   */
  async closeAll(): Promise<void> {
    this.#stopped = true;
    for (const socket of this.#sockets) socket.close(CLOSE.leaving, NOWHERE);
    if (this.#size === 0) return;
    const empty = new Promise<void>((resolve) => this.#onEmpty = resolve);
    const force = this.#settings.clock.timer(LISTENER_CLOSE_MS, () => {
      for (const socket of this.#sockets) socket.terminate();
    });
    await empty;
    force.cancel();
  }

  /** Terminates the sockets of clients beyond `count`, and returns how many. */
  keepOnly(count: number): number {
    const surplus = this.#sockets.filter(({ visit }) => visit !== undefined).slice(count);
    for (const socket of surplus) socket.terminate();
    return surplus.length;
  }

  get #sockets(): ServerSocket[] {
    return this.#shares.flatMap((share) => [...share]);
  }

  #checkLater(): void {
    const { clock, heartbeatTimeoutMs } = this.#settings;
    const shares = this.#size > CHECKED_TOGETHER_MAX ? 1 : SHARES - this.#nextChecked;
    const timer = this.#heartbeat = clock.timer(
      shares * heartbeatTimeoutMs / HEARTBEAT_CHECKS / SHARES,
      () => {
        for (let count = 0; count < shares; count++) this.#checkShare();
        if (this.#heartbeat === timer) this.#checkLater();
      },
    );
  }

  #checkShare(): void {
    for (const socket of this.#shares[this.#nextChecked] ?? []) socket.check();
    this.#nextChecked = (this.#nextChecked + 1) % SHARES;
  }

  /** Called when a socket has ended. All sockets share this function to save memory. */
  readonly #onEnd = (ended: ServerSocket): void => {
    this.#size--;
    if (ended.visit !== undefined) {
      this.#limiter.leave(ended.visit);
      this.#limiter.closedSockets?.add();
    }
    for (const share of this.#shares) if (share.delete(ended)) break;
    if (this.#size === 0) this.#emptied();
  };

  #emptied(): void {
    this.#heartbeat?.cancel();
    this.#heartbeat = undefined;
    this.#onEmpty?.();
  }
}
