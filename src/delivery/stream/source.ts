/** Converts each kind of `StreamSource` into a `ReadableStream`. */
import { type FlotillaError, shown } from "../../lib/errors.ts";
import { utf8Length } from "../../lib/codec/utf8_length.ts";
import { invalid } from "./checks.ts";
import type { StreamOptions } from "./contract.ts";
import type { StreamData } from "./cutter.ts";

/**
 * What a call can send as a stream:
 * - a `ReadableStream`, an iterable or an async iterable that yields bytes (`Uint8Array`) or text, for example
 *   a generator or a readable stream of Node
 * - a `Blob` or `File`
 * - a `Response` or `Request`, whose body is sent
 * - text or bytes
 *
 * A generator may reuse its buffer. The bytes of other sources are not copied, and must not change once they are given.
 */
export type StreamSource =
  | ReadableStream<StreamData>
  | AsyncIterable<StreamData>
  | Iterable<StreamData>
  | Blob
  | Pick<Response, "body" | "bodyUsed">
  | Uint8Array;

/** An unread source, and the options derived from it, such as the length of a `Blob`. */
export interface OpenedSource extends Pick<StreamOptions, "totalBytes" | "messageType"> {
  readonly readable: ReadableStream<StreamData>;
}

/** The methods of a Node.js `Readable` that `from()` calls. */
interface NodeStream {
  on(event: "error", listener: () => void): void;
  destroy(): void;
}

/**
 * Returns `source` as a `ReadableStream`. Throws `invalid-option` for a value that is not a source, or a
 * source that something else already reads.
 */
export function openSource(source: StreamSource): OpenedSource {
  // Wraps a string in an array, because iterating over the string would yield one character at a time.
  if (typeof source === "string") {
    return { readable: from([source]), totalBytes: utf8Length(source), messageType: "text" };
  }
  if (typeof source !== "object" || source === null) throw unusable(source);
  if (source instanceof Uint8Array) return { readable: from([source]), totalBytes: source.byteLength };
  if (source instanceof ReadableStream) return { readable: unlocked(source) };
  if (source instanceof Blob) {
    // Bun reports a size of Infinity for files without a length, such as its standard input.
    return { readable: source.stream(), totalBytes: source.size === Infinity ? undefined : source.size };
  }
  // Detects a Request or Response without `instanceof`, because servers and libraries have their own versions
  // of these classes.
  if ("bodyUsed" in source) {
    if (source.bodyUsed) throw invalid("the body of the source was read already");
    return { readable: source.body === null ? from([]) : unlocked(source.body) };
  }
  return { readable: from(source) };
}

/**
 * Like `ReadableStream.from()`, which Bun's type definitions lack. If `source` is a Node.js stream,
 * cancelling the returned stream also destroys `source`.
 */
function from(source: AsyncIterable<StreamData> | Iterable<StreamData>): ReadableStream<StreamData> {
  const iterator = iteratorOf(source);
  const nodeStream = "destroy" in source && "on" in source ? source as NodeStream : undefined;
  // Without a listener, an error that occurs before the stream is read would end the process. The iterator
  // reports the error later.
  nodeStream?.on("error", () => {});
  // A generator that reads a file or a device commonly yields the same buffer each time.
  const mayReuse = nodeStream === undefined && !Array.isArray(source);
  return new ReadableStream({
    async pull(controller) {
      const { done, value } = await iterator.next();
      if (done === true) return controller.close();
      const piece = await value;
      controller.enqueue(mayReuse && piece instanceof Uint8Array ? new Uint8Array(piece) : piece);
    },
    async cancel() {
      // For a Node.js stream, the iterator's `return()` would wait for the next data. `destroy()` does not.
      if (nodeStream !== undefined) nodeStream.destroy();
      else await iterator.return?.();
    },
  }, { highWaterMark: 0 });
}

function iteratorOf(
  source: AsyncIterable<StreamData> | Iterable<StreamData>,
): AsyncIterator<StreamData> | Iterator<StreamData> {
  if (Symbol.asyncIterator in source) return source[Symbol.asyncIterator]();
  if (Symbol.iterator in source) return source[Symbol.iterator]();
  throw unusable(source);
}

function unlocked<Data extends StreamData>(readable: ReadableStream<Data>): ReadableStream<Data> {
  if (readable.locked) throw invalid("the source is locked, because something else reads it");
  return readable;
}

function unusable(source: unknown): FlotillaError {
  const kinds = "a ReadableStream, an iterable, a Blob, a Response, a Request, text or bytes";
  return invalid(`the source must be ${kinds}, not ${shown(source)}`);
}
