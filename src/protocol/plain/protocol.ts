/**
 * The protocol of clients without an SDK: each WebSocket message is a message of the application, unchanged. If the
 * token follows the handshake, it is the first text message, and the node answers `{"userId":…}`.
 */
import { FlotillaError } from "../../lib/errors.ts";
import type { ClientProtocol } from "../contract.ts";

export const PLAIN: ClientProtocol = {
  decode: (data) => ({ kind: "message", data }),
  signIn: {
    tokenIn(frame) {
      if (typeof frame === "string") return frame;
      throw new FlotillaError("malformed", "the first message must be the token, as text");
    },
    confirmation: (userId) => JSON.stringify({ userId }),
  },
  message: (data) => data,
  publication: ({ data }) => data,
  hasStreams: false,
};
