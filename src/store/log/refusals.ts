import { FlotillaError, hasCode, hasReason, shown } from "../../lib/errors.ts";
import { asWarning, type Warning } from "../../lib/warning.ts";
import { REMEDIES } from "./fullness.ts";
import type { ProducerMark, Written } from "./store.ts";

/** Whether the store may answer if it is asked again. */
export function isPassing(thrown: unknown): boolean {
  return (["no-leader", "unavailable", "timeout", "backpressure"] as const).some((code) =>
    hasCode(thrown, code)
  );
}

export const FOREIGN_STORE: Warning = asWarning(
  "the data in Redis belong to a cluster with another secret: give each cluster its own clusterName " +
    "(--cluster-name). Change a secret in rounds, beginning with the old and the new one. If the old one is lost, " +
    "stop the old nodes, and start the new ones once with adoptStore (--adopt-store)",
);

/** Whether the store refuses this node until an operator steps in. */
export function isForeignStore(thrown: unknown): boolean {
  return hasReason(thrown, "foreign-store");
}

/**
 * Returns the offset of an append that was done, now or before. A log knows only that of a producer's latest append.
 * Throws if the append was refused. `action` completes "cannot …" in the error.
 */
export function offsetOfAppend(written: Written, action: string, mark?: ProducerMark): string | undefined {
  const { outcome, offset, producer: latest } = written, id = shown(mark?.id);
  const refuse = (code: FlotillaError["code"], why: string): never => {
    throw new FlotillaError(code, `cannot ${action}: ${why}`);
  };
  switch (outcome) {
    case "done":
    case "exists":
      return offset;
    case "duplicate": {
      const isLatest = latest?.sequence === mark?.sequence;
      const known = isLatest ? latest?.checksum : mark?.sequence === 0 ? latest?.firstChecksum : undefined;
      if (known === undefined || known === mark?.checksum) return isLatest ? latest?.offset : undefined;
      const remedy = "give each producer its own id, and raise its epoch when it restarts";
      return refuse(
        "conflict",
        `the producer ${id} has appended other data as sequence ${mark?.sequence}; ${remedy}`,
      );
    }
    case "held":
      return refuse("conflict", "another producer is writing it");
    case "fenced":
      return refuse("conflict", `another producer with the id ${id} has the higher epoch ${latest?.epoch}`);
    case "gap": {
      const expected = latest !== undefined && latest.epoch === mark?.epoch ? latest.sequence + 1 : 0;
      return refuse(
        "conflict",
        `the producer ${id} must continue with sequence ${expected}, not ${mark?.sequence}`,
      );
    }
    case "wrong-type":
    case "out-of-order":
      return refuse("conflict", "the content type or the order does not fit the log");
    case "not-found":
      return refuse("not-found", "it does not exist");
    case "closed":
      return refuse("closed", "it is closed");
    case "full":
      if (written.isOutOfMemory === true) refuse("store-full", `Redis is full; ${REMEDIES.maxmemory}`);
      return refuse(
        "store-full",
        written.isCrowded === true
          ? `the store has too many logs and histories; ${REMEDIES.count}`
          : `the store is full; ${REMEDIES.bytes} or, with Redis, its maxmemory`,
      );
  }
}

/** Returns false if another restore has taken over. Throws if the store has refused the step for another reason. */
export function isRestoreStepDone(written: Written, name: string): boolean {
  const { outcome } = written;
  if (outcome === "done" || outcome === "fenced") return outcome === "done";
  const action = `restore the log ${shown(name)}`;
  if (outcome === "full") offsetOfAppend(written, action);
  throw new FlotillaError(
    "conflict",
    `cannot ${action}: the store has lost a part of it; repeat the restore`,
  );
}

/** Throws `too-large` if an append has more than `appendBytesMax` bytes. */
export function checkAppendBytes(bytes: number, appendBytesMax: number, action: string): void {
  if (bytes <= appendBytesMax) return;
  const why =
    `it has ${bytes} bytes, and logs.appendBytesMax is ${appendBytesMax}; split it, or raise the limit`;
  throw new FlotillaError("too-large", `cannot ${action}: ${why}`);
}

/** Returns the error that a client may see. Those of a store may name its servers, nodes and files. */
export function withoutDetails<Thrown>(thrown: Thrown): Thrown | FlotillaError {
  const codes = ["unavailable", "timeout", "unsupported", "no-leader", "storage-failed"];
  if (!(thrown instanceof FlotillaError) || !codes.includes(thrown.code)) return thrown;
  return new FlotillaError(thrown.code, "cannot use a log or a history: its store is out of service");
}
