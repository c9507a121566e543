import type { ClientMemory } from "../connection/client_memory.ts";
import type { Outbox } from "../connection/outbox.ts";
import type { Directory } from "../directory/directory.ts";
import type { Clock } from "../../lib/clock.ts";
import type { StreamReport } from "../../protocol/commands.ts";
import type { StreamsOptions } from "./contract.ts";
import { Outlet } from "./outlet.ts";
import type { StallWatch } from "./stall_watch.ts";

/** The state shared by all streams to this node's own connections, whichever node sends the streams. */
export class LocalStreams {
  readonly options: StreamsOptions;
  readonly clock: Clock;
  readonly stallWatch: StallWatch;
  /** The memory budget shared by all streams to this node's connections. */
  readonly memory: ClientMemory;
  readonly #directory: Pick<Directory, "outbox">;
  readonly #outlets = new Map<Outbox, Outlet>();
  #nextClientStream = 0;

  constructor(
    directory: Pick<Directory, "outbox">,
    clock: Clock,
    stallWatch: StallWatch,
    options: StreamsOptions,
    memory: ClientMemory,
  ) {
    this.#directory = directory;
    this.clock = clock;
    this.stallWatch = stallWatch;
    this.options = options;
    this.memory = memory;
  }

  /** The number of connections that have an open stream or unsent stream data. */
  get size(): number {
    return this.#outlets.size;
  }

  /** Returns the outbox of this node's own connection with that handle, if it is still registered. */
  outbox(handle: number): Outbox | undefined {
    return this.#directory.outbox(handle);
  }

  /** Returns the outlet of a connection, and creates it if there is none. The connection must be open. */
  outlet(outbox: Outbox): Outlet {
    let outlet = this.#outlets.get(outbox);
    if (outlet === undefined) {
      const over = (): void => void this.#outlets.delete(outbox);
      outlet = new Outlet(outbox, this.options.connectionStreamBytesMax, over);
      this.#outlets.set(outbox, outlet);
    }
    return outlet;
  }

  /** Whether a stream to the connection is open, or data of an earlier stream are still in its outbox. */
  isBusy(outbox: Outbox): boolean {
    return this.#outlets.has(outbox);
  }

  /** Allocates the number that identifies a stream to SDK clients. */
  nextClientStream(): number {
    const stream = this.#nextClientStream;
    this.#nextClientStream = (stream + 1) >>> 0;
    return stream;
  }

  /**
   * Handles a frame from an SDK client about one of its streams. Ignores frames about streams that have
   * ended.
   *
   * @throws FlotillaError `malformed` for a frame that breaks the protocol.
   */
  reported(outbox: Outbox, said: StreamReport): void {
    const stream = this.#outlets.get(outbox)?.framed.get(said.stream);
    if (stream === undefined) return;
    if (said.kind === "credit") stream.credited(said.bytes, said.chunks);
    else if (said.kind === "cancel") stream.cancelled(said.reason);
    else stream.finished();
  }
}
