import type { Admission } from "../../server/gateway/admission.ts";
import type { ClientHooks, Repeatable } from "../../server/gateway/client.ts";
import { withConnectionId } from "../../server/gateway/client_rights.ts";
import { permissionFor } from "../../server/gateway/permission.ts";
import type { ClusterManager } from "../../node/manager.ts";
import type { RouteOptions } from "../../server/gateway/options.ts";
import { hex } from "../../lib/bytes.ts";
import { describeThrown, FlotillaError, shown } from "../../lib/errors.ts";
import { isName } from "../../lib/ids.ts";
import { CLOSE } from "../../lib/net/close_codes.ts";
import { Hono, type HonoApp } from "../../lib/runtime/packages/hono.ts";
import { clientRoute } from "../../server/client_route.ts";
import { type ClientRouteOptions, withProtocols } from "../../server/protocols.ts";
import { requestContext, wantsWebSocket } from "../../server/upgrade.ts";
import { holderOf } from "../../server/sockets/connection_limiter.ts";
import type { ServerBindings } from "../../server/sockets/contract.ts";
import { thrownResponse } from "../../server/sockets/errors.ts";
import { decoded } from "../../server/sockets/plain_path.ts";
import type { Attachment } from "./attachments.ts";
import { ACTOR_NAME_BYTES_MAX, isKind, keyOf } from "./context.ts";
import type { ActorNode } from "./node.ts";
import type { Hello, Origin } from "./peers.ts";

const HOUR_MS = 3_600_000;
/** Of so many users and addresses, a node counts the new actors. Beyond that, it begins anew. */
const CREATORS_MAX = 100_000;

/** Returns why a path names no actor. The text fits into a close frame. */
function problemOfPath(kind: string, name: string, rest: string): string | undefined {
  if (rest !== "") {
    return "the path goes on behind the actor's name: write a slash in a name as %2F, with encodeURIComponent()";
  }
  if (!isKind(kind)) return "an actor's kind must have 1 to 64 letters, digits and the characters _ -";
  if (isName(name, ACTOR_NAME_BYTES_MAX)) return undefined;
  return `an actor's name must be percent-encoded text of 1 to ${ACTOR_NAME_BYTES_MAX} bytes, without control characters`;
}

/** A client cannot read why a handshake has failed, and would try again. So its socket is opened and then closed. */
function refusing(reason: string): ClientHooks {
  const admission: Admission = { admitted: false, kind: "bad-request", code: CLOSE.unauthorized, reason };
  return { screen: () => Promise.resolve(admission) };
}

/** Serves the clients of actors at `path/KIND/NAME`, as ordinary connections. */
export class Routes {
  readonly #cluster: ClusterManager;
  readonly #node: ActorNode;
  readonly #path: string;
  readonly #newActorsPerHour: number;
  /** How many actors each user or address has created since `#countedSince`. */
  readonly #created = new Map<string, number>();
  #countedSince = -Infinity;

  constructor(cluster: ClusterManager, node: ActorNode, path: string, newActorsPerHour: number) {
    this.#cluster = cluster;
    this.#node = node;
    this.#path = path;
    this.#newActorsPerHour = newActorsPerHour;
  }

