import { Buffer } from "node:buffer";
import process from "node:process";
import { describe, expect, test } from "bun:test";
import { encodeCbor } from "../../../src/lib/codec/cbor.ts";
import { decodeValue, encodeValue } from "../../../src/addons/socket_io/values.ts";

const copyOf = (value: unknown): unknown => decodeValue(encodeValue(value));

describe("values that Socket.IO servers send each other", () => {
  test("a value without binary data arrives as if it had been sent as JSON", () => {
    class User {
      readonly name = "Ann";
      readonly password = "secret";
      toJSON(): unknown {
        return { name: this.name };
      }
    }
    const at = new Date(1_733_333_333_333);
    const value = { at, user: new User(), run() {}, none: undefined, list: [undefined, NaN, "\ud800 ☺"] };
    expect(copyOf(value)).toEqual({
      at: "2024-12-04T17:28:53.333Z",
      user: { name: "Ann" },
      list: [null, null, "\ud800 ☺"],
    });
    expect(copyOf(undefined)).toBe(undefined);
    expect(() => encodeValue([1n])).toThrow(TypeError);
  });

  test("values next to binary data arrive as if they had been sent as JSON", () => {
    const omitted = [undefined, () => {}, Symbol("s"), { toJSON: () => undefined }];
    const value = {
      ...omitted,
      list: [...omitted, null, NaN, -0, 1.5, true, '"\n\ud800', new Date(0), [], {}, new Array(2)],
      'a "key"': { first: undefined, second: 2, third: undefined },
    };
    const bytes = Buffer.from([1]);
    expect(copyOf([value, bytes])).toStrictEqual([JSON.parse(JSON.stringify(value)), bytes]);
    expect(() => encodeValue([bytes, 1n])).toThrow();
  });

  test("encoding does not copy objects, because V8 needs 12 kB for each copy with a key like 1023", () => {
    const objects: unknown = JSON.parse(`[${new Array(30_000).fill('{"1023":0}')}]`);
    const before = process.memoryUsage().heapUsed;
    let grown = NaN;
    const probe = { toJSON: () => grown = process.memoryUsage().heapUsed - before };
    encodeValue([new Uint8Array(1), objects, probe]);
    expect(grown).toBeLessThan(150_000_000);
  });

  test("a value with thousands of elements next to binary data arrives unchanged", () => {
    const value = [Array.from({ length: 10_000 }, (_, number) => ({ number })), Buffer.of(1)];
    expect(copyOf(value)).toEqual(value);
  });

  test("a circular value is refused at its first cycle, with or without binary data", () => {
    for (const avatar of [Buffer.of(1), null]) {
      let visits = 0;
      const room = { avatar, history: { toJSON: () => ++visits }, owner: {} };
      room.owner = { room };
      expect(() => encodeValue(room)).toThrow("contains itself");
      expect(visits).toBe(1);
    }
  });

  test("an object that occurs twice in a value is not taken for a cycle", () => {
    const shared = { name: "Ann" };
    expect(copyOf([shared, [shared]])).toEqual([shared, [shared]]);
  });

  test("the named properties of an array are ignored as in JSON, even if they are circular", () => {
    const table = { rows: [1, 2] };
    Object.assign(table.rows, { table });
    expect(copyOf(table)).toEqual({ rows: [1, 2] });
  });

  test("a subclass of Array arrives as a plain array, even next to binary data", () => {
    class Rows extends Array<string> {
      constructor(rows: readonly string[]) {
        super(...rows);
      }
    }
    const photo = Buffer.from([1, 2]);
    expect(copyOf({ rows: new Rows(["a", "b"]), photo })).toEqual({ rows: ["a", "b"], photo });
  });

  test("binary data is decoded as a Buffer, even inside arrays and objects", () => {
    const bytes = new Uint8Array([0, 1, 2, 3, 255]);
    const arrived = copyOf({
      buffer: Buffer.from([1, 2]),
      list: [bytes.buffer, [bytes.subarray(1, 3)]],
      document: { toJSON: () => ({ photo: bytes, at: new Date(0) }) },
      empty: new Uint8Array(0),
      text: "text",
    });
    expect(arrived).toEqual({
      buffer: Buffer.from([1, 2]),
      list: [Buffer.from([0, 1, 2, 3, 255]), [Buffer.from([1, 2])]],
      document: { photo: Buffer.from([0, 1, 2, 3, 255]), at: "1970-01-01T00:00:00.000Z" },
      empty: Buffer.alloc(0),
      text: "text",
    });
    expect(Buffer.isBuffer(copyOf(bytes))).toBe(true);
  });

  test("the toJSON() of a proxy hides the proxy's properties, even next to binary data", () => {
    const user = new Proxy({ password: "secret" }, {
      get: (target, key) => key === "toJSON" ? () => "ann" : Reflect.get(target, key),
    });
    expect(decodeValue(encodeValue([user, Buffer.of(1)]))).toEqual(["ann", Buffer.of(1)]);
  });

  test("a decoded Buffer is a copy, so a listener that changes it does not affect other servers", () => {
    const encoded = encodeValue(Buffer.from([1, 2]));
    (decodeValue(encoded) as Buffer).fill(0);
    expect(decodeValue(encoded)).toEqual(Buffer.from([1, 2]));
  });

  test("properties with names like `__proto__` and `_placeholder` arrive unchanged", () => {
    const value = JSON.parse(
      '{ "__proto__": { "bytes": null }, "value": 1, "_placeholder": true, "num": 0 }',
    );
    value.__proto__.bytes = new Uint8Array([7]);
    const arrived = copyOf(value) as Record<string, unknown>;
    expect(Object.keys(arrived)).toEqual(["__proto__", "value", "_placeholder", "num"]);
    expect(Object.getOwnPropertyDescriptor(arrived, "__proto__")?.value).toEqual({ bytes: Buffer.from([7]) });
    expect(Object.getPrototypeOf(arrived)).toBe(Object.prototype);
  });

  // In a packet of Socket.IO, any number of placeholders can refer to the same attachment.
  test.each<[string, string, number]>([
    ["a long attachment", "key", 10_000],
    ["an attachment under a long key", "k".repeat(10_000), 1],
  ])("a client cannot inflate a value by referring many times to %s", (_, key, bytes) => {
    const value = { [key]: new Array(100).fill(Buffer.alloc(bytes, 7)) };
    expect(encodeValue(value).byteLength).toBeLessThan(30_000);
    expect(copyOf(value)).toEqual(value);
  });

  test("an object that only inherits from an ArrayBuffer is not expanded to its `length` in bytes", () => {
    // With Socket.IO's MessagePack parser, a client can create such an object with the key `__proto__`.
    const forged: unknown = Object.setPrototypeOf({ length: 1_000 }, new ArrayBuffer(1));
    expect(decodeValue(encodeValue({ forged }))).toEqual({ forged: { length: 1_000 } });
  });

  test("an object that only inherits from a Buffer is refused before its toJSON() runs", () => {
    const forged: unknown = Object.setPrototypeOf({ length: 1_000 }, Buffer.alloc(1));
    expect(() => encodeValue({ forged })).toThrow("inherits from a Buffer");
  });

  test("a key with a lone surrogate or a byte order mark cannot be used to pollute Object.prototype", () => {
    const long = "x".repeat(100);
    for (const [key, lookalike] of [[`\ud800${long}`, `\ufffd${long}`], [`\ufeff${long}`, long]] as const) {
      const value = { [key]: { ["__proto__"]: { isAdmin: Buffer.from([1]) } }, [lookalike]: {} };
      const arrived = copyOf(value);
      const isPolluted = "isAdmin" in {};
      Reflect.deleteProperty(Object.prototype, "isAdmin");
      expect(isPolluted).toBe(false);
      expect(JSON.stringify(arrived)).toBe(JSON.stringify(value));
    }
  });
});

