import { encodePublicationHead } from "../../../protocol/relayed.ts";
import type { MessageInfo } from "../../../protocol/values.ts";
import {
  type ClientProtocol,
  type Frame,
  type Publication as Encodable,
  type SizedFrame,
  sizeOf,
} from "../../../protocol/contract.ts";
import { Encodings } from "../../../protocol/encodings.ts";
import type { WireEntry } from "../../../protocol/values.ts";
import { concatBytes } from "../../../lib/bytes.ts";
import { raised } from "../../../lib/offset.ts";
import { isMessage, TOMBSTONE } from "../../../store/log/deletions.ts";
import { type Content, dataOf, decodeEntry } from "../../../store/log/entry.ts";
import type { StoredEntry } from "../../../store/log/store.ts";
import { isChannel } from "../audiences.ts";
import type { Step } from "./positions.ts";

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

export type Found = Pick<Step, "entries" | "eraFloor">;

/** A publication in a page that a reader has asked for. */
export interface Positioned extends Publication {
  /** Its offset, raised beyond the losses before the page was read. */
  readonly position: string;
}

export function positioned({ entries, eraFloor = 0 }: Found): Positioned[] {
  return entries.map((entry) => ({ ...publicationOf(entry), position: raised(entry.offset, eraFloor) }));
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
  readonly from: string;
  readonly to: string;
  readonly #hasExceptions: boolean;
  readonly #frames = new Encodings<Frame>();
  #framesWithNotices: Encodings<Frame> | undefined;
  #singleFrames: Encodings<readonly SizedFrame[]> | undefined;

  /** `entries` must not be empty. */
  constructor(audience: string, { start, entries, end }: Pick<Step, "start" | "entries" | "end">) {
    this.#withNotices = entries.every(isMessage) ? undefined : entries
      .filter(({ bytes }) => bytes[0] !== TOMBSTONE)
      .map((entry) => ({ ...publicationOf(entry), isNotice: !isMessage(entry) }));
    this.publications = this.#withNotices?.filter(({ isNotice }) => !isNotice) ?? entries.map(publicationOf);
    this.#audience = audience;
    this.from = start;
    this.to = end;
    this.#hasExceptions = this.publications.some(({ except }) => except !== "");
  }

  /** The whole page in one frame, for a connection that knows offsets. */
  frameFor(
    connectionId: string,
    { entries: encode, tellsDeletions }: NonNullable<ClientProtocol["histories"]>,
  ): Frame {
    const all = tellsDeletions ? this.#withNotices ?? this.publications : this.publications;
    const isFor = ({ except }: Publication): boolean => except !== connectionId;
    if (this.#hasExceptions && !all.every(isFor)) {
      return encode(this.#audience, this.from, this.to, all.filter(isFor));
    }
    const frames = all === this.publications ? this.#frames : this.#framesWithNotices ??= new Encodings();
    return frames.get(encode) ?? frames.set(encode, encode(this.#audience, this.from, this.to, all));
  }

  /** A frame for each publication, for the connections that know no offsets. */
  singleFrames(encode: (publication: Encodable) => Frame, numbering: Numbering): readonly SizedFrame[] {
    const frames = this.#singleFrames ??= new Encodings();
    const channel = isChannel(this.#audience) ? this.#audience.slice(1) : "", { origin } = numbering;
    const encodable = (each: Publication): Encodable => ({
      data: dataOf(each),
      relayed() {
        const head = { origin, number: ++numbering.last, channel, info: infoOf(each) };
        return concatBytes(encodePublicationHead(head, each.isText), each.payload);
      },
    });
    const sized = (each: Publication): SizedFrame => {
      const frame = encode(encodable(each));
      return { frame, bytes: sizeOf(frame) };
    };
    return frames.get(encode) ?? frames.set(encode, this.publications.map(sized));
  }
}
