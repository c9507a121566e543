import type { DrainOptions } from "../../node/contract.ts";
import { DRAIN_RULES } from "../../node/drain_options.ts";
import { describeThrown, FlotillaError, shown } from "../../lib/errors.ts";
import { Observer } from "../../node/observe/observer.ts";
import { Hono, type HonoApp } from "../../lib/runtime/packages/hono.ts";
import { checkOptions } from "../../lib/option_rules.ts";
import type { ServerBindings } from "../sockets/contract.ts";
import { thrownResponse } from "../sockets/errors.ts";
import type { ClusterManager } from "../../node/manager.ts";
import type { RouteOptions } from "../gateway/options.ts";
import type { HttpContext, Middleware } from "../upgrade.ts";
import { accessCheck, needsAll } from "./access.ts";
import { getBackup, putBackup } from "./backup.ts";
import { postBatch } from "./batch.ts";
import {
  closeUser,
  deleteMember,
  getChannel,
  getUser,
  listChannels,
  postToUser,
  publishInChannel,
  putMember,
  reauthorizeUser,
} from "./channels.ts";
import { deleteConnection, getConnection, listConnections } from "./connections.ts";
import { deleteConsumer, listConsumers } from "./consumers.ts";
import { eraseUser, listHistories } from "./erasing.ts";
import { getChannelHistory, getInbox } from "./history.ts";
import { parseJson, readText } from "./input.ts";
import { listLogs } from "./logs.ts";
import { postBroadcast, postMessage, postMessages } from "./messages.ts";
import { followChannel, getLog, getOverview, getTrace, listState } from "./observing.ts";
import { deleteState, getState, putState } from "./state.ts";
import { putStream, putStreams, putToUser } from "./streams.ts";
import {
  eraseOne,
  listActors,
  listDocumentConnections,
  listDocuments,
  readOne,
  repairActor,
} from "./upkeep.ts";

const DRAIN_BODY_BYTES_MAX = 1_024;

/**
 * `/api/*`: the HTTP API, for backends in any language. The body of an error is
 * `{"error":{"code","message"}}`. The access check and the middleware in `before` run only for these routes, because an
 * application may have its own below `/api`.
 */
export function apiRoutes(
  cluster: ClusterManager,
  options: RouteOptions,
  before: readonly Middleware[] = [],
): HonoApp<ServerBindings> {
  const app = new Hono<ServerBindings>(), routes = unguardedRoutes(cluster, options);
  const refusalOf = accessCheck(cluster.node, options);
  const guard: Middleware = async (c, next) => {
    const refusal = refusalOf(c);
    if (refusal !== undefined) return refusal;
    checkPath(c);
    await next();
  };
  const distinct = new Map(routes.routes.map((route) => [`${route.method} ${route.path}`, route]));
  for (const { method, path } of distinct.values()) {
    for (const each of [...before, guard]) app.on(method, path, each);
  }
  return app.route("/", routes).onError((thrown) => {
    const response = thrownResponse(thrown, cluster.node.logger);
    if (response.status === 400) cluster.node.tally.countRejection("bad-request");
    return response;
  });
}

