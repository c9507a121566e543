import { channelAudience, userAudience } from "../../delivery/channel/audiences.ts";
import { infoOf, type Positioned, positioned } from "../../delivery/channel/history/page.ts";
import { HISTORY_LAST_DEFAULT, isForward } from "../../protocol/values.ts";
import type { ClusterManager } from "../../node/manager.ts";
import type { Bytes } from "../../lib/bytes.ts";
import { toBase64 } from "../../lib/codec/base64.ts";
import { dataOf } from "../../store/log/entry.ts";
import { PAGE_ENTRIES_MAX } from "../../store/log/options.ts";
import { isPassing } from "../../store/log/refusals.ts";
import type { HttpContext } from "../upgrade.ts";
import { wholeNumber } from "./input.ts";

/** `GET /api/channels/:name/history`: see `getHistory()`. */
export function getChannelHistory(c: HttpContext, cluster: ClusterManager): Promise<Response> {
  return getHistory(c, cluster, channelAudience(cluster.channel(c.req.param("flotillaName") ?? "").name));
}

/** `GET /api/users/:id/history`: see `getHistory()`. */
export function getInbox(c: HttpContext, cluster: ClusterManager): Promise<Response> {
  return getHistory(c, cluster, userAudience(cluster.user(c.req.param("flotillaId") ?? "").userId));
}

/** What a channel's history keeps. Null if it keeps nothing, or if its store is out of service. */
export async function summaryOf(cluster: ClusterManager, name: string): Promise<object | null> {
  const info = await cluster.node.channels.histories.info(channelAudience(name)).catch(
    (thrown: unknown) => {
      if (!isPassing(thrown)) throw thrown;
      return null;
    },
  );
  return info && { entries: info.entries, firstOffset: info.firstOffset, lastOffset: info.lastOffset };
}

/**
 * With `?last=&before=`, answers with earlier messages. With `?after=&limit=`, answers with later ones, and says whether
 * none is missing, where to go on, and whether there are more.
 */
async function getHistory(c: HttpContext, cluster: ClusterManager, audience: string): Promise<Response> {
  const { histories } = cluster.node.channels, { last, before, after, limit } = c.req.query();
  const count = (name: string, text = String(HISTORY_LAST_DEFAULT)): number =>
    wholeNumber(name, text, 1, PAGE_ENTRIES_MAX);
  if (!isForward({ last, before, after, limit })) {
    return Response.json({
      messages: positioned(await histories.page(audience, count("last", last), before || undefined)).map(
        jsonOf,
      ),
    });
  }
  const step = await histories.after(audience, after || undefined, count("limit", limit));
  const { end: offset, recovered } = step, messages = positioned(step).map(jsonOf);
  return Response.json({ messages, recovered, offset, more: offset !== step.tail });
}

function jsonOf(publication: Positioned): object {
  return { ...contentOf(dataOf(publication)), ...infoOf(publication), position: publication.position };
}

export function contentOf(data: string | Bytes): { text: string } | { base64: string } {
  return typeof data === "string" ? { text: data } : { base64: toBase64(data) };
}
