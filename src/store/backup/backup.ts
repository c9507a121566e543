import { restoring } from "../../lib/errors.ts";
import { checkOptions } from "../../lib/option_rules.ts";
import { Scheduler } from "../../lib/load/scheduler.ts";
import { piecesOf } from "../log/pieces.ts";
import { collectAfter } from "../../lib/runtime/garbage.ts";
import { applicationLogs, type BackupContext } from "./context.ts";
import type { BackupOptions } from "./contract.ts";
import { type BackupRecord, RecordWriter } from "./format.ts";
import { BackupTally } from "./tally.ts";

const ACTION = "take a backup";
const CHUNK_BYTES = 65_536;
/** About what the format adds to a log, an entry and a key. */
const OVERHEAD_BYTES = { log: 160, entry: 8, key: 12 };

/** See `Cluster.backup()`. Throws `invalid-option`. */
export function backup(context: BackupContext, options: BackupOptions = {}): ReadableStream<Uint8Array> {
  checkOptions<BackupOptions>(options, {
    onProgress: [(value) => typeof value === "function", "a function"],
  });
  const chunks = chunksOf(context, options);
  return new ReadableStream<Uint8Array>({
    async pull(controller) {
      const { done, value } = await chunks.next();
      if (done) controller.close();
      else controller.enqueue(value);
    },
    cancel: () => void chunks.return(),
  }, { highWaterMark: 0 });
}

async function* chunksOf(
  context: BackupContext,
  { onProgress }: BackupOptions,
): AsyncGenerator<Uint8Array, void> {
  const writer = new RecordWriter(), tally = new BackupTally(), scheduler = Scheduler.of(context.clock);
  let bytes = 0;
  for await (const record of recordsOf(context)) {
    writer.add(record);
    tally.add(record);
    if (writer.length < CHUNK_BYTES && record.kind !== "end") continue;
    const chunk = writer.take();
    bytes += chunk.byteLength;
    onProgress?.(tally.progress(bytes));
    yield chunk;
    collectAfter(chunk.byteLength);
    // A node's own copy answers without any I/O, so a fast reader would block the node.
    scheduler.spend(chunk.byteLength >> 5);
    await scheduler.pause();
  }
}

async function* recordsOf(context: BackupContext): AsyncGenerator<BackupRecord, void> {
  const { logs, clock } = context;
  await context.joined(ACTION);
  const createdAt = Math.floor(clock.wallTime());
  const { counter = 0, values = [] } = await logs.stateArchive(ACTION)?.read() ?? {};
  if (await logs.archive.holding() !== "free") throw restoring(ACTION);
  let totalBytes = 0;
  for (const { key, value } of values) totalBytes += OVERHEAD_BYTES.key + key.length + value.byteLength;
  for await (const page of applicationLogs(context)) {
    for (const { name, entries, bytes } of page) {
      totalBytes += OVERHEAD_BYTES.log + name.length + entries * OVERHEAD_BYTES.entry + bytes;
    }
  }
  yield { kind: "header", createdAt, totalBytes, keys: values.length, counter };
  for (const { key, value } of values) yield { kind: "key", key, value };
  for await (const page of applicationLogs(context)) {
    for await (const { name, piece } of piecesOf(logs, clock, page)) {
      yield piece === null ? { kind: "drop", name } : { kind: "piece", name, piece };
    }
  }
  yield { kind: "end" };
}
