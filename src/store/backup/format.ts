/** The format of a backup: see README.md. It must never change without a new version. */
import { type Bytes, equalBytes, getUint32, setUint32, utf8 } from "../../lib/bytes.ts";
import { Checksum } from "../../lib/codec/checksum.ts";
import { BYTES, type Codec, decode, text, union } from "../../lib/codec/codec.ts";
import { ByteWriter } from "../../lib/codec/varint.ts";
import { FlotillaError, reasonOf } from "../../lib/errors.ts";
import type { Piece } from "../log/archive.ts";
import { NUMBER, PIECE } from "../embedded/codecs.ts";

const MAGIC = utf8("FLOTILLA BACKUP\n");
const VERSION = 1;
/** Has room for the longest entry, and the most producers. */
const RECORD_BYTES_MAX = 16 * 1_048_576;

export type BackupRecord =
  | {
    readonly kind: "header";
    readonly createdAt: number;
    readonly totalBytes: number;
    readonly keys: number;
    readonly counter: number;
  }
  | { readonly kind: "key"; readonly key: string; readonly value: Uint8Array }
  | { readonly kind: "piece"; readonly name: string; readonly piece: Piece }
  /** Withdraws the pieces of an unfinished log. */
  | { readonly kind: "drop"; readonly name: string }
  | { readonly kind: "end" };

const NAME = text("a name");
const RECORD: Codec<BackupRecord> = union<BackupRecord, "kind">("kind", {
  header: { createdAt: NUMBER, totalBytes: NUMBER, keys: NUMBER, counter: NUMBER },
  key: { key: NAME, value: BYTES },
  piece: { name: NAME, piece: PIECE },
  drop: { name: NAME },
  end: {},
});

export class RecordWriter {
  readonly #writer = new ByteWriter();
  readonly #checksum = new Checksum();
  /** Where the bodies of the records are that were not taken yet. */
  readonly #bodies: [start: number, end: number][] = [];

  constructor() {
    this.#writer.rest(MAGIC);
    this.#writer.uint32(VERSION);
  }

  get length(): number {
    return this.#writer.length;
  }

  add(record: BackupRecord): void {
    const writer = this.#writer;
    writer.uint32(0);
    const start = writer.length;
    RECORD.write(writer, record);
    this.#bodies.push([start, writer.length]);
    writer.uint32(0);
  }

  /** Returns the next chunk of the backup. */
  take(): Bytes {
    const chunk = this.#writer.take();
    for (const [start, end] of this.#bodies.splice(0)) {
      this.#checksum.update(chunk.subarray(start, end));
      setUint32(chunk, start - 4, end - start);
      setUint32(chunk, end, this.#checksum.value);
    }
    return chunk;
  }
}

export class RecordReader {
  /** How many bytes were read. */
  bytes = 0;
  readonly #pull: () => Promise<Uint8Array | undefined>;
  readonly #checksum = new Checksum();
  #rest: Uint8Array = new Uint8Array();

  /** `pull` resolves with the next chunk, or with undefined at the end. */
  constructor(pull: () => Promise<Uint8Array | undefined>) {
    this.#pull = pull;
  }

  /** Must be called first. Rejects with `malformed` or `unsupported`. */
  async header(): Promise<BackupRecord & { readonly kind: "header" }> {
    if (!equalBytes(await this.#take(MAGIC.byteLength), MAGIC)) {
      throw new FlotillaError(
        "malformed",
        "cannot restore this file: it is no backup of Flotilla; unpack it if it is compressed",
      );
    }
    const version = getUint32(await this.#take(4), 0);
    if (version !== VERSION) {
      const why =
        `it has version ${version}, and this release reads version ${VERSION}; use the release that wrote it`;
      throw new FlotillaError("unsupported", `cannot restore the backup: ${why}`);
    }
    const record = await this.next();
    if (record.kind === "header") return record;
    throw this.damage("it has no header");
  }

  /** Resolves with a record whose checksum has passed. Rejects with `malformed`. */
  async next(): Promise<BackupRecord> {
    const length = getUint32(await this.#take(4), 0);
    if (length > RECORD_BYTES_MAX) throw this.damage(`a record claims ${length} bytes`);
    const bytes = await this.#take(length + 4), body = bytes.subarray(0, length);
    this.#checksum.update(body);
    if (getUint32(bytes, length) !== this.#checksum.value) throw this.damage("a checksum is wrong");
    let record: BackupRecord;
    try {
      record = decode(RECORD, body, "a record");
    } catch (thrown) {
      throw this.damage(reasonOf(thrown));
    }
    if (record.kind === "end" && await this.#hasMore()) throw this.damage("something follows its end");
    return record;
  }

  damage(what: string): FlotillaError {
    const why = `it is damaged near byte ${this.bytes} (${what}); use another copy`;
    return new FlotillaError("malformed", `cannot restore the backup: ${why}`);
  }

  async #hasMore(): Promise<boolean> {
    while (this.#rest.byteLength === 0) {
      const chunk = await this.#pull();
      if (chunk === undefined) return false;
      this.#rest = chunk;
    }
    return true;
  }

  /** Returns a copy, because a source may use its buffer again. */
  async #take(length: number): Promise<Bytes> {
    const bytes = new Uint8Array(length);
    for (let at = 0; at < length;) {
      if (this.#rest.byteLength === 0 && !await this.#hasMore()) throw this.damage("it ends too early");
      const part = this.#rest.subarray(0, length - at);
      bytes.set(part, at);
      at += part.byteLength;
      this.bytes += part.byteLength;
      this.#rest = this.#rest.subarray(part.byteLength);
    }
    return bytes;
  }
}
