import type { ClientMemory } from "../../connection/client_memory.ts";
import { MESSAGE_MEMORY_BYTES, type Outbox } from "../../connection/outbox.ts";
import { concatBytes } from "../../../lib/bytes.ts";
import type { Clock, Timer } from "../../../lib/clock.ts";
import type { Frame, SizedFrame } from "../../../protocol/contract.ts";
import { encodePublicationHead } from "../../../protocol/relayed.ts";
import type { Numbering } from "../history/page.ts";
import { ReadWindow } from "./read_window.ts";
import type { Slot, Watcher } from "./slot.ts";
import { NoValue, type Value } from "./value.ts";

/** A client gets no value while so many bytes wait in its outbox. */
const QUEUED_BYTES_MAX = 65_536;
/** An outbox always takes values with this much memory, so that other messages cannot starve them. */
const OWN_BYTES = 32_768;
/** How often to look for what no event reports: room in the outbox, and a gate that opens. In ms. */
const RETRY_MS = 25;

export interface PacerContext {
  readonly clock: Clock;
  readonly memory: Pick<ClientMemory, "makeRoom">;
  readonly numbering: Numbering;
}

/** Sends the values of all its channels to one connection, as fast as it reads. The channels take turns. */
export class Pacer implements Watcher {
  readonly #context: PacerContext;
  readonly #connectionId: string;
  readonly #outbox: Outbox;
  readonly #window: ReadWindow;
  /** The slots that may have a newer value, in the order of their turns. */
  readonly #due = new Set<Slot>();
  /** The memory of the values that wait in the outbox. */
  #queuedBytes = 0;
  #isReady = false;
  #isSending = false;
  #retry: Timer | undefined;

  constructor(context: PacerContext, connectionId: string, outbox: Outbox) {
    this.#context = context;
    this.#connectionId = connectionId;
    this.#outbox = outbox;
    this.#window = new ReadWindow(context.clock);
    const begin = (): void => {
      this.#isReady = true;
      this.#later(0);
    };
    if (outbox.sink.whenIntroduced === undefined) begin();
    else outbox.sink.whenIntroduced(begin);
  }

  /** Sends the current value a moment later, because a protocol with a gate has yet to learn of the subscription. */
  add(slot: Slot): void {
    this.#due.add(slot);
    this.#later(0);
  }

  remove(slot: Slot): void {
    this.#due.delete(slot);
  }

  changed(slot: Slot): void {
    this.#due.add(slot);
    if (this.#retry === undefined) this.#sendDue();
  }

  /** Must be called for each receipt of the client. */
  confirmed(): void {
    this.#window.confirmed();
    this.#sendDue();
  }

  #later(ms: number): void {
    this.#retry ??= this.#context.clock.timer(ms, () => {
      this.#retry = undefined;
      this.#sendDue();
    });
  }

  #sendDue(): void {
    const outbox = this.#outbox, { gate, publication, receipt } = outbox.protocol;
    if (!this.#isReady || this.#isSending || !outbox.open || publication === undefined) return;
    this.#isSending = true;
    for (const slot of this.#due) {
      if (receipt !== undefined && !this.#window.hasRoom()) break;
      if (
        outbox.isHeld || (outbox.essentialBytes >= QUEUED_BYTES_MAX && this.#queuedBytes >= OWN_BYTES) ||
        !this.#context.memory.makeRoom(MESSAGE_MEMORY_BYTES, false)
      ) {
        this.#later(RETRY_MS);
        break;
      }
      if (gate?.isOpen(slot.audience) === false) this.#later(RETRY_MS);
      else {
        this.#due.delete(slot);
        const value = slot.takeFor(this);
        if (value instanceof NoValue) this.#sendDeletion(value);
        else if (value !== undefined && value.copies.to.except !== this.#connectionId) this.#send(value);
      }
    }
    this.#isSending = false;
  }

  #sendDeletion({ head }: NoValue): void {
    const frame = this.#outbox.protocol.valueDeleted?.(head);
    if (frame !== undefined) this.#queue(frame, frame.length);
  }

  #queue(frame: Frame, bytes: number): void {
    if (this.#outbox.offer(frame, bytes)) return;
    const memoryBytes = bytes + MESSAGE_MEMORY_BYTES;
    this.#queuedBytes += memoryBytes;
    this.#outbox.send(frame, bytes, () => this.#queuedBytes -= memoryBytes, Infinity, false);
  }

  #send(value: Value): void {
    const outbox = this.#outbox, { receipt } = outbox.protocol;
    let { frame, bytes } = value.copies.for(outbox.protocol) as SizedFrame;
    // An SDK without receipts drops a number below one that it has seen, in any channel.
    if (frame === value.relayed && receipt === undefined) {
      const { numbering } = this.#context, { data, channel, info } = value.frame;
      const head = { origin: numbering.origin, number: ++numbering.last, channel, info };
      frame = concatBytes(encodePublicationHead(head, typeof data === "string"), value.payload);
      bytes = frame.byteLength;
    }
    this.#queue(frame, bytes);
    if (receipt !== undefined && this.#window.sent(bytes)) this.#queue(receipt, receipt.length);
  }
}
