/** The requests that read a log: its metadata, a page of it, a long-poll, or events. */
import type { ClusterManager } from "../../node/manager.ts";
import type { Node } from "../../node/node.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { isOffset, ZERO_OFFSET } from "../../lib/offset.ts";
import { randomBelow } from "../../lib/random.ts";
import type { Caller } from "./access.ts";
import { eventResponse } from "./events.ts";
import { LiveReads } from "./live_reads.ts";
import { bytesOf, isJson, jsonOf } from "./messages.ts";
import { type Page, Pages } from "./pages.ts";

/** How long a long-poll waits, and how long an event stream lasts, in milliseconds. */
const LONG_POLL_MS = 15_000;
const EVENT_STREAM_MS = 60_000;
/** The protocol's cursors count intervals of 20 s since 9 October 2024, and jump ahead by up to an hour. */
const CURSOR_EPOCH = Date.UTC(2024, 9, 9);
const CURSOR_INTERVAL_MS = 20_000;
const CURSOR_JUMP_MAX = 180;

export class LogReads {
  readonly #node: Node;
  readonly #pages: Pages;
  readonly #liveReads: LiveReads;

  constructor(cluster: ClusterManager) {
    this.#node = cluster.node;
    this.#pages = new Pages(cluster.node);
    this.#liveReads = new LiveReads(cluster);
  }

  async head(name: string): Promise<Response> {
    const page = await this.#pages.peek(name), { ttlMs, expiresAt } = page.info;
    const headers = {
      ...headersOf(page),
      ...ttlMs !== undefined && { "stream-ttl": `${Math.round(ttlMs / 1_000)}` },
      ...expiresAt !== undefined && { "stream-expires-at": new Date(expiresAt).toISOString() },
    };
    return new Response(null, { headers });
  }

  /** A live read ends when the caller's credentials expire, and when a ban concerns its user. The client then asks again. */
  async get(name: string, query: URLSearchParams, headers: Headers, caller: Caller): Promise<Response> {
    const mode = query.get("live"), isEvents = mode === "sse";
    const offset = (isEvents ? lastEventIn(headers) : undefined) ?? offsetIn(query);
    const knownTags = offset === "now" ? undefined : headers.get("if-none-match") ?? "";
    if (mode === null) {
      const page = await this.#pages.catchUp(name, offset);
      return await caller.confirm?.() ?? pageResponse(page, knownTags, {});
    }
    if (!query.has("offset") || (!isEvents && mode !== "long-poll")) {
      const rule = "live must be long-poll or sse, and needs an offset such as -1 or now";
      throw new FlotillaError("malformed", `cannot read with live=${shown(mode)}: ${rule}`);
    }
    const leftMs = caller.expiresAt - this.#node.clock.wallTime();
    const live = this.#liveReads.begin(name, Math.min(isEvents ? EVENT_STREAM_MS : LONG_POLL_MS, leftMs));
    const unwatch = caller.whenDoubted?.(live.end);
    if (unwatch !== undefined) live.signal.addEventListener("abort", unwatch);
    const read = (after: string | undefined, isFresh: boolean): Promise<Page> =>
      this.#pages.read(name, after, isFresh);
    const cursor = this.#cursors(query.get("cursor") ?? "");
    let page: Page;
    try {
      page = await read(offset, true);
      if (isEvents && !live.signal.aborted) return eventResponse(page, { live, read, cursor });
      while (page.entries.length === 0 && !page.isLast && await live.changed()) {
        page = await read(page.end, false);
      }
    } catch (thrown) {
      live.end();
      throw thrown;
    }
    live.end();
    const refusal = await caller.confirm?.();
    if (refusal !== undefined) return refusal;
    if (isEvents) return eventResponse(page, { live, read, cursor });
    const more: Record<string, string> = page.isLast ? {} : { "stream-cursor": cursor() };
    if (page.entries.length > 0) return pageResponse(page, knownTags, more);
    return new Response(null, { status: 204, headers: { ...headersOf(page), ...more } });
  }

  /** Returns the cursors for a reader. They differ from the one that it has sent, so that no cache answers it again. */
  #cursors(sent: string): () => string {
    const { clock, random } = this.#node;
    const interval = (): number => Math.floor((clock.wallTime() - CURSOR_EPOCH) / CURSOR_INTERVAL_MS);
    const isAhead = /^\d{1,15}$/.test(sent) && Number(sent) >= interval();
    const lowest = isAhead ? Number(sent) + 1 + randomBelow(random, CURSOR_JUMP_MAX) : 0;
    return () => `${Math.max(interval(), lowest)}`;
  }
}

/** Returns an offset, `now`, or undefined for the beginning. */
function offsetIn(query: URLSearchParams): string | undefined {
  const [offset = "-1", ...others] = query.getAll("offset");
  if (others.length === 0 && (offset === "-1" || offset === ZERO_OFFSET)) return undefined;
  if (others.length === 0 && (offset === "now" || isOffset(offset))) return offset;
  const given = shown([offset, ...others].join(","));
  throw new FlotillaError("malformed", `offset must be -1, now or one Stream-Next-Offset, not ${given}`);
}

/** An `EventSource` connects again with its first URL, and names the last event that it has in a header. */
function lastEventIn(headers: Headers): string | undefined {
  const id = headers.get("last-event-id") || undefined;
  if (id === undefined || isOffset(id)) return id;
  throw new FlotillaError(
    "malformed",
    `Last-Event-ID must be the id of an event of this log, not ${shown(id)}`,
  );
}

function headersOf({ info, end, isUpToDate, isLast, isStopRequested }: Page): Record<string, string> {
  return {
    "content-type": info.contentType,
    "stream-next-offset": end,
    ...isUpToDate && { "stream-up-to-date": "true" },
    ...isLast && { "stream-closed": "true" },
    ...isLast && info.failure !== null &&
      { "flotilla-failure": encodeURIComponent(info.failure.toWellFormed()) },
    ...isStopRequested && { "flotilla-stop-requested": "true" },
  };
}

/** `knownTags` is the header `If-None-Match`, or undefined if the response must not be cached. */
function pageResponse(page: Page, knownTags: string | undefined, more: Record<string, string>): Response {
  const { start, end, entries, info, isUpToDate, isLast } = page;
  const etag = `"${start}:${end}:${isLast ? "closed" : isUpToDate ? "open" : "more"}"`;
  // A cache must ask each time, because rights and the end of the log may change.
  const caching: Record<string, string> = knownTags === undefined
    ? {}
    : { etag, "cache-control": "private, no-cache" };
  const headers = { ...headersOf(page), ...caching, ...more };
  if (knownTags?.includes(etag) === true) return new Response(null, { status: 304, headers });
  return new Response(isJson(info.contentType) ? jsonOf(entries) : bytesOf(entries), { headers });
}
