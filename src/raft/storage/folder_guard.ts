/** Keeps a node from founding an empty cluster in a `dataDir` that has the data of another. */
import type { Clock } from "../../lib/clock.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { FOLDER_WAIT_MS, type NodeFile, SEVERAL_NODES } from "./folder.ts";
import type { RaftStorage } from "./storage.ts";

export interface FolderGuardContext {
  readonly dataDir: string;
  readonly clock: Clock;
  /** Stops the node. */
  fail(error: FlotillaError): void;
}

export class FolderGuard {
  readonly #context: FolderGuardContext;
  #deadline: number | undefined;

  constructor(context: FolderGuardContext) {
    this.#context = context;
  }

  /**
   * Says why this node must not found a cluster, or returns undefined if it may. While another node runs in the
   * folder, this one has `FOLDER_WAIT_MS` to find and join it. Otherwise, it fails.
   */
  obstacle(storage: RaftStorage): string | undefined {
    const { dataDir, clock, fail } = this.#context;
    const occupant = storage.occupant?.();
    if (occupant === undefined) return undefined;
    this.#deadline ??= clock.now() + FOLDER_WAIT_MS;
    const reason = reasonFor(occupant);
    if (occupant.state !== "busy" || clock.now() >= this.#deadline) {
      fail(
        new FlotillaError(
          "invalid-option",
          `cannot begin an empty store in ${JSON.stringify(dataDir)}: ${reason}`,
        ),
      );
    }
    return reason;
  }
}

function reasonFor({ state, nodeId, path }: NodeFile): string {
  if (state === "busy") {
    return `another node runs in this dataDir, and this one has not joined it; ${SEVERAL_NODES}`;
  }
  return `this dataDir has the data of node ${shown(nodeId)} in ${
    JSON.stringify(path)
  }; to continue with them, ` +
    "restart this node, without an id (nodeId, --id) or with that one; to begin anew, use an empty folder";
}
