/**
 * Serves the SDKs of Centrifugo, for Swift, Java, Dart, Python, Go and JavaScript, and its server API. Their clients are
 * ordinary connections: see docs/other-languages.md.
 *
 * @example
 * ```ts
 * import { centrifuge } from "flotilla/centrifuge";
 *
 * await serve(cluster, { port: 8080, protocols: [centrifuge()], ...jwt({ secret }) });
 * ```
 * @module
 */
import { checkOptions, listOf } from "../../lib/option_rules.ts";
import { matcherOf } from "../../lib/pattern.ts";
import type { ServedProtocol } from "../../server/protocols.ts";
import { PATHS, routesOf } from "./routes.ts";
import { signedIn } from "./tokens.ts";

/** The options of `centrifuge()`. */
export interface CentrifugeOptions {
  /**
   * Patterns of channels, such as `["room:*"]`, whose subscribers get join and leave events without asking for them. They
   * still need the right `presence`. Default: none.
   */
  readonly pushJoinLeave?: readonly string[] | undefined;
}

/**
 * Returns a protocol for the option `protocols`. Clients connect at `/connection/websocket`, and backends use
 * `/centrifuge/api`. A token with the claim `channel` then signs in on no route.
 *
 * @throws FlotillaError `invalid-option`
 */
export function centrifuge(options: CentrifugeOptions = {}): ServedProtocol {
  checkOptions<CentrifugeOptions>(options, {
    pushJoinLeave: [listOf((each) => each !== ""), 'a list like ["room:*"]'],
  });
  const patterns = (options.pushJoinLeave ?? []).map(matcherOf);
  const pushesJoinLeave = (channel: string): boolean => patterns.some((matches) => matches(channel));
  return { paths: PATHS, signedIn, routes: (cluster, given) => routesOf(cluster, given, pushesJoinLeave) };
}
