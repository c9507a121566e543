import { CLOSE } from "../lib/net/close_codes.ts";
import { MOVE_SUBPROTOCOL, SUBPROTOCOL } from "../protocol/sdk/frames.ts";
import { decodeProbeAnswer, type ProbeAnswer } from "../protocol/sdk/probe.ts";
import type { ClientSettings } from "./contract.ts";

/** A balancer may hand a probe to the dead host. The next one has a better chance than this one's retries. */
const PROBE_MS_MAX = 3_000;

/** Opens the URL of a probe. Resolves with undefined if no node answers it in time. Never rejects. */
export function probe(url: URL, { WebSocket, clock }: ClientSettings): Promise<ProbeAnswer | undefined> {
  return new Promise<ProbeAnswer | undefined>((resolve) => {
    // A node that knows no probes then waits for a ticket, and does not replace the client's connection.
    const webSocket = new WebSocket(url.href, [SUBPROTOCOL, MOVE_SUBPROTOCOL]);
    const timer = clock.timer(PROBE_MS_MAX, () => {
      resolve(undefined);
      webSocket.close();
    });
    webSocket.addEventListener("error", () => {});
    webSocket.addEventListener("close", ({ code, reason }) => {
      timer.cancel();
      resolve(code === CLOSE.probed ? decodeProbeAnswer(String(reason)) : undefined);
    });
  }).catch(() => undefined);
}
