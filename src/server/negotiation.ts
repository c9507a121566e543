/** Chooses a client's protocol by the subprotocols that its handshake offers. */
import type { Arrival } from "./gateway/opener.ts";
import { PLAIN } from "../protocol/plain/protocol.ts";
import { MOVE_SUBPROTOCOL, SUBPROTOCOL, TOKEN_SUBPROTOCOL } from "../protocol/sdk/frames.ts";
import { SDK } from "../protocol/sdk/protocol.ts";

/** No protocol makes more offers. */
const OFFERS_MAX = 3;

export interface Negotiated extends Pick<Arrival, "protocol" | "isMoving"> {
  /** Whether the client offers to send its token in the first frame. */
  readonly offersToken: boolean;
  /** The subprotocol to answer with. A browser closes the connection unless it is one of its offers. */
  readonly subprotocol: string | undefined;
}

/** `header` is `Sec-WebSocket-Protocol`. `accepted` is the subprotocol with which an application has answered already. */
export function negotiate(header: string | null | undefined, accepted?: string): Negotiated {
  const offers = (header ?? "").split(",", OFFERS_MAX).map((offer) => offer.trim());
  const spoken = accepted || offers[0] || undefined, isSdk = spoken === SUBPROTOCOL;
  const offersToken = offers.includes(TOKEN_SUBPROTOCOL);
  return {
    protocol: isSdk ? SDK : PLAIN,
    isMoving: isSdk && offers.includes(MOVE_SUBPROTOCOL),
    offersToken,
    subprotocol: offersToken ? TOKEN_SUBPROTOCOL : spoken,
  };
}
