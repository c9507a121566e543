/**
 * Parses the server-sent events from an HTTP gateway to Redis. Supports only events with a single data line.
 */

/** The maximum line length, in UTF-16 code units. Messages between nodes are shorter. */
const LINE_LENGTH_MAX = 1_048_576;

/**
 * Calls `data` with the data of each event. Resolves with true when the stream has ended or `signal` has
 * aborted. Resolves with false when a line is too long, without reading the rest. Rejects when the stream
 * breaks.
 */
export async function readEvents(
  body: ReadableStream<Uint8Array>,
  data: (text: string) => void,
  signal?: AbortSignal,
): Promise<boolean> {
  const reader = body.getReader();
  const end = (): Promise<void> => reader.cancel().catch(() => undefined);
  // Cancels the reader on abort. Passing the signal to `fetch` is not enough: on Deno 2.9.5, an abort may
  // leave the response body open if a garbage collection has run.
  signal?.addEventListener("abort", end, { once: true });
  if (signal?.aborted === true) void end();
  const decoder = new TextDecoder();
  let rest = "";
  try {
    for (;;) {
      const { value, done } = await reader.read();
      if (done) return true;
      rest += decoder.decode(value, { stream: true });
      let from = 0;
      for (let end = rest.indexOf("\n"); end >= 0; end = rest.indexOf("\n", from)) {
        if (end - from > LINE_LENGTH_MAX) return false;
        const line = rest.slice(from, end).replace(/\r$/, "");
        from = end + 1;
        if (line.startsWith("data:")) data(line.slice(line[5] === " " ? 6 : 5));
      }
      rest = rest.slice(from);
      if (rest.length > LINE_LENGTH_MAX) return false;
    }
  } finally {
    signal?.removeEventListener("abort", end);
    await end();
  }
}