  app(given: ClientRouteOptions): HonoApp<ServerBindings> {
    const app = new Hono<ServerBindings>(),
      { authenticate, authorize, onPublish, origins } = withProtocols(given);
    const options = { authenticate, authorize, onPublish, origins } as RouteOptions, path = `${this.#path}/`;
    app.onError((thrown) => thrownResponse(thrown, this.#cluster.node.logger));
    app.get(`${path}*`, async (c, next) => {
      if (!wantsWebSocket(c)) return await next();
      const { url, headers } = c.req.raw, { pathname } = new URL(url);
      // The application may have mounted the routes below a path of its own.
      const [kind = "", encoded = "", ...rest] = pathname.slice(pathname.indexOf(path) + path.length).split(
        "/",
      );
      const name = decoded(encoded) ?? "";
      const problem = problemOfPath(kind, name, rest.join("/"));
      if (problem !== undefined) {
        return await clientRoute(this.#cluster, { ...options, ...refusing(problem) })(c);
      }
      const context = requestContext(c);
      const handshake = { url, headers: [...headers], address: context?.remote.address };
      const hooks = this.#hooks(keyOf(kind, name), options, handshake, context?.network());
      return await clientRoute(this.#cluster, { ...options, ...hooks })(c);
    });
    return app;
  }

  #hooks(
    key: string,
    { authorize }: RouteOptions,
    handshake: Pick<Hello, "url" | "headers" | "address">,
    network: string | undefined,
  ): ClientHooks & Pick<RouteOptions, "onMessage" | "concurrency"> {
    let attachment: Attachment | undefined, info: string | undefined;
    return {
      // The attachment keeps the order.
      concurrency: Infinity,
      takes: "addressed",
      reason: "actor",
      screen: async (admission) => {
        let granted: string | undefined;
        const screened = await this.#screen(admission, key, authorize, (given) => granted = given);
        if (attachment === undefined) info = granted;
        else if (admission.admitted) closeIfChanged(attachment, screened, granted !== info);
        return screened;
      },
      onOpen: (sink, hasMoved) => {
        const { connectionId, identity: { userId = null } } = sink;
        const holder = holderOf(userId, network, connectionId);
        const beforeCreating = (): void => this.#countNew(holder);
        attachment = this.#node.attachments.open({
          key,
          connectionId,
          userId,
          holder,
          info,
          ...handshake,
          hasMoved,
          sink,
          beforeCreating,
        });
      },
      onMessage: (_connectionId, data) => attachment?.send(data),
      onAwaitedMessage: (data) => (attachment as Attachment).sendAwaited(data),
      onCall: (data, request) => (attachment as Attachment).call(data, this.#originOf(request)),
      onMovedAway: () => attachment?.movedAway(),
      onClose: (code, reason) => attachment?.closed([code, reason]),
    };
  }

  #originOf({ sender, number, ageMs = 0 }: Repeatable): Origin {
    const caller = hex(sender);
    return ageMs === 0
      ? [caller, number]
      : [caller, number, this.#cluster.node.store.time.wallTime() - ageMs];
  }

  /** Asks `authorize`. The connection gets a random id, so that a user's other connections stay, and get nothing of this actor. */
  async #screen(
    admission: Admission,
    name: string,
    authorize: RouteOptions["authorize"],
    takeInfo: (info: string | undefined) => void,
  ): Promise<Admission> {
    if (!admission.admitted) return admission;
    const { node } = this.#cluster, { logger, random } = node, connectionId = hex(random.bytes(16));
    try {
      const grant = await permissionFor(node, authorize, {
        identity: withConnectionId(admission.identity.original, connectionId),
        kind: "actor",
        name,
        action: "connect",
      });
      if (grant !== undefined) {
        if (grant.info !== undefined) takeInfo(grant.info);
        const identity = { ...admission.identity, connectionId: undefined, channels: undefined };
        return { admitted: true, connectionId, ownId: false, identity };
      }
      const reason = authorize === undefined
        ? "actors need the option authorize"
        : "not allowed in this actor";
      return { admitted: false, kind: "unauthorized", code: CLOSE.unauthorized, reason };
    } catch (thrown) {
      logger.error("authorize failed", { actor: shown(name), ...describeThrown(thrown) });
      return { admitted: false, kind: "handler-failed", code: CLOSE.internal, reason: "authorize failed" };
    }
  }

  #countNew(creator: string): void {
    const now = this.#cluster.node.clock.now();
    if (now >= this.#countedSince + HOUR_MS || this.#created.size >= CREATORS_MAX) {
      this.#created.clear();
      this.#countedSince = now;
    }
    const count = (this.#created.get(creator) ?? 0) + 1;
    this.#created.set(creator, count);
    if (count <= this.#newActorsPerHour) return;
    const why = `a client may create ${this.#newActorsPerHour} in an hour (newActorsPerHour)`;
    if (count === this.#newActorsPerHour + 1) {
      this.#cluster.node.logger.warn(`refused a new actor: ${why}`, { creator: shown(creator) });
    }
    throw new FlotillaError("unauthorized", `cannot create an actor: ${why}`);
  }
}

/** Acts on a later answer of `authorize`. An actor gets a client's `info` only when that connects. */
function closeIfChanged({ arrival: { sink } }: Attachment, screened: Admission, hasNewInfo: boolean): void {
  if (screened.admitted) {
    if (hasNewInfo) sink.close(CLOSE.tryAgainLater, "the client's info has changed; connect again");
  } else if (screened.kind === "unauthorized") {
    sink.close(screened.code, screened.reason);
  }
}
