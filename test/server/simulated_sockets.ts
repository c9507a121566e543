import { silentLogger } from "../../src/lib/logger.ts";
import { Proxies } from "../../src/server/sockets/client_address.ts";
import type { ClientSettings } from "../../src/server/sockets/contract.ts";
import { resolveLimits } from "../../src/server/sockets/limits.ts";
import { ConnectionLimiter } from "../../src/server/sockets/connection_limiter.ts";
import { OpenSockets } from "../../src/server/sockets/open_sockets.ts";
import type { SimClock } from "../support/sim_clock.ts";

/** Returns an empty `OpenSockets` and its settings, which use the default limits and virtual time. */
export function simulatedSockets(
  clock: SimClock,
  heartbeatTimeoutMs = 25_000,
): { sockets: OpenSockets; settings: ClientSettings } {
  const settings = {
    clock,
    logger: silentLogger,
    limits: resolveLimits({}),
    heartbeatTimeoutMs,
    proxies: new Proxies([]),
    messageBytesMax: 1_000,
  };
  return { sockets: new OpenSockets(settings, new ConnectionLimiter(settings, Infinity)), settings };
}
