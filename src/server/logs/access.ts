/** Decides who may use a log over HTTP: the holder of an API token, or a client that `authorize` allows. */
import { identify, isLoopbackHost, remedyForOrigin } from "../gateway/admission.ts";
import { ClientRights } from "../gateway/client_rights.ts";
import type { ClusterManager } from "../../node/manager.ts";
import type { ApiRight, RouteOptions } from "../gateway/options.ts";
import { type FlotillaError, hasCode, shown } from "../../lib/errors.ts";
import type { Unsubscribe } from "../../lib/events.ts";
import { Tally } from "../../lib/load/tally.ts";
import { silentLogger } from "../../lib/logger.ts";
import { errorResponse } from "../sockets/errors.ts";
import { remoteAddress } from "../sockets/exchange.ts";
import { type AccessCheck, accessCheck } from "../api/access.ts";
import { isPageAllowed } from "../client_route.ts";
import { type HttpContext, requestContext } from "../upgrade.ts";

export type LogAction = "read" | "append" | "stop" | "delete";

export interface Caller {
  readonly isClient: boolean;
  /** When the caller's credentials expire, in milliseconds since the Unix epoch. */
  readonly expiresAt: number;
  /** Resolves with a refusal if a ban has taken the right away since the request began. Undefined for a backend. */
  readonly confirm?: () => Promise<Response | undefined>;
  /** Calls `end` when the caller's user is closed or reauthorized. Undefined for a backend. */
  readonly whenDoubted?: (end: () => void) => Unsubscribe;
}

const BACKEND: Caller = { isClient: false, expiresAt: Infinity };

export class LogAccess {
  readonly #cluster: ClusterManager;
  readonly #options: RouteOptions;
  readonly #refusalOfApi: AccessCheck;

  constructor(cluster: ClusterManager, options: RouteOptions) {
    this.#cluster = cluster;
    this.#options = options;
    // A request that the API refuses may still be a client's, so it is counted later.
    const quiet = { options: cluster.node.options, logger: silentLogger, tally: new Tally() };
    this.#refusalOfApi = accessCheck(quiet, options, covers);
  }

  /** Whether the request may come from a client, as far as its web page is concerned. */
  admitsPage(c: HttpContext): boolean | Promise<boolean> {
    const { logs, options: { dev } } = this.#cluster.node;
    // A page sends no `Origin` to its own host, even if its name was made to point at this machine (DNS rebinding).
    if (dev && !isLoopbackHost(c.req.header("host") ?? null)) return false;
    return logs.clients && isPageAllowed(c, this.#cluster, this.#options);
  }

  /** Resolves with the caller, or with the response that refuses it. */
  async callerOf(c: HttpContext, action: LogAction, name: string): Promise<Caller | Response> {
    const { node } = this.#cluster, refusal = this.#refusalOfApi(c);
    if (refusal === undefined) return BACKEND;
    if (!node.logs.clients || action === "delete") {
      node.tally.countRejection("unauthorized");
      return refusal;
    }
    if (!await this.admitsPage(c)) {
      node.tally.countRejection("origin");
      const origin = c.req.header("origin") ?? `http://${c.req.header("host")}`;
      node.logger.warn(`refused a web page: to admit it, ${remedyForOrigin(origin)}`, {
        origin: shown(origin),
      });
      const message = `a page from ${shown(origin)} may not use logs: ${remedyForOrigin(origin)}`;
      return errorResponse(403, "unauthorized", message);
    }
    const { authenticate, authorize } = this.#options;
    const { bans } = node;
    const startedAt = bans.now();
    const admission = await identify(
      c.req.raw,
      { ...requestContext(c)?.remote ?? remoteAddress(null), reason: "connect" },
      node,
      authenticate,
    );
    if (!admission.admitted) {
      node.tally.countRejection(admission.kind);
      const message = `cannot use the log ${shown(name)}: ${admission.reason}`;
      return admission.kind === "handler-failed"
        ? errorResponse(502, "handler-failed", message)
        : errorResponse(401, "unauthorized", message, { "www-authenticate": "Bearer" });
    }
    const rights = new ClientRights(node, authorize, admission.connectionId, admission.identity);
    try {
      await rights.check(action, name);
      const { connectionId, identity: { userId = null, expiresAt = Infinity } } = admission;
      const subject = { connectionId, userId };
      const confirm = async (): Promise<Response | undefined> => {
        if (bans.list.closeOf(subject, startedAt) !== undefined) {
          const message = `cannot use the log ${shown(name)}: the server has closed this user; sign in again`;
          return errorResponse(401, "unauthorized", message, { "www-authenticate": "Bearer" });
        }
        const again = bans.list.isDoubted(subject, startedAt)
          ? await this.callerOf(c, action, name)
          : undefined;
        return again instanceof Response ? again : undefined;
      };
      const whenDoubted = (end: () => void): Unsubscribe =>
        bans.list.watch(subject, startedAt, { isCounted: false, close: end, reauthorize: end });
      return await confirm() ?? { isClient: true, expiresAt, confirm, whenDoubted };
    } catch (thrown) {
      if (!hasCode(thrown, "unauthorized")) throw thrown;
      return errorResponse(403, "unauthorized", (thrown as FlotillaError).message);
    } finally {
      rights.ended();
    }
  }
}

function covers(right: ApiRight, { method }: HttpContext["req"]): boolean {
  if (right === "monitor") return false;
  return right === "all" || (right === "read" ? ["GET", "HEAD"] : ["PUT", "POST"]).includes(method);
}
