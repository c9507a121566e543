/** Sends a stream from one node to a client of another node, and measures the memory of both nodes. */
import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import type { DemoNode } from "./start_nodes.ts";

const PIECE_BYTES = 65_536;
const SAMPLE_MS = 50;
const MEBIBYTE = 1_048_576;

export interface Crossing {
  readonly outcome: string;
  readonly sentBytes: number;
  readonly receivedBytes: number;
  readonly ms: number;
  /** Peak memory growth in bytes: `[sending node, client's node]`. */
  readonly grownBytes: readonly [number, number];
}

/**
 * Uploads a stream of length `bytes` over HTTP to the node `from`. The client of the node `to` receives the
 * stream.
 */
export async function streamAcross(from: DemoNode, to: DemoNode, bytes: number): Promise<Crossing> {
  const before = [from, to].map(residentBytes);
  const peaks = [...before];
  const sample = setInterval(() => {
    [from, to].forEach((node, index) => peaks[index] = Math.max(peaks[index] ?? 0, residentBytes(node)));
  }, SAMPLE_MS);
  const startedAt = performance.now();
  const receivedBefore = to.receivedBytes;
  const answer = await from.stream(to.clientId, zeros(bytes), bytes);
  // `delivered` means that the bytes left the node. The client may still be reading them.
  await to.awaitBytes(receivedBefore + answer.bytes);
  const ms = performance.now() - startedAt;
  clearInterval(sample);
  const [sender = 0, owner = 0] = peaks.map((peak, index) => peak - (before[index] ?? 0));
  return {
    outcome: answer.outcome,
    sentBytes: answer.bytes,
    receivedBytes: to.receivedBytes - receivedBefore,
    ms,
    grownBytes: [sender, owner],
  };
}

export function mebibytes(bytes: number): string {
  return `${(bytes / MEBIBYTE).toFixed(0)} MiB`;
}

function* zeros(bytes: number): Iterable<Uint8Array> {
  for (let at = 0; at < bytes; at += PIECE_BYTES) yield new Uint8Array(Math.min(PIECE_BYTES, bytes - at));
}

/** Returns how much memory a node uses: from /proc, or from `ps` on systems without it. */
function residentBytes({ pid }: DemoNode): number {
  try {
    const [, kibibytes = "0"] = readFileSync(`/proc/${pid}/status`, "utf8").match(/^VmRSS:\s+(\d+)/m) ?? [];
    return Number(kibibytes) * 1_024;
  } catch {
    return Number(spawnSync("ps", ["-o", "rss=", "-p", String(pid)]).stdout ?? 0) * 1_024;
  }
}