function unguardedRoutes(cluster: ClusterManager, options: RouteOptions): HonoApp<ServerBindings> {
  const app = new Hono<ServerBindings>();
  // The names of the parameters have a prefix, because an application may mount these routes at a path such as
  // `/teams/:id`. If two parameters had the same name, Hono could return the value of the wrong one.
  app.get("/cluster", (c) => c.json(cluster.view()));
  app.get("/stats", (c) => c.json(cluster.stats()));
  app.get("/overview", (c) => getOverview(c, cluster));
  app.get("/trace", (c) => getTrace(c, cluster));
  app.get(
    "/connections/:flotillaId/channels",
    async (c) => c.json({ channels: await Observer.of(cluster).channelsOf(c.req.param("flotillaId")) }),
  );
  app.get("/connections", (c) => listConnections(c, cluster));
  app.get("/connections/:flotillaId", (c) => getConnection(c, cluster));
  app.delete("/connections/:flotillaId", (c) => deleteConnection(c, cluster));
  app.post("/messages", (c) => postMessages(c, cluster));
  app.post("/messages/:flotillaId", (c) => postMessage(c, cluster));
  app.post("/broadcast", (c) => postBroadcast(c, cluster));
  app.post("/batch", (c) => postBatch(c, cluster));
  app.get("/channels", (c) => listChannels(c, cluster));
  app.get("/channels/:flotillaName", (c) => getChannel(c, cluster));
  app.get("/channels/:flotillaName/history", (c) => getChannelHistory(c, cluster));
  app.get("/channels/:flotillaName/live", (c) => followChannel(c, cluster));
  app.post("/channels/:flotillaName", (c) => publishInChannel(c, cluster));
  app.put("/channels/:flotillaName/members/:flotillaId", (c) => putMember(c, cluster));
  app.delete("/channels/:flotillaName/members/:flotillaId", (c) => deleteMember(c, cluster));
  app.get("/users/:flotillaId/history", (c) => getInbox(c, cluster));
  app.get("/users/:flotillaId", (c) => getUser(c, cluster));
  app.put("/users/:flotillaId", (c) => putToUser(c, cluster));
  app.post("/users/:flotillaId", (c) => postToUser(c, cluster));
  app.delete("/users/:flotillaId", (c) => closeUser(c, cluster));
  app.post("/users/:flotillaId/reauthorize", (c) => reauthorizeUser(c, cluster));
  app.post("/users/:flotillaId/erase", (c) => eraseUser(c, cluster));
  for (const kind of ["channel", "user"] as const) {
    const path = `/${kind}s/:flotillaName/history` as const;
    app.delete(path, async (c) => c.json(await cluster[kind](c.req.param("flotillaName")).clearHistory()));
    app.delete(
      `${path}/:flotillaOffset`,
      async (c) =>
        c.json(await cluster[kind](c.req.param("flotillaName")).deleteMessage(c.req.param("flotillaOffset"))),
    );
  }
  app.get("/histories", needsAll, (c) => listHistories(c, cluster));
  app.get("/consumers", (c) => listConsumers(c, cluster));
  app.delete("/consumers/:flotillaName", (c) => deleteConsumer(c, cluster));
  app.post("/consumers/:flotillaName/retry", async (c) => {
    await cluster.retryConsumer(c.req.param("flotillaName"));
    return c.json({ retried: true });
  });
  app.post("/consumers/:flotillaName/events/:flotillaId/skip", async (c) => {
    await cluster.skipEvent(c.req.param("flotillaName"), c.req.param("flotillaId"));
    return c.json({ skipped: true });
  });
  app.get("/actors", (c) => listActors(c, cluster));
  app.get("/documents", (c) => listDocuments(c, cluster));
  app.get("/documents/:flotillaName/connections", (c) => listDocumentConnections(c, cluster));
  // An actor's kind and name are one segment. As two, `api/stats` would look like a route for the right `monitor`.
  for (const addon of ["actors", "documents"] as const) {
    app.get(`/${addon}/:flotillaName`, (c) => readOne(c, cluster, addon));
    app.delete(`/${addon}/:flotillaName`, (c) => eraseOne(c, cluster, addon));
  }
  app.post("/actors/:flotillaName/repair", (c) => repairActor(c, cluster));
  app.get("/backup", needsAll, (c) => getBackup(c, cluster));
  app.put("/backup", (c) => putBackup(c, cluster));
  app.get("/logs", (c) => listLogs(c, cluster));
  app.get("/logs/:flotillaName", (c) => getLog(c, cluster));
  app.get("/state", (c) => listState(c, cluster));
  app.put("/streams", (c) => putStreams(c, cluster));
  app.put("/streams/:flotillaId", (c) => putStream(c, cluster));
  app.get("/state/:flotillaKey", (c) => getState(c, cluster));
  app.put("/state/:flotillaKey", (c) => putState(c, cluster));
  app.delete("/state/:flotillaKey", (c) => deleteState(c, cluster));
  app.post("/drain", (c) => leave(c, cluster, "draining", (how) => cluster.drain(how)));
  app.delete("/drain", () => {
    cluster.undrain();
    return Response.json({ status: "serving" });
  });
  app.post("/nodes/:flotillaId/drain", async (c) => {
    const options = await drainOptionsOf(c, cluster);
    if (options instanceof Response) return options;
    await Observer.of(cluster).drain(c.req.param("flotillaId"), options);
    return c.json({ status: "draining" }, 202);
  });
  app.delete("/nodes/:flotillaId/drain", async (c) => {
    await Observer.of(cluster).drain(c.req.param("flotillaId"), null);
    return c.json({ status: "serving" });
  });
  app.delete("/nodes/:flotillaId", async (c) => {
    await cluster.removeNode(c.req.param("flotillaId"));
    return c.json({ removed: true });
  });
  app.post("/recover", async (c) => c.json(await cluster.recover()));
  const shutdown = options.shutdown ?? ((how) => cluster.shutdown(how));
  app.post("/shutdown", (c) => leave(c, cluster, "leaving", shutdown));
  app.get("/openapi.json", async (c) => {
    const { openApiDocument } = await import("./openapi/document.ts");
    // The application may have mounted these routes below a path of its own.
    return Response.json(openApiDocument(new URL("..", c.req.url).pathname.replace(/(?<=.)\/$/, "")));
  });
  return app;
}

/**
 * Refuses a path with invalid percent-encoding. Without this check, Hono would take an undecodable segment
 * such as `%FF` literally, and the request could reach a connection whose id is "%FF".
 */
function checkPath(c: HttpContext): void {
  if (!c.req.url.includes("%")) return;
  const { pathname } = new URL(c.req.url);
  try {
    decodeURIComponent(pathname);
  } catch (cause) {
    throw new FlotillaError("malformed", `the path ${shown(pathname)} is not percent-encoded UTF-8`, {
      cause,
    });
  }
}

/**
 * `POST /api/drain` and `POST /api/shutdown`: answers 202 with `status`, and then calls `start`. `/api/cluster`,
 * `/readyz` and the log show the progress.
 */
async function leave(
  c: HttpContext,
  cluster: ClusterManager,
  status: string,
  start: (options: DrainOptions) => Promise<unknown>,
): Promise<Response> {
  const { clock, logger } = cluster.node;
  const options = await drainOptionsOf(c, cluster);
  if (options instanceof Response) return options;
  // Calls `start` in a later turn of the event loop, so that the response is sent before the server stops.
  clock.timer(0, () => {
    // `start` may be the application's `shutdown` option, which may throw synchronously or return no promise.
    Promise.resolve(options).then(start)
      .catch((thrown) => logger.error(`the request ${c.req.path} failed`, describeThrown(thrown)));
  });
  return c.json({ status }, 202);
}

async function drainOptionsOf(c: HttpContext, cluster: ClusterManager): Promise<DrainOptions | Response> {
  const body = await readText(c.req.raw, DRAIN_BODY_BYTES_MAX, cluster.node.clock);
  if (body instanceof Response) return body;
  const options = body.trim() === "" ? {} : parseJson(body);
  checkOptions<DrainOptions>(options, DRAIN_RULES);
  return options;
}
