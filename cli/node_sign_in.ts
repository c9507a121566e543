/** Decides who may connect to the node of `flotilla serve`. */
import { FlotillaError } from "../src/lib/errors.ts";
import { isLoopback } from "../src/lib/net/loopback.ts";
import { admitEverybody } from "../src/server/gateway/anonymous.ts";
import type { NodeOptions } from "./node_options.ts";

const WAYS_TO_SIGN_IN =
  "give a value to FLOTILLA_JWT_SECRET (--jwt-secret), --jwt-public-key or --jwks-url, " +
  "or list authenticate in --backend-calls";

/**
 * Returns `options`, with an `authenticate` that admits everybody if the operator wants that. An example wants it
 * while it listens on loopback. Adds to `warnings`.
 *
 * @throws FlotillaError `invalid-option` if nothing says who may connect
 */
export function withSignIn(
  options: NodeOptions,
  allowAnonymous: boolean | undefined,
  isExample: boolean,
  warnings: string[],
): NodeOptions {
  const { cluster: { dev, nodeId, witness }, serve, jwt, backend } = options;
  if (serve.origins === "*" && backend?.headers?.some((name) => /^cookie$/i.test(name))) {
    warnings.push(
      "any web page can connect with the cookies of its visitors: list your own pages in --origins, instead of *",
    );
  }
  const isWitness = witness !== undefined && witness === nodeId;
  if (jwt !== undefined || backend?.calls.includes("authenticate") || dev || isWitness) return options;
  if (allowAnonymous === undefined && isExample && isLoopback(serve.hostname ?? "")) {
    warnings.push(
      `anybody can connect as a client and read broadcasts: to require a sign-in, ${WAYS_TO_SIGN_IN}`,
    );
  } else if (allowAnonymous !== true) {
    throw new FlotillaError(
      "invalid-option",
      `cannot serve clients without a sign-in: ${WAYS_TO_SIGN_IN}; --allow-anonymous admits everybody`,
    );
  }
  return { ...options, serve: { ...serve, authenticate: admitEverybody } };
}
