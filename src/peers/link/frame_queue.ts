import { ByteBudget } from "../../lib/byte_budget.ts";
import type { Bytes } from "../../lib/bytes.ts";
import { MESSAGES, type Session } from "./contract.ts";

/** The estimated memory overhead of a queued frame, in bytes. It counts towards the queue's limit. */
const FRAME_OVERHEAD_BYTES = 256;

/** A frame in two parts, so that `payload` need not be copied for each node. */
export interface Frame {
  readonly head: Bytes;
  readonly payload: Bytes;
}

/** Sends the frames of one service to one node in order, and queues them while the messages lane is full. */
export class FrameQueue {
  readonly session: Session;
  readonly #port: number;
  readonly #waitingBytesMax: number;
  /** Maps each queued frame to its group. The frames of a group share one size limit. */
  readonly #queue = new Map<Frame, string>();
  /** The budget of each group that has queued frames. */
  readonly #budgets = new Map<string, ByteBudget>();

  /** `waitingBytesMax` limits how many bytes each group of frames may have queued. */
  constructor(session: Session, port: number, waitingBytesMax: number) {
    this.session = session;
    this.#port = port;
    this.#waitingBytesMax = waitingBytesMax;
  }

  /**
   * Sends or queues a frame. Returns false, and sends nothing, if the frame exceeds the session's
   * `frameBytesMax` or its `group` has reached the limit. Frames of different groups keep their order, too.
   */
  send(frame: Frame, group = ""): boolean {
    if (sizeOf(frame) > this.session.frameBytesMax) return false;
    if (this.#queue.size === 0 && this.#handOver(frame)) return true;
    const budget = this.#budgets.get(group) ?? new ByteBudget(this.#waitingBytesMax);
    if (!budget.take(sizeOf(frame) + FRAME_OVERHEAD_BYTES)) return false;
    this.#budgets.set(group, budget);
    this.#queue.set(frame, group);
    return true;
  }

  /** Returns the size of the longest frame for which `group` has room, in bytes. */
  roomOf(group: string): number {
    const budget = this.#budgets.get(group);
    return budget === undefined ? Infinity : budget.bytesMax - budget.used - FRAME_OVERHEAD_BYTES;
  }

  /** Sends the queued frames. Must be called when the lane has room again. */
  writable(): void {
    for (const frame of this.#queue.keys()) {
      if (!this.#handOver(frame)) return;
      this.unqueue(frame);
    }
  }

  /** Removes the frame from the queue if it was not sent yet. */
  unqueue(frame: Frame): void {
    const group = this.#queue.get(frame);
    if (group === undefined) return;
    this.#queue.delete(frame);
    const budget = this.#budgets.get(group);
    budget?.give(sizeOf(frame) + FRAME_OVERHEAD_BYTES);
    if (budget?.used === 0) this.#budgets.delete(group);
  }

  #handOver({ head, payload }: Frame): boolean {
    return this.session.send(MESSAGES, this.#port, payload, head) !== "full";
  }
}

function sizeOf({ head, payload }: Frame): number {
  return head.byteLength + payload.byteLength;
}
