import { encodePublicationHead, type MessageInfo } from "../../client_protocol.ts";
import { DELETED, encodeEntries, type WireEntry } from "../../client_protocol/logs.ts";
import { type Bytes, concatBytes } from "../../lib/bytes.ts";
import { isMessage, TOMBSTONE } from "../../log/deletions.ts";
import { type Content, dataOf, decodeEntry } from "../../log/entry.ts";
import type { StoredEntry } from "../../log/store.ts";
import { isChannel } from "../audiences.ts";

export type Publication = Content & WireEntry;

/** Numbers the publications for SDKs that know no offsets. Such an SDK drops a number below one that it has seen. */
export interface Numbering {
  readonly origin: number;
  last: number;
}

export function publicationOf({ offset, time, bytes }: StoredEntry): Publication {
  const { isText, connectionId, userId, except, payload } = decodeEntry(bytes);
  return { offset, time, isText, connectionId, userId, except, payload };
}

export function infoOf(
  { connectionId, userId, time, offset }: Publication,
): MessageInfo & { readonly offset: string } {
  return { connectionId: connectionId || null, userId: userId || null, time, offset };
}

/** Consecutive publications of one audience. Each of their encodings is made once, for all subscribers. */
export class Page {
  /** The messages, without tombstones and notices. */
  readonly publications: readonly Publication[];
  /** The messages and the notices, if there is an entry that is no message. */
  readonly #withNotices: readonly Publication[] | undefined;
  readonly #audience: string;
  readonly #from: string;
  readonly #to: string;
  readonly #hasExceptions: boolean;
  #frame: Bytes | undefined;
  #frameWithNotices: Bytes | undefined;
  #plain: (string | Bytes)[] | undefined;
  #numbered: Bytes[] | undefined;

  /** `entries` must not be empty. */
  constructor(audience: string, from: string, entries: readonly StoredEntry[]) {
    this.#withNotices = entries.every(isMessage) ? undefined : entries
      .filter(({ bytes }) => bytes[0] !== TOMBSTONE)
      .map((entry) => ({ ...publicationOf(entry), isNotice: !isMessage(entry) }));
    this.publications = this.#withNotices?.filter(({ isNotice }) => !isNotice) ?? entries.map(publicationOf);
    this.#audience = audience;
    this.#from = from;
    this.#to = (entries.at(-1) as StoredEntry).offset;
    this.#hasExceptions = this.publications.some(({ except }) => except !== "");
  }

  /** The `entries` frame for a connection. */
  frameFor(connectionId: string, capabilities: readonly string[] | undefined): Bytes {
    const all = this.#withNotices !== undefined && capabilities?.includes(DELETED) === true
      ? this.#withNotices
      : this.publications;
    const isFor = ({ except }: Publication): boolean => except !== connectionId;
    if (this.#hasExceptions && !all.every(isFor)) {
      return encodeEntries(this.#audience, this.#from, this.#to, all.filter(isFor));
    }
    if (all !== this.publications) {
      return this.#frameWithNotices ??= encodeEntries(this.#audience, this.#from, this.#to, all);
    }
    return this.#frame ??= encodeEntries(this.#audience, this.#from, this.#to, all);
  }

  /** The messages for clients without the SDK. */
  get plain(): readonly (string | Bytes)[] {
    return this.#plain ??= this.publications.map(dataOf);
  }

  /** The `publication` frames for SDKs that know no offsets. */
  numbered(numbering: Numbering): readonly Bytes[] {
    const channel = isChannel(this.#audience) ? this.#audience.slice(1) : "", { origin } = numbering;
    return this.#numbered ??= this.publications.map((each) => {
      const head = encodePublicationHead(
        { origin, number: ++numbering.last, channel, info: infoOf(each) },
        each.isText,
      );
      return concatBytes(head, each.payload);
    });
  }
}
