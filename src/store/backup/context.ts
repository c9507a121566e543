import type { Clock } from "../../lib/clock.ts";
import type { Logger } from "../../lib/logger.ts";
import type { Random } from "../../lib/random.ts";
import { ALL_PREFIXES, type LogArchive, type LogSummary, surveyAll } from "../log/archive.ts";
import { SOCKET_IO_PREFIX } from "../log/names.ts";
import type { LogStore } from "../log/store.ts";
import type { StateArchive } from "../../raft/state_machine.ts";

/** What backups need of a node. `action` completes "cannot …" in errors. */
export interface BackupContext {
  readonly logs: {
    readonly store: Pick<LogStore, "read">;
    readonly archive: LogArchive;
    stateArchive(action: string): StateArchive | undefined;
    demandStore(action: string): void;
    demandStateStore(action: string): void;
  };
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  /** Resolves when this node knows its peers. Rejects with `not-running`. */
  joined(action: string): Promise<unknown>;
}

/** Yields all logs, histories and inboxes of the application, in pages. */
export async function* applicationLogs({ logs, clock }: BackupContext): AsyncGenerator<LogSummary[], void> {
  for await (const page of surveyAll(logs.archive, clock, ALL_PREFIXES)) {
    yield page.filter(({ name }) => !name.startsWith(SOCKET_IO_PREFIX));
  }
}
