import { FRAME_TARGETS_MAX } from "./contract.ts";
import type { Call, Delivery } from "./delivery.ts";
import type { PeerCalls } from "./peer_calls.ts";

/** Collects calls, so that those with the same message for the same peer share frames. */
export class Handover {
  /** The first call to each connection is in the first round, and so on. That keeps their order. */
  readonly #rounds: Map<PeerCalls, Map<Delivery, Call[]>>[] = [];

  /** `round` counts the earlier calls to the same connection. */
  add(peer: PeerCalls, call: Call, round: number): void {
    const byPeer = this.#rounds[round] ??= new Map(),
      byDelivery = byPeer.get(peer) ?? new Map<Delivery, Call[]>();
    const calls = byDelivery.get(call.delivery) ?? [];
    calls.push(call);
    byPeer.set(peer, byDelivery.set(call.delivery, calls));
  }

  flush(): void {
    for (const byPeer of this.#rounds.splice(0)) {
      for (const [peer, byDelivery] of byPeer ?? []) {
        for (const calls of byDelivery.values()) {
          handAll(
            peer,
            calls.filter(({ outcome }) => outcome === undefined),
          );
        }
      }
    }
  }
}

/** Hands calls with the same message to a peer, in as few frames as possible. */
export function handAll(peer: PeerCalls, calls: readonly Call[]): void {
  for (let start = 0; start < calls.length; start += FRAME_TARGETS_MAX) {
    peer.hand(calls.slice(start, start + FRAME_TARGETS_MAX));
  }
}
