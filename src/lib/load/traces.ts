import { cutText } from "../codec/cut_text.ts";
import { utf8Length } from "../codec/utf8_length.ts";

/** How many events wait for one watcher. Further ones are only counted. */
const EVENTS_MAX = 200;
const TEXT_BYTES_MAX = 200;

/** Something that has happened to a connection, a user or a channel. */
export interface Happening {
  readonly kind: "message" | "publication" | "received" | "opened" | "closed";
  /** For example `connection:alice`, `user:ann` or `channel:room:1`. */
  readonly subject: string;
  /** The connection that has published. */
  readonly from?: string | undefined;
  readonly outcome?: string | undefined;
  readonly ms?: number | undefined;
}

export interface TraceEvent extends Happening {
  /** In milliseconds since the Unix epoch. */
  readonly time: number;
  readonly bytes?: number;
  /** The beginning of a text. */
  readonly text?: string | undefined;
}

export interface Watch {
  subjects: ReadonlySet<string>;
  events: TraceEvent[];
  skipped: number;
}

/** The traces that somebody is watching on this node. */
export class Traces {
  /** Callers must check that it is not empty before they make an event, so that tracing costs nothing otherwise. */
  readonly watches: Map<string, Watch> = new Map();

  /** `also` is a second subject whose watchers get the event. */
  add(time: number, happening: Happening, data?: string | Uint8Array, also = ""): void {
    for (const watch of this.watches.values()) {
      if (!watch.subjects.has(happening.subject) && !watch.subjects.has(also)) continue;
      if (watch.events.length >= EVENTS_MAX) watch.skipped++;
      else watch.events.push({ ...happening, time, ...contentOf(data) });
    }
  }
}

function contentOf(data: string | Uint8Array | undefined): Pick<TraceEvent, "bytes" | "text"> {
  if (typeof data !== "string") return data === undefined ? {} : { bytes: data.byteLength };
  return {
    bytes: utf8Length(data),
    text: cutText(data.slice(0, TEXT_BYTES_MAX).toWellFormed(), TEXT_BYTES_MAX),
  };
}
