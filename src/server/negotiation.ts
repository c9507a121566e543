/** Chooses a client's protocol by the subprotocols that its handshake offers. */
import type { Arrival } from "../gateway/opener.ts";
import { PLAIN } from "../protocol/plain/protocol.ts";
import { MOVE_SUBPROTOCOL, SUBPROTOCOL } from "../protocol/sdk/frames.ts";
import { SDK } from "../protocol/sdk/protocol.ts";

/** No protocol makes more offers. */
const OFFERS_MAX = 3;

export interface Negotiated extends Pick<Arrival, "protocol" | "isMoving"> {
  /** The subprotocol to answer with. A browser closes the connection unless it is one of its offers. */
  readonly subprotocol: string | undefined;
}

/** `header` is `Sec-WebSocket-Protocol`. `accepted` is the subprotocol with which an application has answered already. */
export function negotiate(header: string | null | undefined, accepted?: string): Negotiated {
  const offers = (header ?? "").split(",", OFFERS_MAX).map((offer) => offer.trim());
  const subprotocol = accepted || offers[0] || undefined, isSdk = subprotocol === SUBPROTOCOL;
  return { protocol: isSdk ? SDK : PLAIN, isMoving: isSdk && offers.includes(MOVE_SUBPROTOCOL), subprotocol };
}
