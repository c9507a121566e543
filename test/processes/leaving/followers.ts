/**
 * Clients that record the messages they receive. When their node leaves, they follow its redirect to another
 * node.
 */
import { connect, type FlotillaClient } from "../../../mod.ts";

/** After a close without a redirect, a `PlainFollower` waits this long and then retries its original node. */
const RETRY_MS = 100;

/** The close code and redirect that a plain WebSocket client received. */
export interface Told {
  /** The origin of the node that closed the socket: `ws://127.0.0.1:port`. */
  readonly from: string;
  readonly code: number;
  /** The origin of the node to which the client was redirected. Undefined if the close reason names none. */
  readonly to: string | undefined;
}

/** A client and the message numbers that it has received. */
export abstract class Follower {
  readonly id: string;
  readonly received: number[] = [];
  /** The longest time for which the client was disconnected, in milliseconds. */
  worstGapMs = 0;
  #lostAt: number | undefined;

  constructor(id: string) {
    this.id = id;
  }

  abstract readonly connected: boolean;
  abstract connect(origin: string): Promise<void>;
  abstract close(): void;

  protected lost(): void {
    this.#lostAt ??= performance.now();
  }

  protected back(): void {
    if (this.#lostAt === undefined) return;
    this.worstGapMs = Math.max(this.worstGapMs, performance.now() - this.#lostAt);
    this.#lostAt = undefined;
  }
}

export class SdkFollower extends Follower {
  #client: FlotillaClient | undefined;

  get connected(): boolean {
    return this.#client?.connected === true;
  }

  async connect(origin: string): Promise<void> {
    const client = await connect(`${origin}/ws?id=${this.id}`, {
      reconnectDelayMs: 100,
      reconnectDelayMsMax: 1_000,
    });
    this.#client = client;
    client.on("message", (data) => void this.received.push(Number(data)));
    client.on("disconnect", () => this.lost());
    client.on("reconnect", () => this.back());
  }

  close(): void {
    this.#client?.close();
  }
}

/**
 * A client without the SDK. When its socket closes, it opens the URL that the close reason contains. If the
 * reason contains no URL, it opens its first URL again.
 */
export class PlainFollower extends Follower {
  readonly #told: (told: Told) => void;
  #socket: WebSocket | undefined;
  #home = "";
  #closed = false;

  constructor(id: string, told: (told: Told) => void) {
    super(id);
    this.#told = told;
  }

  get connected(): boolean {
    return this.#socket?.readyState === WebSocket.OPEN;
  }

  async connect(origin: string): Promise<void> {
    this.#home = `${origin}/ws?id=${this.id}`;
    await this.#open(this.#home);
  }

  close(): void {
    this.#closed = true;
    this.#socket?.close();
  }

  /** Resolves when the connection attempt has succeeded or failed. */
  #open(url: string): Promise<void> {
    const socket = this.#socket = new WebSocket(url);
    socket.addEventListener("message", ({ data }) => void this.received.push(Number(data)));
    return new Promise((resolve) => {
      socket.addEventListener("open", () => {
        this.back();
        resolve();
      });
      socket.addEventListener("error", () => resolve());
      socket.addEventListener("close", ({ code, reason }) => {
        if (this.#closed) return;
        this.lost();
        const next = redirectIn(reason);
        this.#told({ from: new URL(url).origin, code, to: next && new URL(next).origin });
        if (next !== undefined) void this.#open(next);
        else setTimeout(() => void this.#open(this.#home), RETRY_MS);
      });
    });
  }
}

function redirectIn(reason: string): string | undefined {
  return reason === "" ? undefined : (JSON.parse(reason) as { redirect?: string }).redirect;
}
