/** Reads the POSTs of a listener's clients, and bounds the memory of those that are not handled yet. */
import { type Bytes, joinBytes } from "../../lib/bytes.ts";
import type { Timer } from "../../lib/clock.ts";
import { FlotillaError } from "../../lib/errors.ts";
import { onAbort } from "../../lib/on_abort.ts";
import type { BodyReader, ClientSettings } from "./contract.ts";
import { readShortBody, shortLengthOf } from "./short_body.ts";
import { UnfinishedMessages } from "./unfinished.ts";

/** What a request and each chunk of its body count in addition to their length, in bytes. */
const REQUEST_OVERHEAD_BYTES = 4_096;
const CHUNK_OVERHEAD_BYTES = 256;
/** So many bytes of a body, or its end, must arrive within `heartbeatTimeoutMs`. */
const PROGRESS_BYTES = 16_384;

export class PostedBodies implements BodyReader {
  readonly #settings: ClientSettings;
  readonly #held: UnfinishedMessages<() => void>;

  constructor(settings: ClientSettings) {
    this.#settings = settings;
    this.#held = new UnfinishedMessages(settings.limits.unfinishedBytes, (drop) => drop());
  }

  /** Sets how many bytes the owner of `drop` holds. Above `limits.unfinishedBytes`, the oldest owner must drop them. */
  hold(drop: () => void, bytes: number): void {
    this.#held.update(drop, { unfinishedBytes: bytes, hasFinished: bytes === 0 });
  }

  async during<Result>(
    request: Request,
    handle: (read: (bytesMax: number) => Promise<Bytes>, signal: AbortSignal) => Promise<Result>,
  ): Promise<Result> {
    const end = new AbortController();
    const drop = (): void =>
      end.abort(unreadable("backpressure", "too many bodies are on their way to this node"));
    const count = (bytes: number): void => {
      if (!end.signal.aborted) this.hold(drop, REQUEST_OVERHEAD_BYTES + bytes);
    };
    try {
      count(0);
      return await handle((bytesMax) => this.#read(request, bytesMax, count, end), end.signal);
    } finally {
      this.hold(drop, 0);
    }
  }

  async #read(
    request: Request,
    bytesMax: number,
    count: (bytes: number) => void,
    end: AbortController,
  ): Promise<Bytes> {
    const { clock, heartbeatTimeoutMs } = this.#settings, { signal } = end;
    const tooLarge = (): FlotillaError => unreadable("too-large", `it is longer than ${bytesMax} bytes`);
    if (Number(request.headers.get("content-length")) > bytesMax) throw tooLarge();
    signal.throwIfAborted();
    const shortLength = shortLengthOf(request);
    if (shortLength !== undefined) {
      count(shortLength);
      return await this.#readShort(request, end);
    }
    const { body } = request;
    if (body === null) return new Uint8Array();
    const reader = body.getReader(), chunks: Uint8Array[] = [];
    signal.addEventListener("abort", () => void reader.cancel().catch(() => undefined));
    const wait = (): Timer =>
      clock.timer(heartbeatTimeoutMs, () => end.abort(unreadable("malformed", "it arrives too slowly")));
    let timer = wait();
    try {
      for (let length = 0, due = PROGRESS_BYTES;;) {
        const { value } = await reader.read().catch(() => {
          throw unreadable("malformed", "it has broken off");
        });
        if (value !== undefined && (length += value.length) > bytesMax) end.abort(tooLarge());
        signal.throwIfAborted();
        if (value === undefined) return joinBytes(chunks);
        count(length + chunks.push(value) * CHUNK_OVERHEAD_BYTES);
        if (length < due) continue;
        due = length + PROGRESS_BYTES;
        timer.cancel();
        timer = wait();
      }
    } finally {
      timer.cancel();
    }
  }

  async #readShort(request: Request, end: AbortController): Promise<Bytes> {
    const { clock, heartbeatTimeoutMs } = this.#settings;
    const body = await new Promise<Bytes | undefined>((resolve) => {
      onAbort(end.signal, () => resolve(undefined));
      readShortBody(request, clock, heartbeatTimeoutMs)
        .then(resolve, () => end.abort(unreadable("malformed", "it has broken off")));
    });
    if (body === undefined) end.abort(unreadable("malformed", "it arrives too slowly"));
    end.signal.throwIfAborted();
    return body as Bytes;
  }
}

function unreadable(code: "too-large" | "backpressure" | "malformed", why: string): FlotillaError {
  return new FlotillaError(code, `cannot read the body of the request: ${why}`);
}