describe("a value whose keys JSON.parse() gets wrong, as V8 does for some keys with escapes", () => {
  test("a client cannot write to Object.prototype through the keys __proto__ or constructor", () => {
    for (const path of ['{"__proto__":{"isAdmin":null}}', '{"constructor":{"prototype":{"isAdmin":null}}}']) {
      // After the keys of `x`, V8 reads the first escaped key of `y` as the wrong one, and the second as the first.
      const x = String.raw`[{"a":0,"\u005c\u005c":{},"\u005cn":{}}]`;
      const y = String.raw`[{"a":0,"\u005cn":${path},"\u000ax":{}}]`;
      const withBytes = (key: string, value: unknown): unknown =>
        key === "isAdmin" ? Buffer.from("yes") : value;
      copyOf(JSON.parse(`{"x":${x},"y":${y}}`, withBytes));
      expect(Reflect.get({}, "isAdmin")).toBeUndefined();
    }
  });

  test("a position of bytes that does not match the value is ignored", () => {
    const value = { list: [1], text: "a", empty: {} };
    const paths = [["empty", "__proto__", "isAdmin"], ["list", "length"], ["text", 0], ["missing", "a", "b"]];
    for (const path of paths) {
      const steps = ["value", ...path].map((key, depth) =>
        depth < path.length ? [depth, key] : [depth, key, 0]
      );
      expect(decodeValue(encodeCbor([JSON.stringify({ value, steps }), [new Uint8Array(1)]]))).toEqual(value);
      expect(Reflect.get({}, "isAdmin")).toBeUndefined();
    }
  });
});
