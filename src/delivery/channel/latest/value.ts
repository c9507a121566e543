/** One value of a channel with `latest`, and how it is stored. */
import { type Bytes, concatBytes } from "../../../lib/bytes.ts";
import { encodeEntry } from "../../../store/log/entry.ts";
import {
  decodePublication,
  encodePublicationHead,
  type PublicationFrame,
  versionOf,
} from "../../../protocol/relayed.ts";
import { Copies } from "../../router/fan_out.ts";
import { infoOf, type Publication } from "../history/page.ts";

/**
 * An entry has its version behind the connectionId to leave out, and this character, which no connectionId has. So earlier
 * releases still read it. The digit is the version of this format.
 */
const VERSION_MARK = "\n1";
const VERSION = /^([0-9a-f]{12})([0-9a-f]{12})([0-9a-f]{12})$/;

export class Value {
  readonly version: string;
  readonly frame: PublicationFrame;
  readonly copies: Copies;
  readonly relayed: Bytes;

  /** Keeps `relayed`, which is a `publication` frame. */
  constructor(audience: string, except: string, relayed: Bytes, payloadBytes: number) {
    const frame = this.frame = decodePublication(relayed),
      head = relayed.subarray(0, relayed.length - payloadBytes);
    this.version = versionOf(frame);
    this.relayed = relayed;
    this.copies = new Copies(frame.data, payloadBytes, () => relayed, { audience, except, head });
  }

  /** An entry without a version is from the time when the channel had a history. */
  static of(audience: string, stored: Publication): Value {
    const [except = "", version = ""] = stored.except.split(VERSION_MARK),
      { offset: _, ...sent } = infoOf(stored);
    const [time = stored.time, origin = 0, number = 0] = partsOf(version);
    const head = { origin, number, channel: audience.slice(1), info: { ...sent, time }, isValue: true };
    const relayed = concatBytes(encodePublicationHead(head, stored.isText), stored.payload);
    return new Value(audience, except, relayed, stored.payload.length);
  }

  get payload(): Uint8Array {
    return this.relayed.subarray(this.copies.head.length);
  }

  /** Returns what the store keeps. */
  entry(): Bytes {
    const { data, info: { connectionId, userId } } = this.frame,
      except = this.copies.to.except + VERSION_MARK + this.version;
    const addressing = { connectionId: connectionId ?? "", userId: userId ?? "", except };
    return encodeEntry(this.payload, typeof data === "string", addressing);
  }
}

/** The state of a channel whose values are deleted, up to and including a version. */
export class NoValue {
  readonly version: string;
  /** A `publication` frame without a payload, which has that version. */
  readonly head: Bytes;

  constructor(audience: string, version: string) {
    const [time = 0, origin = 0, number = 0] = partsOf(version);
    const info = { connectionId: null, userId: null, time };
    this.version = version;
    this.head = encodePublicationHead(
      { origin, number, channel: audience.slice(1), info, isValue: true },
      false,
    );
  }
}

/** Returns a version that is above those of all values up to `time`. */
export function versionAfter(time: number): string {
  return versionOf({
    origin: 2 ** 48 - 1,
    number: 0,
    channel: "",
    info: { connectionId: null, userId: null, time },
  });
}

/** Returns the time, the origin and the number of a version, or nothing for "". */
function partsOf(version: string): number[] {
  return VERSION.exec(version)?.slice(1).map((digits) => Number.parseInt(digits, 16)) ?? [];
}
