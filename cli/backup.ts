/** The commands `backup` and `restore`. */
import process from "node:process";
import type { BackupSummary } from "../mod.ts";
import { RecordReader } from "../src/store/backup/format.ts";
import { BackupTally } from "../src/store/backup/tally.ts";
import { FlotillaError } from "../src/lib/errors.ts";
import { bytesText } from "../src/node/observe/rates.ts";
import type { Api } from "./api.ts";
import { ProgressBar } from "./progress.ts";
import { EXIT, Failure, report } from "./terminal.ts";
import { upload } from "./upload.ts";
import { type Write, writeOutput, writeWhole } from "./whole_file.ts";

const contentsOf = ({ bytes, logs, entries, keys }: BackupSummary): string =>
  `${bytesText(bytes)}; logs and histories: ${logs}, entries: ${entries}, keys: ${keys}`;

export async function backup(api: Api, path: string, options: { json?: boolean }): Promise<void> {
  if (path === "-") return void await writeOutput((write) => download(api, write));
  const summary = await writeWhole(path, (write) => download(api, write));
  await report(options, summary, `Saved ${path} (${contentsOf(summary)}).`);
}

/** Checks each record on its way, because a proxy may end a broken response as if it were complete. */
async function download(api: Api, write: Write): Promise<BackupSummary> {
  const body = (await api.fetch("/api/backup", { isLong: true })).body?.getReader();
  const tally = new BackupTally(), bar = new ProgressBar();
  const reader = new RecordReader(async () => {
    const chunk = (await body?.read().catch(() => undefined))?.value;
    if (chunk !== undefined) await write(chunk);
    return chunk;
  });
  try {
    const header = await reader.header();
    tally.add(header);
    for (let record = await reader.next(); record.kind !== "end"; record = await reader.next()) {
      tally.add(record);
      bar.showBytes(reader.bytes, header.totalBytes);
    }
    bar.showBytes(reader.bytes, reader.bytes);
    return tally.summary(reader.bytes);
  } catch (thrown) {
    if (!(thrown instanceof FlotillaError)) throw thrown;
    throw new Failure(
      EXIT.failed,
      thrown.code === "unsupported"
        ? "The node writes a newer format of backups. Use the command of its release."
        : `The backup broke off or was damaged after ${
          bytesText(reader.bytes)
        }. See the log of the node at ${api.url}, and try again.`,
    );
  } finally {
    bar.end();
    await body?.cancel().catch(() => {});
  }
}

export async function restore(
  api: Api,
  path: string,
  options: { json?: boolean; only?: string },
): Promise<void> {
  if (path === "-" && process.stdin.isTTY) {
    throw new Failure(EXIT.usage, "Name a file, or pipe the backup in.");
  }
  // After this answer, a lost connection is no wrong address.
  await api.json("/api/cluster");
  const summary = await upload(
    path === "-" ? null : path,
    (body, totalBytes) =>
      api.json<BackupSummary>("/api/backup", {
        method: "PUT",
        type: "application/octet-stream",
        // Without a length, `Deno.serve` reads a body faster than its handler does.
        headers: totalBytes === undefined ? {} : { "content-length": `${totalBytes}` },
        query: { only: options.only },
        body,
        isLong: true,
      }).catch((failure: Failure) => {
        if (failure.exitCode !== EXIT.unreachable) throw failure;
        const remedy = "Repeat it, directly at a node; until then, the cluster may refuse writes.";
        throw new Failure(EXIT.unreachable, `The restore was cut off, by the node or by a proxy. ${remedy}`);
      }),
  );
  await report(
    options,
    summary,
    `Restored the backup of ${new Date(summary.createdAt).toISOString()} (${contentsOf(summary)}).`,
  );
}
