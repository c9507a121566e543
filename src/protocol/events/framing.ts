/** Writes the frames of protocol.ts for one client, with its own ids. */
import { type Bytes, sharedUtf8, utf8 } from "../../lib/bytes.ts";
import { CLOSE, EXPIRED } from "../../lib/net/close_codes.ts";
import type { HttpFraming } from "../http.ts";
import { type Cursor, FINAL_MARK } from "./cursor.ts";
import { notice, SEPARATOR } from "./protocol.ts";

export const EVENT_STREAM = "text/event-stream";
const COMMENT = utf8(":\n\n");
/** After these codes, the SDK does not return either. */
const FINAL: readonly number[] = [CLOSE.normal, CLOSE.unauthorized, CLOSE.replaced];

interface Positioned {
  readonly frame: string;
  readonly key: string;
  readonly events: readonly { readonly lines: Bytes; readonly position: string }[];
}

/** All clients that keep up get a frame in a row. A microtask clears this. */
let latest: Positioned | undefined;

/** Tells a client how long to wait before it reconnects, in ms. Repeats its id, which a reader may forget otherwise. */
export function opening(cursor: Cursor, retryMs: number): Bytes {
  const { id } = cursor;
  return utf8(`retry: ${Math.round(retryMs)}\n${id === "" ? "" : `id: ${id}\n\n`}`);
}

export function eventFraming(cursor: Cursor, retryMs: number): HttpFraming {
  return {
    contentType: EVENT_STREAM,
    opening: opening(cursor, retryMs),
    message(data) {
      const frame = data as string;
      if (!frame.startsWith(SEPARATOR)) return [sharedUtf8(frame)];
      const { key, events } = positioned(frame);
      return events.flatMap(({ lines, position }) => {
        cursor.move(key, position);
        return [lines, sharedUtf8(`id: ${cursor.id}\n\n`)];
      });
    },
    closing(code, reason) {
      const isFinal = FINAL.includes(code) && !(code === CLOSE.unauthorized && reason === EXPIRED);
      // An `EventSource` cannot follow the redirect in the reason of a leaving node.
      const close = { code, reason: code === CLOSE.leaving ? "" : reason, final: isFinal };
      return utf8(`${notice("close", close)}${isFinal ? `id: ${cursor.id}${FINAL_MARK}\n` : ""}\n`);
    },
    ping: COMMENT,
    droppedCode: CLOSE.normal,
  };
}

function positioned(frame: string): Positioned {
  if (latest?.frame === frame) return latest;
  if (latest === undefined) queueMicrotask(() => void (latest = undefined));
  const [, key = "", ...parts] = frame.split(SEPARATOR);
  const events = Array.from({ length: parts.length / 2 }, (_, at) => ({
    lines: utf8(parts[2 * at] as string),
    position: parts[2 * at + 1] as string,
  }));
  return latest = { frame, key, events };
}
