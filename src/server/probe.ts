/** Answers the probes of SDK clients: see protocol/sdk/probe.ts. A probe needs no credentials, and registers nothing. */
import { CLOSE } from "../lib/net/close_codes.ts";
import { NO_EVENTS } from "../lib/net/socket.ts";
import type { Node } from "../node/node.ts";
import { encodeProbeAnswer, probeIn } from "../protocol/sdk/probe.ts";
import { refusalOfUrl } from "./gateway/admission.ts";
import type { OpenSocket } from "./sockets/contract.ts";

/** Returns undefined unless `url` is that of a probe. */
export function probeOpener({ links, cutOff }: Node, url: string): OpenSocket | undefined {
  const probe = refusalOfUrl(url) === undefined ? probeIn(url) : undefined;
  if (probe === undefined) return undefined;
  return (socket) => {
    // A node that this one has never met may belong to another cluster behind another URL of the client.
    const isLost = links.peer(probe.nodeId)?.status === "down";
    void cutOff.evidence.give(probe.challenge).then((evidence) =>
      socket.close(CLOSE.probed, encodeProbeAnswer({ isLost, evidence }))
    );
    return NO_EVENTS;
  };
}
