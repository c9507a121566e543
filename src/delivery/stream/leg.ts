import type { Bytes } from "../../lib/bytes.ts";
import { FlotillaError } from "../../lib/errors.ts";
import { arrived, type Outcome } from "../../lib/outcome.ts";
import { weightOf } from "./contract.ts";
import type { Abortion, Credit, Ending, Opening, Settlement } from "./frames.ts";

/**
 * The node to which a `Leg` sends its stream: a peer, or this node itself. Frames to a peer travel on a lane,
 * an ordered channel with a limited send queue. If the lane is full, `open()`, `data()`, `end()` and
 * `abort()` do nothing and return false. `leg.writable()` is called when the lane accepts frames again.
 */
export interface OwnerNode {
  readonly nodeId: string;
  /** Opens the stream and stores its id in `leg.number`. */
  open(leg: Leg, opening: Opening): boolean;
  data(leg: Leg, payload: Bytes): boolean;
  end(leg: Leg, ending: Ending): boolean;
  abort(leg: Leg, abortion: Abortion): boolean;
  /** Unregisters `leg` after it has ended. */
  close(leg: Leg): void;
}

/** The callbacks through which a `Leg` reports to the stream that created it. */
export interface LegHost {
  /** Called when credit arrives or the send queue has room again, so the next chunk may now fit. */
  changed(): void;
  /** Called once for each connection, with its outcome. */
  settled(connectionId: string, result: Omit<Settlement, "stream" | "target">): void;
}

/** A connection to which a `Leg` sends the stream. */
export interface LegTarget {
  readonly connectionId: string;
  /** The connection's numeric id on the node that owns it. */
  readonly handle: number;
}

/**
 * The caller's side of a stream to one node. Sends each chunk only once, however many target connections that
 * node owns.
 */
export class Leg {
  /** The number that identifies the stream between the two nodes, or -1 until the stream is opened. */
  number = -1;
  /** How many bytes the slowest connection in `targets` has consumed. */
  bytes = 0;
  chunks = 0;
  readonly targets: readonly LegTarget[];
  readonly #host: LegHost;
  readonly #node: OwnerNode;
  /** The indexes of the targets that have no outcome yet. */
  readonly #open: Set<number>;
  /** The size of the window; 0 until the owner has answered. */
  #windowBytes = 0;
  #sentBytes = 0;
  #sentChunks = 0;
  #ended = false;
  /**
   * One retry function for each frame that was refused because the lane was full, in order. A retry returns
   * false if the lane is still full.
   */
  #refused: (() => boolean)[] = [];

  constructor(host: LegHost, node: OwnerNode, targets: readonly LegTarget[]) {
    this.#host = host;
    this.#node = node;
    this.targets = targets;
    this.#open = new Set(targets.keys());
  }

  /** Whether every connection has an outcome. */
  get over(): boolean {
    return this.#open.size === 0;
  }

  /** Whether the receiving node has answered the `open` frame. Also true once every target has an outcome. */
  get answered(): boolean {
    return this.over || this.#windowBytes > 0;
  }

  open(opening: Omit<Opening, "handles">): void {
    const handles = this.targets.map(({ handle }) => handle);
    this.#send(() => this.#node.open(this, { ...opening, handles }));
  }

  /**
   * Whether a chunk of `bytes` bytes may be sent now. If no other chunk is in flight, a chunk of any size may
   * be sent.
   */
  hasRoom(bytes: number): boolean {
    if (this.over) return true;
    if (this.#windowBytes === 0 || this.#refused.length > 0) return false;
    const inFlight = weightOf(this.#sentBytes - this.bytes, this.#sentChunks - this.chunks);
    return inFlight === 0 || inFlight + weightOf(bytes, 1) <= this.#windowBytes;
  }

  data(payload: Bytes): void {
    if (this.over) return;
    this.#sentBytes += payload.byteLength;
    this.#sentChunks++;
    this.#send(() => this.#node.data(this, payload));
  }

  end(ending: Ending): void {
    if (this.over) return;
    this.#ended = true;
    this.#send(() => this.#node.end(this, ending));
  }

  /** Ends the stream for all connections that have no outcome yet. They get `outcome`. */
  abort(outcome: Outcome, abortion: Abortion): void {
    if (this.over) return;
    const open = this.#stop();
    if (this.number >= 0) this.#send(() => this.#node.abort(this, abortion));
    this.#settle(open, outcome, abortion.reason);
  }

  // --- Called by the node ---

  writable(): void {
    for (let send = this.#refused[0]; send !== undefined; send = this.#refused[0]) {
      if (!send()) return;
      this.#refused.shift();
    }
    if (this.over) this.#node.close(this);
    else this.#host.changed();
  }

  /**
   * Handles flow-control credit from the node that owns the connections. Throws `malformed` if the credit
   * exceeds what was sent, or is lower than an earlier credit.
   */
  credited({ windowBytes, bytes, chunks }: Credit): void {
    const isPossible = bytes >= this.bytes && bytes <= this.#sentBytes && chunks >= this.chunks &&
      chunks <= this.#sentChunks && windowBytes > 0 && windowBytes >= this.#windowBytes;
    if (!isPossible) {
      throw this.#impossible(
        `credits ${bytes} bytes in ${chunks} chunks and a window of ${windowBytes} bytes`,
      );
    }
    this.#windowBytes = windowBytes;
    this.bytes = bytes;
    this.chunks = chunks;
    this.#host.changed();
  }

  /**
   * Handles the outcome that the target node reports for one connection. Throws `malformed` if that node
   * reports a delivery before this node has sent the end of the stream.
   */
  settled({ target, outcome, bytes, chunks, reason }: Settlement): void {
    if (!this.#open.has(target)) return;
    if (arrived(outcome) && !this.#ended) {
      throw this.#impossible(`reports "${outcome}" before the end was sent`);
    }
    this.#open.delete(target);
    const { connectionId } = this.targets[target] as LegTarget;
    this.#host.settled(connectionId, { outcome, bytes, chunks, reason });
    if (!this.over) return;
    this.#refused = [];
    this.#node.close(this);
  }

  /** Called when the session with the node has ended. */
  lost(): void {
    this.#settle(this.#stop(), "node-lost", `the session with node ${this.#node.nodeId} ended`);
  }

  /**
   * Drops the frames that wait for room in the lane. Returns the targets that have no outcome yet. Later
   * reports about these targets are ignored.
   */
  #stop(): readonly number[] {
    const open = [...this.#open];
    this.#open.clear();
    this.#refused = [];
    return open;
  }

  #settle(open: readonly number[], outcome: Outcome, reason: string): void {
    const { bytes, chunks } = this;
    for (const target of open) {
      const { connectionId } = this.targets[target] as LegTarget;
      this.#host.settled(connectionId, { outcome, bytes, chunks, reason });
    }
    // If the lane was full, the `abort` frame is still queued. `writable()` will send it and then close this
    // leg.
    if (this.#refused.length === 0) this.#node.close(this);
  }

  #impossible(what: string): FlotillaError {
    return new FlotillaError(
      "malformed",
      `cannot read an answer about a stream: node ${this.#node.nodeId} ${what}`,
    );
  }

  #send(send: () => boolean): void {
    if (this.#refused.length > 0 || !send()) this.#refused.push(send);
  }
}
