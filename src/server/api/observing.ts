/** The routes that the console and the command need to see into the cluster. */
import type { Crash } from "../../node/crashes.ts";
import type { ClusterManager } from "../../node/manager.ts";
import { utf8 } from "../../lib/bytes.ts";
import { every } from "../../lib/clock.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { countOpenDocuments } from "../../node/observe/addons.ts";
import type { NodeOverview, Overview } from "../../node/observe/contract.ts";
import { Observer } from "../../node/observe/observer.ts";
import { errorResponse } from "../sockets/errors.ts";
import type { HttpContext } from "../upgrade.ts";
import { rightOf } from "./access.ts";
import { contentOf } from "./history.ts";
import { wholeNumber } from "./input.ts";

const TRACE_KINDS = ["connection", "user", "channel"] as const;
const PAGE_DEFAULT = 100;
const PAGE_MAX = 1_000;
/** How much may wait for a reader of a channel, and how often it gets an empty line, in ms. */
const LIVE_BYTES_MAX = 8_388_608;
const KEEP_ALIVE_MS = 1_000;

/** `GET /api/overview`: all nodes, each with its own report. */
export async function getOverview(c: HttpContext, cluster: ClusterManager): Promise<Response> {
  const nodes = await Observer.of(cluster).nodes();
  const crashed = crashesSeenBy(nodes);
  const documents = await countOpenDocuments(cluster, nodes);
  const { nodeId, leaderId } = cluster.view();
  return Response.json({ nodeId, leaderId, right: rightOf(c), nodes, documents, crashed } satisfies Overview);
}

/** A node that has replaced a crashed one has never met it, and must still give the same answer as the others. */
function crashesSeenBy(nodes: readonly NodeOverview[]): Crash[] {
  const latestLast = nodes.flatMap(({ report }) => report?.crashed ?? []).sort((one, other) =>
    one.time - other.time
  );
  const crashes = new Map(latestLast.map((crash) => [crash.nodeId, crash]));
  for (const { nodeId } of nodes) crashes.delete(nodeId);
  return [...crashes.values()];
}

/** `GET /api/trace?watch=&connection=`, or `&user=`, or `&channel=`. Only the right `all` shows the texts. */
export async function getTrace(c: HttpContext, cluster: ClusterManager): Promise<Response> {
  const watch = c.req.query("watch") ?? "", [kind, second] = TRACE_KINDS.filter((each) => c.req.query(each));
  if (kind === undefined || second !== undefined || !/^[\w-]{1,64}$/.test(watch)) {
    const rule =
      "name one connection, user or channel, and a watch of up to 64 letters and digits that you choose";
    throw new FlotillaError("malformed", `cannot trace: ${rule}, as in ?user=ann&watch=mine`);
  }
  const trace = await Observer.of(cluster).trace(`${rightOf(c)} ${watch}`, kind, c.req.query(kind) ?? "");
  if (rightOf(c) === "all") return Response.json(trace);
  return Response.json({ ...trace, events: trace.events.map((event) => ({ ...event, text: undefined })) });
}

/** `GET /api/channels/:name/live`: one line of JSON for each message from now on, until the node stops. */
export function followChannel(c: HttpContext, cluster: ClusterManager): Response {
  if (rightOf(c) !== "all") {
    return errorResponse(403, "unauthorized", "following a channel needs a token with the right all");
  }
  const channel = cluster.channel(c.req.param("flotillaName") ?? "");
  // Nobody would read or cancel the body.
  if (c.req.method === "HEAD") return new Response(null);
  let stop = (): void => {};
  const body = new ReadableStream<Uint8Array>({
    start(controller) {
      const end = (): void => (stop(), controller.close());
      const write = (line: string): void =>
        (controller.desiredSize ?? 0) > 0 ? controller.enqueue(utf8(`${line}\n`)) : end();
      const unsubscribe = channel.on(
        "message",
        (data, info) => write(JSON.stringify({ ...contentOf(data), ...info })),
      );
      const keepAlive = every(
        cluster.node.clock,
        KEEP_ALIVE_MS,
        () => cluster.running ? write("") : end(),
      );
      stop = () => (unsubscribe(), keepAlive.cancel());
      write("");
    },
    cancel: () => stop(),
  }, new ByteLengthQueuingStrategy({ highWaterMark: LIVE_BYTES_MAX }));
  return new Response(body, {
    headers: { "content-type": "application/x-ndjson", "x-accel-buffering": "no" },
  });
}

/** `GET /api/state?prefix=&limit=&after=`: one page of the keys. */
export async function listState(c: HttpContext, { state }: ClusterManager): Promise<Response> {
  const limit = wholeNumber("limit", c.req.query("limit") ?? `${PAGE_DEFAULT}`, 1, PAGE_MAX);
  const { prefix, after } = c.req.query();
  const keys = await state.keys({ limit: limit + 1, ...prefix && { prefix }, ...after && { after } });
  return Response.json({ keys: keys.slice(0, limit), next: keys.length > limit ? keys[limit - 1] : null });
}

/** `GET /api/logs/:name?last=&before=`: a log's state, and its newest entries. */
export async function getLog(c: HttpContext, cluster: ClusterManager): Promise<Response> {
  const log = cluster.log(c.req.param("flotillaName") ?? ""), info = await log.info();
  if (info === undefined) return errorResponse(404, "not-found", `there is no log ${shown(log.name)}`);
  const last = wholeNumber("last", c.req.query("last") ?? `${PAGE_DEFAULT}`, 1, PAGE_MAX);
  const entries = await log.last(last, { before: c.req.query("before") });
  return Response.json({
    info,
    entries: entries.map(({ data, ...rest }) => ({ ...contentOf(data), ...rest })),
  });
}
