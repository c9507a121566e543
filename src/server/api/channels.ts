import type { ChannelPublishOptions } from "../../delivery/channel/contract.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { errorResponse } from "../sockets/errors.ts";
import type { ClusterManager } from "../../node/manager.ts";
import { allowSilence } from "../hosting.ts";
import type { HttpContext } from "../upgrade.ts";
import { closeOf, responseTo } from "./connections.ts";
import { summaryOf } from "./history.ts";
import { publishWithKey } from "./idempotency.ts";
import { parseJson, readText, requireConnectionId, wholeNumber } from "./input.ts";
import { messageOf } from "./messages.ts";

const PAGE_CHANNELS_DEFAULT = 100;
const PAGE_CHANNELS_MAX = 1_000;
/**
 * The maximum body size of a subscribe request, in bytes. The body is the member's `info`. This limit is
 * above `INFO_BYTES_MAX` to leave room for white space in the JSON.
 */
const INFO_BODY_BYTES_MAX = 4_096;

/** `POST /api/channels/:name?ephemeral=&userId=`: publishes the body as one message. */
export async function publishInChannel(c: HttpContext, cluster: ClusterManager): Promise<Response> {
  const channel = cluster.channel(nameOf(c));
  const data = await messageOf(c, cluster);
  if (data instanceof Response) return data;
  return Response.json(await publishWithKey(c, channel, data, publishOptionsOf(c)));
}

/** `GET /api/channels/:name`: the members of a channel, and what its history keeps. */
export async function getChannel(c: HttpContext, cluster: ClusterManager): Promise<Response> {
  const history = JSON.stringify(await summaryOf(cluster, cluster.channel(nameOf(c)).name));
  const members = await cluster.node.channels.memberLists.forHttp(
    nameOf(c),
    '{"members":',
    `,"history":${history}}`,
  );
  const headers = { "content-type": "application/json" };
  return new Response(members, { headers });
}

/**
 * `GET /api/channels?prefix=&limit=&after=`: one page of the channels that have subscribers, sorted by name.
 * To get the next page, pass `next` as the parameter `after`. On the last page, `next` is null.
 */
export async function listChannels(c: HttpContext, cluster: ClusterManager): Promise<Response> {
  const asked = c.req.query("limit") ?? String(PAGE_CHANNELS_DEFAULT);
  const limit = wholeNumber("limit", asked, 1, PAGE_CHANNELS_MAX);
  const { prefix = "", after = "" } = c.req.query();
  // Fetches one extra channel to detect whether there is a next page.
  const channels = await cluster.node.channels.channelList.page({ prefix, after, limit: limit + 1 });
  const page = channels.slice(0, limit);
  return Response.json({ channels: page, next: channels.length > limit ? page.at(-1)?.name : null });
}

/**
 * `PUT /api/channels/:name/members/:id`: subscribes a connection. The body is the member's `info` as JSON. If
 * the body is empty, an existing member keeps its `info`.
 */
export async function putMember(c: HttpContext, cluster: ClusterManager): Promise<Response> {
  const connectionId = requireConnectionId(c.req.param("flotillaId"));
  const body = await readText(c.req.raw, INFO_BODY_BYTES_MAX, cluster.node.clock);
  if (body instanceof Response) return body;
  const options = body.trim() === "" ? {} : { info: parseJson(body, "info") };
  await cluster.channel(nameOf(c)).add(connectionId, options);
  return Response.json({ subscribed: true });
}

/** `DELETE /api/channels/:name/members/:id`: ends the subscription of a connection. */
export async function deleteMember(c: HttpContext, cluster: ClusterManager): Promise<Response> {
  const connectionId = requireConnectionId(c.req.param("flotillaId"));
  const attempt = await cluster.node.bans.remove(cluster.channel(nameOf(c)).name, connectionId);
  return await responseTo(attempt, { subscribed: false }) ??
    errorResponse(404, "not-found", "the connection is not subscribed to the channel");
}

/** `GET /api/users/:id`: the connections of a user, on all nodes. */
export async function getUser(c: HttpContext, cluster: ClusterManager): Promise<Response> {
  const user = cluster.user(c.req.param("flotillaId") ?? "");
  const found = await user.connections(), { unknown } = found;
  const connections = found.map(({ connectionId, nodeId, joinedAt }) => ({
    connectionId,
    nodeId,
    connectedAt: joinedAt,
  }));
  return Response.json({ userId: user.userId, online: connections.length > 0, connections, unknown });
}

/** `POST /api/users/:id`: sends the body as one message to all connections of a user. */
export async function postToUser(c: HttpContext, cluster: ClusterManager): Promise<Response> {
  const user = cluster.user(c.req.param("flotillaId") ?? "");
  const data = await messageOf(c, cluster);
  if (data instanceof Response) return data;
  return Response.json(await publishWithKey(c, user, data, publishOptionsOf(c)));
}

/** `DELETE /api/users/:id?code=&reason=`: closes all connections of a user. A user without any is no error. */
export async function closeUser(c: HttpContext, cluster: ClusterManager): Promise<Response> {
  const close = closeOf(c), { userId } = cluster.user(c.req.param("flotillaId") ?? "");
  const { count, unknown } = await cluster.node.bans.ofUser(userId, close);
  return Response.json({ closed: count, unknown });
}

/** `POST /api/users/:id/reauthorize`: asks again for all that a user has open, and ends what is refused. */
export async function reauthorizeUser(c: HttpContext, cluster: ClusterManager): Promise<Response> {
  const { userId } = cluster.user(c.req.param("flotillaId") ?? "");
  allowSilence(c);
  const { count, unknown } = await cluster.node.bans.ofUser(userId, { reauthorize: true });
  return Response.json({ asked: count, unknown });
}

function publishOptionsOf(c: HttpContext): ChannelPublishOptions {
  const userId = c.req.query("userId");
  const given = c.req.query("ephemeral") ?? "false", word = given.toLowerCase();
  if (["", "1", "true", "0", "false"].includes(word)) {
    return { ephemeral: word !== "0" && word !== "false", userId };
  }
  throw new FlotillaError("invalid-option", `ephemeral must be true or false, not ${shown(given)}`);
}

function nameOf(c: HttpContext): string {
  const name = c.req.param("flotillaName");
  if (name !== undefined) return name;
  throw new FlotillaError("malformed", "the path contains no channel name");
}
