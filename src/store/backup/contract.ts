/** What applications see of backups. */

export interface BackupSummary {
  /** When the backup began, in milliseconds since the Unix epoch. */
  readonly createdAt: number;
  /** How many logs, histories and inboxes were copied, and their entries. */
  readonly logs: number;
  readonly entries: number;
  /** How many keys of the shared state were copied. */
  readonly keys: number;
  /** How many bytes of the backup were written or read. */
  readonly bytes: number;
}

export interface BackupProgress extends BackupSummary {
  /** An estimate of the backup's size. `bytes` may end a little below or above it. */
  readonly totalBytes: number;
}

export interface BackupOptions {
  /** Called before each chunk of the backup. */
  readonly onProgress?: ((progress: BackupProgress) => void) | undefined;
}

export interface RestoreOptions {
  /** Restores only the shared state, or only the logs, histories and inboxes. Only that part must be empty. Default: both. */
  readonly only?: "state" | "logs" | undefined;
  /** Called after about each MiB, and at the end. */
  readonly onProgress?: ((progress: BackupProgress) => void) | undefined;
  /** Interrupts the restore. */
  readonly signal?: AbortSignal | undefined;
}
