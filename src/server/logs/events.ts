/** Sends a log as Server-Sent Events. */
import { type Bytes, utf8 } from "../../lib/bytes.ts";
import { toBase64 } from "../../lib/codec/base64.ts";
import { decodeEntry } from "../../store/log/entry.ts";
import { mediaTypeOf, type StoredEntry } from "../../store/log/store.ts";
import type { LiveRead } from "./live_reads.ts";
import { bytesOf, isInCharacter, isJson, jsonOf, textOf } from "./messages.ts";
import type { Page } from "./pages.ts";

/** After this many milliseconds of silence, the reader gets a comment, so that proxies keep the connection. */
const HEARTBEAT_MS = 15_000;

export interface Following {
  readonly live: LiveRead;
  /** See `Pages.read()`. */
  read(offset: string, isFresh: boolean): Promise<Page>;
  cursor(): string;
}

/**
 * Returns the events from `first` on. The next page is read only when the connection has taken the previous one. After
 * a failure the events just end: the reader then asks again, and gets the error as a status.
 */
export function eventResponse(first: Page, { live, read, cursor }: Following): Response {
  let page = first;
  const next = async (): Promise<string | undefined> => {
    for (;;) {
      const hasChanged = !page.isUpToDate || await live.changed(HEARTBEAT_MS);
      if (live.signal.aborted) return undefined;
      page = await read(page.end, !hasChanged);
      if (page.entries.length > 0 || page.isLast) return eventsOf(page, cursor());
      if (!hasChanged) return ":\n\n";
    }
  };
  let isCancelled = false;
  const body = new ReadableStream<Bytes>({
    start(controller) {
      controller.enqueue(utf8(eventsOf(page, cursor())));
      if (page.isLast) live.end();
      if (live.signal.aborted) controller.close();
      else live.signal.addEventListener("abort", () => void (isCancelled || controller.close()));
    },
    async pull(controller) {
      const text = await next().catch(() => live.end());
      if (text !== undefined && !live.signal.aborted) controller.enqueue(utf8(text));
      if (page.isLast) live.end();
    },
    cancel() {
      isCancelled = true;
      live.end();
    },
  }, { highWaterMark: 0 });
  const encoding: Record<string, string> = isSentAsText(first.info.contentType)
    ? {}
    : { "stream-sse-data-encoding": "base64" };
  const headers = {
    "content-type": "text/event-stream",
    "cache-control": "no-cache, no-store, no-transform",
  };
  // Without this header, nginx would hold the events back.
  return new Response(body, { headers: { ...headers, ...encoding, "x-accel-buffering": "no" } });
}

function isSentAsText(contentType: string): boolean {
  return isJson(contentType) || mediaTypeOf(contentType).startsWith("text/");
}

/** Returns an event for each entry, with its offset as the id. The protocol wants a `control` event after each. */
function eventsOf({ entries, end, info, isUpToDate, isLast }: Page, cursor: string): string {
  const { contentType } = info, isText = isSentAsText(contentType);
  const encode = isJson(contentType)
    ? jsonOf
    : isText
    ? textOf
    : (some: StoredEntry[]) => toBase64(bytesOf(some));
  let events = "", from = 0;
  for (const [at, { offset }] of entries.entries()) {
    const next = entries[at + 1];
    if (next !== undefined && isText && isInCharacter(decodeEntry(next.bytes).payload[0])) continue;
    events += eventOf("data", encode(entries.slice(from, at + 1)), offset);
    if (next === undefined) break;
    events += eventOf("control", JSON.stringify({ streamNextOffset: offset, streamCursor: cursor }), offset);
    from = at + 1;
  }
  const control = JSON.stringify({
    streamNextOffset: end,
    ...isLast ? { streamClosed: true, failure: info.failure ?? undefined } : { streamCursor: cursor },
    ...isUpToDate && { upToDate: true },
  });
  return events + eventOf("control", control, end);
}

/** Readers drop one space after `data:`, so a line that begins with a space gets a second one. */
function eventOf(type: string, data: string, id: string): string {
  const lines = data.split(/\r\n|\r|\n/).map((line) => `data:${line.startsWith(" ") ? " " : ""}${line}\n`);
  return `event: ${type}\n${lines.join("")}id: ${id}\n\n`;
}
