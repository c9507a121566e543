import { open } from "node:fs/promises";
import process from "node:process";
import { fileProblem } from "./files.ts";
import { ProgressBar } from "./progress.ts";
import { EXIT, Failure } from "./terminal.ts";

const CHUNK_BYTES = 262_144;

/** Lets `send` read a file, or the standard input if `path` is null, and shows the progress. Pipes have no `totalBytes`. */
export async function upload<Answer>(
  path: string | null,
  send: (body: ReadableStream<Uint8Array>, totalBytes: number | undefined) => Promise<Answer>,
): Promise<Answer> {
  const unreadable = (thrown: unknown): Failure =>
    new Failure(EXIT.usage, `Cannot read ${path ?? "the input"}: ${fileProblem(thrown)}.`);
  const file = path === null
    ? undefined
    : await open(path).catch((thrown) => Promise.reject(unreadable(thrown)));
  const stats = await file?.stat(), totalBytes = stats?.isFile() ? stats.size : undefined;
  const source = file?.createReadStream({ highWaterMark: CHUNK_BYTES }) ?? process.stdin,
    bar = new ProgressBar();
  let bytes = 0, failure: Failure | undefined;
  try {
    if (stats?.isDirectory()) throw unreadable({ code: "EISDIR" });
    const chunks: AsyncIterator<Uint8Array> = source[Symbol.asyncIterator]();
    const body = new ReadableStream<Uint8Array>({
      async pull(controller) {
        const { done, value } = await chunks.next().catch((thrown) =>
          Promise.reject(failure = unreadable(thrown))
        );
        if (done) return controller.close();
        bar.showBytes(bytes += value.length, totalBytes);
        controller.enqueue(value);
      },
    });
    return await send(body, totalBytes).catch((thrown) => Promise.reject(failure ?? thrown));
  } finally {
    bar.end();
    source.destroy();
  }
}
