/**
 * A node with the option `dev` trusts every request. This module therefore refuses requests from other
 * machines.
 */
import { errorResponse } from "../sockets/errors.ts";
import type { Serving } from "../gateway/serving.ts";
import { type HttpContext, requestContext } from "./upgrade.ts";

/** Matches the headers that proxies add to forwarded requests. */
const PROXY_HEADER = /^(forwarded|via|x-real-ip|x-forwarded-.+)$/;

/**
 * Middleware for nodes with the option `dev`. Refuses all requests if the server does not listen on a
 * loopback address. Also refuses any request with a proxy header, such as `X-Forwarded-For`. Cannot detect a
 * proxy that adds no such header.
 */
export function refuseOtherMachines(
  serving: Pick<Serving, "countRejection">,
): (c: HttpContext, next: () => Promise<void>) => Promise<Response | void> {
  return async (c, next) => {
    const reason = refusalReason(c);
    if (reason === undefined) return await next();
    serving.countRejection("unauthorized");
    return errorResponse(403, "unauthorized", reason);
  };
}

function refusalReason(c: HttpContext): string | undefined {
  if (requestContext(c)?.loopbackOnly !== true) {
    return "a node with the option dev trusts every request, so it must listen on a loopback address, " +
      "with serve() or listen()";
  }
  const header = [...c.req.raw.headers.keys()].find((name) => PROXY_HEADER.test(name));
  if (header === undefined) return undefined;
  return `the header ${header} shows that a proxy forwarded this request. A node with the option dev trusts ` +
    "every request, so it must not be behind a proxy";
}
