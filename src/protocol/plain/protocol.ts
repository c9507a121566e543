/** The protocol of clients without an SDK: each WebSocket message is a message of the application, unchanged. */
import type { ClientProtocol } from "../contract.ts";

export const PLAIN: ClientProtocol = {
  decode: (data) => ({ kind: "message", data }),
  message: (data) => data,
  publication: ({ data }) => data,
  hasStreams: false,
};
