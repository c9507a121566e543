/**
 * A node with the option `dev` trusts every request. This module therefore refuses requests from other
 * machines.
 */
import { errorResponse } from "./sockets/errors.ts";
import type { Node } from "../node/node.ts";
import { type Middleware, requestContext } from "./upgrade.ts";

/** Matches the headers that proxies add to forwarded requests. */
const PROXY_HEADER = /^(forwarded|via|x-real-ip|x-forwarded-.+)$/;

const NO_PROXY = "it must not be behind a proxy";
const ONLY_LOOPBACK = "it must listen on a loopback address: give its server the host 127.0.0.1";

/**
 * Middleware for nodes with the option `dev`. Refuses all requests if the server does not listen on a
 * loopback address. Also refuses any request with a proxy header, such as `X-Forwarded-For`. Cannot detect a
 * proxy that adds no such header.
 */
export function refuseOtherMachines(node: Pick<Node, "tally" | "logger">): Middleware {
  return async (c, next) => {
    const isLocal = requestContext(c)?.loopbackOnly === true;
    const header = [...c.req.raw.headers.keys()].find((name) => PROXY_HEADER.test(name));
    if (isLocal && header === undefined) return await next();
    const rule = `a node with the option dev trusts every request, so ${isLocal ? NO_PROXY : ONLY_LOOPBACK}`;
    node.tally.countRejection("unauthorized");
    node.logger.warn(`refused a client: ${rule}; or replace dev with a secret`, isLocal ? { header } : {});
    const sign = isLocal ? `the header ${header} shows that a proxy forwarded this request; ` : "";
    return errorResponse(403, "unauthorized", sign + rule);
  };
}
