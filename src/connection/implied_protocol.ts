import type { ClientProtocol } from "../protocol/contract.ts";
import { PLAIN } from "../protocol/plain/protocol.ts";
import { sdkProtocol } from "../protocol/sdk/protocol.ts";
import type { ConnectionSink } from "./sink.ts";

/** Returns the protocol of a sink that an application has written, and that names none. */
export function impliedProtocol({ envelope, capabilities = [] }: ConnectionSink): ClientProtocol {
  if (envelope === undefined) return PLAIN;
  return {
    ...sdkProtocol(capabilities),
    message: (data) => typeof data === "string" ? data : envelope(data),
  };
}
