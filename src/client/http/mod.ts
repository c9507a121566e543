/**
 * Lets the SDK connect where WebSockets are blocked. The nodes need the option `httpClients`: see docs/sdk.md.
 *
 * @example
 * ```ts
 * import { connect } from "flotilla/client";
 * import { overHttp } from "flotilla/client/http";
 *
 * const client = await connect("wss://example.com/ws", { fallback: overHttp });
 * ```
 * @module
 */
import type { Fallback } from "../contract.ts";
import { Choice } from "./choice.ts";
import { EitherSocket } from "./either_socket.ts";

/** For the option `fallback`. Needs a `fetch` whose responses can be read as streams. */
export const overHttp: Fallback = (settings) => {
  const choice = new Choice(settings);
  return class extends EitherSocket {
    constructor(url: string, protocols: string[]) {
      super(url, protocols, choice);
    }
  };
};
