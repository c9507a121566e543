import { isBytes } from "../../lib/bytes.ts";
import { FlotillaError, reasonOf, shown } from "../../lib/errors.ts";
import { onAbort } from "../../lib/on_abort.ts";

export type BackupSource = ReadableStream<Uint8Array> | AsyncIterable<Uint8Array>;

export interface OpenSource {
  /** Resolves with undefined at the end. Rejects with `aborted` if the source fails or the signal fires. */
  pull(): Promise<Uint8Array | undefined>;
  close(): void;
}

/** Throws `invalid-option`. */
export function openSource(source: BackupSource, signal: AbortSignal | undefined): OpenSource {
  const chunks = iteratorOf(source);
  return {
    async pull() {
      const { promise, resolve, reject } = Promise.withResolvers<IteratorResult<unknown>>();
      const abort = (): void => reject(new Error("the caller's signal has fired"));
      const stopListening = onAbort(signal, abort);
      if (signal?.aborted === true) abort();
      else chunks.next().then(resolve, reject);
      const { done, value } = await promise.finally(stopListening).catch((cause: unknown) => {
        const why = `it was interrupted (${reasonOf(cause)}); repeat the restore`;
        throw new FlotillaError("aborted", `cannot restore the backup: ${why}`, { cause });
      });
      if (done === true) return undefined;
      if (isBytes(value)) return value;
      throw new FlotillaError(
        "invalid-option",
        `cannot restore from chunks of the type ${typeof value}: read the file as bytes`,
      );
    },
    close: () => void chunks.return?.().catch(() => {}),
  };
}

function iteratorOf(source: BackupSource): AsyncIterator<unknown> {
  if (typeof source === "object" && source !== null) {
    if (!("getReader" in source)) {
      if (Symbol.asyncIterator in source) return source[Symbol.asyncIterator]();
    } else if (!source.locked) {
      const reader = source.getReader();
      return {
        next: () => reader.read() as Promise<IteratorResult<unknown>>,
        return: async () => ({ done: true, value: reader.releaseLock() }),
      };
    }
  }
  const rule =
    "pass an unlocked ReadableStream or an async iterable of bytes, such as createReadStream(file)";
  throw new FlotillaError("invalid-option", `cannot restore from ${shown(source)}: ${rule}`);
}
