/** Seeded property tests of the decoders that read what clients send over HTTP. */
import { describe, expect, test } from "bun:test";
import { type Bytes, concatBytes, fromUtf8, joinBytes, utf8 } from "../../../src/lib/bytes.ts";
import { FlotillaError } from "../../../src/lib/errors.ts";
import { isOffset, offsetOf } from "../../../src/lib/offset.ts";
import { type Random, randomBelow, seededRandom } from "../../../src/lib/random.ts";
import { Cursor, keyOf, positionOf } from "../../../src/protocol/events/cursor.ts";
import type { Signal } from "../../../src/protocol/http.ts";
import { closeRecord, RECORD, recordHead, RecordReader } from "../../../src/protocol/sdk/records.ts";
import { firstSeed } from "../../support/measure.ts";
import { mutated } from "../../support/mutated.ts";
import { scale } from "../../support/scale.ts";

const MESSAGE_BYTES = 300;

function forSeeds(check: (random: Random) => void): void {
  const first = firstSeed(1);
  for (let seed = first; seed < first + scale(500, 20_000); seed++) {
    try {
      check(seededRandom(seed));
    } catch (cause) {
      throw new Error(`seed ${seed} has failed`, { cause });
    }
  }
}

function some<Item>(random: Random, most: number, make: (at: number) => Item): Item[] {
  return Array.from({ length: 1 + randomBelow(random, most) }, (_, at) => make(at));
}

function anyRecord(random: Random): readonly [Signal, Bytes] {
  const text = some(random, 20, () => ["", "a", "ü", "😀", "\ufeff", "\0"][randomBelow(random, 6)]).join("");
  const bytes = new Uint8Array(random.bytes(randomBelow(random, MESSAGE_BYTES + 1)));
  const code = 1_000 + randomBelow(random, 4_000);
  const records: (readonly [Signal, Bytes])[] = [
    [{ kind: "message", data: text }, concatBytes(recordHead(RECORD.text, utf8(text).length), utf8(text))],
    [{ kind: "message", data: bytes }, concatBytes(recordHead(RECORD.bytes, bytes.length), bytes)],
    [{ kind: "close", code, reason: text }, closeRecord(code, text)],
    [{ kind: "ping" }, recordHead(RECORD.ping, 0)],
    [{ kind: "pong" }, recordHead(RECORD.pong, 0)],
  ];
  return records[randomBelow(random, records.length)]!;
}

/** Returns the signals, followed by the code of an error, if there is one. */
function decoded(bytes: Bytes, chunkLength: () => number): (Signal | string)[] {
  const reader = new RecordReader(MESSAGE_BYTES), signals: Signal[] = [];
  try {
    for (let at = 0; at < bytes.length;) {
      reader.push(bytes.subarray(at, at += chunkLength()));
      for (let signal; (signal = reader.next()) !== undefined;) signals.push(signal);
    }
    return signals;
  } catch (thrown) {
    if (!(thrown instanceof FlotillaError)) throw thrown;
    return [...signals, thrown.code];
  }
}

const changesOf = (random: Random): number[] => some(random, 4, () => randomBelow(random, 1_000_000));

describe("the reader of records", () => {
  test("returns what was written, wherever the chunks end", () => {
    forSeeds((random) => {
      const records = some(random, 8, () => anyRecord(random));
      expect(decoded(joinBytes(records.map(([, bytes]) => bytes)), () => randomBelow(random, 40)))
        .toEqual(records.map(([signal]) => signal));
    });
  });

  test("reads damaged bytes the same in any chunks, and throws only its own errors", () => {
    forSeeds((random) => {
      const bytes = mutated(joinBytes(some(random, 4, () => anyRecord(random)[1])), changesOf(random));
      expect(decoded(bytes, () => randomBelow(random, 9))).toEqual(decoded(bytes, () => bytes.length));
    });
  });
});

describe("the id of an event", () => {
  function anyCursor(random: Random): { id: string; offsets: Map<string, string> } {
    const number = (): number => Math.floor(random.float() * 10 ** randomBelow(random, 16) * 8);
    const offsets = new Map(
      some(random, 64, (at) => [keyOf(`croom:${at}`), offsetOf(number(), number())] as const),
    );
    const cursor = new Cursor("");
    for (const [key, offset] of offsets) if (cursor.enter(key)) cursor.move(key, positionOf(key, offset));
    return { id: cursor.id, offsets };
  }

  test("keeps the position of each history, and needs no escaping in a URL", () => {
    forSeeds((random) => {
      const { id, offsets } = anyCursor(random), cursor = new Cursor(id);
      expect([...offsets.keys()].map((key) => cursor.offsetOf(key))).toEqual([...offsets.values()]);
      expect(encodeURIComponent(id)).toBe(id);
    });
  });

  test("gives only valid offsets and harmless ids after any damage", () => {
    forSeeds((random) => {
      const { id, offsets } = anyCursor(random);
      const cursor = new Cursor(fromUtf8(mutated(utf8(id), changesOf(random)).map((byte) => byte % 128)));
      expect(/^[\w.~-]*$/.test(cursor.id)).toBe(true);
      expect([...offsets.keys()].flatMap((key) => cursor.offsetOf(key) ?? []).every(isOffset)).toBe(true);
    });
  });
});
