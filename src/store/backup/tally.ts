import { isMessage } from "../log/deletions.ts";
import type { BackupProgress, BackupSummary } from "./contract.ts";
import type { BackupRecord } from "./format.ts";

/** Counts what the records of a backup have. */
export class BackupTally {
  #header = { createdAt: 0, totalBytes: 0 };
  readonly #counts = { logs: 0, entries: 0, keys: 0 };
  /** The entries of the log that is not complete yet. */
  #pending = 0;

  add(record: BackupRecord): void {
    if (record.kind === "header") this.#header = record;
    if (record.kind === "key") this.#counts.keys++;
    if (record.kind !== "piece") return;
    const { image, entries, isLast } = record.piece;
    if (image !== undefined) this.#pending = 0;
    for (const entry of entries) if (isMessage(entry)) this.#pending++;
    if (!isLast) return;
    this.#counts.logs++;
    this.#counts.entries += this.#pending;
  }

  summary(bytes: number): BackupSummary {
    return { createdAt: this.#header.createdAt, ...this.#counts, bytes };
  }

  progress(bytes: number): BackupProgress {
    return { ...this.summary(bytes), totalBytes: this.#header.totalBytes };
  }
}
