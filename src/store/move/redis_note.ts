/**
 * A file in `dataDir` which says that the folder's cluster keeps its logs in Redis without having moved them. It is no
 * Raft command, because release 0.3 could then neither join the cluster nor open the folder. Only its name counts.
 */
import { FlotillaError, reasonOf } from "../../lib/errors.ts";
import type { Logger } from "../../lib/logger.ts";
import { hasFile, putFile } from "../../raft/storage/folder.ts";

const NOTE_FILE = "logs-in-redis";
const TEXT =
  "1\nThe cluster of this folder keeps its logs in Redis. Delete this file if it no longer does.\n";

export class RedisNote {
  readonly #dataDir: string;
  readonly #logger: Logger;
  #exists: boolean;

  constructor(dataDir: string, logger: Logger) {
    this.#dataDir = dataDir;
    this.#logger = logger;
    this.#exists = hasFile(dataDir, NOTE_FILE);
  }

  get exists(): boolean {
    return this.#exists &&= hasFile(this.#dataDir, NOTE_FILE);
  }

  /** For a node without a Redis: throws `invalid-option` if there is a note. No move would keep what it confirms. */
  demandNone(): void {
    if (!this.exists) return;
    throw new FlotillaError(
      "invalid-option",
      `the cluster in ${
        JSON.stringify(this.#dataDir)
      } has kept its logs in Redis, and this node has no Redis: give it ` +
        `logs.store (--logs) or engine (--engine) again, or delete the file ${NOTE_FILE} there to do without those logs`,
    );
  }

  set(exists: boolean): void {
    try {
      if (this.exists !== exists) putFile(this.#dataDir, NOTE_FILE, exists ? TEXT : null);
      this.#exists = exists;
    } catch (thrown) {
      this.#logger.warn("cannot note in dataDir where the logs are", { reason: reasonOf(thrown) });
    }
  }
}
