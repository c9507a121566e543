/**
 * A probe asks whichever node answers a client's URL about the node that has the client. It is a handshake with three
 * parameters, which the node answers by closing the socket:
 *
 *   ?id=                 empty, so that a node which knows no probes refuses the handshake
 *   &flotilla-probe=     the nodeId of the client's node
 *   &flotilla-challenge= a challenge of that node, or nothing
 *
 * The close code is `CLOSE.probed`. The reason is 1 if the client's node is lost, else 0, followed by the evidence.
 */
import { withParameters } from "../../lib/query.ts";

const [NODE, CHALLENGE] = ["flotilla-probe", "flotilla-challenge"];

export interface Probe {
  readonly nodeId: string;
  readonly challenge: string;
}

export interface ProbeAnswer {
  /** Whether the answering node takes the client's node to be down. */
  readonly isLost: boolean;
  /** Empty if the answering node can give none for the challenge. */
  readonly evidence: string;
}

export function probeUrl(url: URL, { nodeId, challenge }: Probe): URL {
  return withParameters(url, `${new URLSearchParams({ id: "", [NODE]: nodeId, [CHALLENGE]: challenge })}`);
}

/** Returns undefined for the URL of an ordinary handshake. */
export function probeIn(url: string): Probe | undefined {
  if (!url.includes(NODE)) return undefined;
  const { searchParams } = new URL(url), nodeId = searchParams.get(NODE);
  return nodeId === null ? undefined : { nodeId, challenge: searchParams.get(CHALLENGE) ?? "" };
}

export function encodeProbeAnswer({ isLost, evidence }: ProbeAnswer): string {
  return `${Number(isLost)}${evidence}`;
}

export function decodeProbeAnswer(reason: string): ProbeAnswer {
  return { isLost: reason.startsWith("1"), evidence: reason.slice(1) };
}
