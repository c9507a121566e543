import { expect, test } from "bun:test";
import { Checksum, inJavaScript } from "../../src/lib/codec/checksum.ts";
import { utf8 } from "../../src/lib/bytes.ts";
import { seededRandom } from "../../src/lib/random.ts";

test("a checksum is the CRC-32 of the concatenated input", () => {
  const checksum = new Checksum();
  checksum.update(utf8("1234"));
  checksum.update(utf8("56789"));
  // The catalogue of CRC algorithms lists this value for CRC-32: the checksum of the text "123456789".
  expect(checksum.value).toBe(0xcbf43926);
});

test("the implementation of CRC-32 in JavaScript has the same results as the one that the runtime provides", () => {
  const [random, crc32] = [seededRandom(1), inJavaScript()];
  const own = new Checksum();
  let value = 0;
  for (let length = 0; length < 100; length++) {
    const bytes = random.bytes(length);
    own.update(bytes);
    value = crc32(bytes, value);
    expect(value).toBe(own.value);
  }
});
