/**
 * Estimates the heap and the time that Yjs needs. Both grow with its _structs_: one for each cell of a table, and for each
 * run of typed characters.
 */
import { isBytes } from "../../lib/bytes.ts";
import { type Doc, type Transaction, Y } from "../../lib/runtime/packages/yjs.ts";

export const STRUCT_BYTES = 300;
/** What a nested map, array or text takes besides its struct. */
const TYPE_BYTES = 500;
/** How much larger than its encoding an object is in the heap. */
const OBJECT_FACTOR = 8;
/** The scheduler's steps to apply or to encode one struct, and how many bytes take one step. */
const STRUCT_STEPS = 4;
const BYTES_PER_STEP = 200;

export interface Weight {
  readonly structs: number;
  /** How many ranges the update deletes. Each may split a struct. */
  readonly deletions: number;
  /** The heap of its texts, values and nested types, in bytes. */
  readonly contentBytes: number;
  /** For each author, the clock at which the update begins. */
  readonly from: ReadonlyMap<number, number>;
}

/** Counts while Yjs reads an update. */
class Scale extends Y.UpdateDecoderV1 {
  static latest: Scale | undefined;
  structs = 0;
  extraBytes = 0;

  constructor(...args: ConstructorParameters<typeof Y.UpdateDecoderV1>) {
    super(...args);
    Scale.latest = this;
  }

  override readInfo(): number {
    this.structs++;
    return super.readInfo();
  }

  override readTypeRef(): number {
    this.extraBytes += TYPE_BYTES;
    return super.readTypeRef();
  }

  override readAny(): unknown {
    const start = this.restDecoder.pos;
    const value: unknown = super.readAny();
    if (typeof value === "object" && !isBytes(value)) {
      this.extraBytes += OBJECT_FACTOR * (this.restDecoder.pos - start);
    }
    return value;
  }

  /** Reads the end of an update. */
  countDeletions(): number {
    let count = 0;
    for (let clients = this.readLen(); clients > 0; clients--) {
      this.readClient();
      for (let ranges = this.readLen(); ranges > 0; ranges--) {
        this.readDsClock();
        this.readDsLen();
        count++;
      }
    }
    return count;
  }
}

/** Reads a whole update, and keeps none of it. Throws if it is malformed. */
export function weigh(update: Uint8Array): Weight {
  const { from } = Y.parseUpdateMetaV2(update, Scale);
  const scale = Scale.latest as Scale;
  Scale.latest = undefined;
  // A character of the heap's strings may take two bytes.
  const contentBytes = 2 * update.length + scale.extraBytes;
  return { structs: scale.structs, deletions: scale.countDeletions(), contentBytes, from };
}

/** Call it before Yjs collects the transaction's garbage. */
export function bytesDeletedBy(transaction: Transaction): number {
  if (transaction.deleteSet.clients.size === 0) return 0;
  const encoder = new Y.UpdateEncoderV1();
  Y.iterateDeletedStructs(transaction, transaction.deleteSet, (struct) => struct.write(encoder, 0));
  return encoder.toUint8Array().length;
}

export function structsIn(doc: Doc): number {
  let structs = 0;
  for (const { length } of doc.store.clients.values()) structs += length;
  return structs;
}

export function stepsFor(structs: number, bytes: number): number {
  return Math.ceil(STRUCT_STEPS * structs + bytes / BYTES_PER_STEP);
}
