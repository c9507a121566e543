import type { Clock } from "../../lib/clock.ts";
import { entered } from "../../lib/load/ledger.ts";
import { CLIENT_MEMORY_DEFAULTS, ClientMemory, type ClientMemoryOptions } from "./client_memory.ts";
import { closeSink, Outbox, OUTBOX_DEFAULTS, type OutboxCounters, type OutboxOptions } from "./outbox.ts";
import type { ConnectionSink } from "./sink.ts";

/** Opens the outboxes of this node's own connections, and counts what all of them send. */
export class Outboxes {
  /** Totals across all outboxes created by `open()`. */
  readonly counters: OutboxCounters = { messagesOut: 0, bytesOut: 0, queuedBytes: 0, slowConsumers: 0 };
  /** The memory budget that the messages in all outboxes share. */
  readonly memory: ClientMemory;
  /**
   * The memory for streams to all clients of this node. It is separate from `memory`, because streams reserve
   * more memory than they use. If both shared one limit, these unused reservations would crowd out messages.
   */
  readonly streamMemory: ClientMemory;
  /**
   * The outboxes given to `keep()`, by their sinks. This is a WeakMap, because `socketClosed()` is not
   * guaranteed to be called for every sink.
   */
  readonly #replaced = new WeakMap<ConnectionSink, Outbox>();
  readonly #clock: Pick<Clock, "now" | "timer">;
  readonly #options: OutboxOptions;

  constructor(
    clock: Pick<Clock, "now" | "timer">,
    options: Partial<OutboxOptions & ClientMemoryOptions> = {},
  ) {
    this.#clock = clock;
    this.#options = { ...OUTBOX_DEFAULTS, ...options };
    const { clientBytesMax } = { ...CLIENT_MEMORY_DEFAULTS, ...options };
    this.memory = entered("outboxes", new ClientMemory(clientBytesMax / 2, clock));
    this.streamMemory = entered("streams", new ClientMemory(clientBytesMax / 2, clock));
  }

  open(sink: ConnectionSink): Outbox {
    return new Outbox(sink, this.#clock, this.#options, this.counters, this.memory);
  }

  /**
   * Closes a connection's socket after a newer connection has taken over the id. Queued messages end with the
   * outcome `closed`. Messages that are already in the socket's buffer may still be sent. Their outcomes are
   * reported in `socketClosed()` at the latest.
   */
  replace(outbox: Outbox, code: number, reason: string): void {
    outbox.retire();
    this.keep(outbox);
    closeSink(outbox.sink, code, reason);
  }

  /** Makes `socketClosed()` find the outbox of a connection that is no longer registered. */
  keep(outbox: Outbox): void {
    this.#replaced.set(outbox.sink, outbox);
  }

  /**
   * Must be called when a socket has closed. If `replace()` closed the socket, reports the outcomes of the
   * messages that were still in the socket's buffer.
   */
  socketClosed(sink: ConnectionSink): void {
    this.#replaced.get(sink)?.closed();
  }
}
