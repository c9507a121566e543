/** Temporary folders and files for the tests of Raft's storage. */
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { silentLogger } from "../../../src/lib/logger.ts";
import { systemRandom } from "../../../src/lib/random.ts";
import { openSqliteStorage } from "../../../src/raft/storage/sqlite.ts";
import type { RaftStorage } from "../../../src/raft/storage/storage.ts";

const made: string[] = [];

export function emptyFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), "flotilla-raft-"));
  made.push(folder);
  return folder;
}

/** Removes every folder that this module created. Call it in `afterAll`. */
export function removeFolders(): void {
  for (const folder of made.splice(0)) rmSync(folder, { recursive: true, force: true });
}

export function openIn(dataDir: string, nodeId = "a", hasFailed = false): Promise<RaftStorage> {
  return openSqliteStorage({ dataDir, nodeId, random: systemRandom, logger: silentLogger, hasFailed });
}

/**
 * Returns the name and the content of the nodes' files in `folder`. Do not call this while a storage in the folder
 * is open: reading its files would release SQLite's locks.
 */
export function filesIn(folder: string): Record<string, string> {
  return Object.fromEntries(
    readdirSync(folder).filter((name) => name !== "flotilla.index").sort().map((
      name,
    ) => [name, readFileSync(join(folder, name)).toString("base64")]),
  );
}
