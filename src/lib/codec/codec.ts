/**
 * Describes binary formats. One description is used for both writing and reading. Each value has exactly one
 * encoding: `decode()` refuses bytes that `encode()` would not write, and `encode()` refuses values that
 * `decode()` would not return. Both throw a FlotillaError `malformed`.
 */
import type { Bytes } from "../bytes.ts";
import { asWhole, wrong } from "./shape.ts";
import { utf8Length } from "./utf8_length.ts";
import { ByteReader, ByteWriter } from "./varint.ts";

export interface Codec<Value> {
  write(writer: ByteWriter, value: Value): void;
  read(reader: ByteReader): Value;
}

/** The writer of a longer encoding is not used again, because it would keep its memory. */
const REUSED_BYTES_MAX = 524_288;
/** Undefined while it is in use, and after a codec has thrown. */
let spare: ByteWriter | undefined;

export function encode<Value>(codec: Codec<Value>, value: Value): Bytes {
  const writer = spare ?? new ByteWriter();
  spare = undefined;
  codec.write(writer, value);
  if (writer.length <= REUSED_BYTES_MAX) spare = writer;
  return writer.take();
}

/**
 * Decodes `bytes`, which must be one whole value. Byte strings in the result are views of `bytes`. `what`
 * names the bytes in error messages.
 */
export function decode<Value>(codec: Codec<Value>, bytes: Uint8Array, what: string): Value {
  const reader = new ByteReader(bytes, what);
  const value = codec.read(reader);
  reader.end();
  return value;
}

/** An integer from `low` to `high`. `what` names the number in error messages. */
export function whole(what: string, low: number, high: number = Number.MAX_SAFE_INTEGER): Codec<number> {
  return {
    write: (writer, value) => writer.varint(asWhole(value, low, high, what)),
    read: (reader) => asWhole(reader.varint(), low, high, what),
  };
}

/** Well-formed text of 1 to `bytesMax` bytes in UTF-8. `what` names the text in error messages. */
export function text(what: string, bytesMax: number = Infinity): Codec<string> {
  return {
    write: (writer, value) => {
      if (typeof value !== "string" || value === "" || !value.isWellFormed()) throw wrong(what, value);
      if (utf8Length(value) > bytesMax) throw wrong(`${what} of at most ${bytesMax} bytes`, value);
      writer.text(value);
    },
    read: (reader) => reader.text(bytesMax),
  };
}

export const FLAG: Codec<boolean> = {
  write: (writer, value) => writer.byte(value ? 1 : 0),
  read: (reader) => {
    const byte = reader.byte();
    if (byte > 1) throw reader.malformed(`has ${byte} where 0 or 1 must be`);
    return byte === 1;
  },
};

export const BYTES: Codec<Uint8Array> = {
  write: (writer, value) => writer.bytes(value),
  read: (reader) => reader.bytes(Infinity),
};

/** All remaining bytes. Their length is not written, so this must be the last part of an encoding. */
export const REST: Codec<Uint8Array> = {
  write: (writer, value) => writer.rest(value),
  read: (reader) => reader.rest(),
};

export function nullable<Value>(codec: Codec<Value>): Codec<Value | null> {
  return {
    write: (writer, value) => {
      FLAG.write(writer, value !== null);
      if (value !== null) codec.write(writer, value);
    },
    read: (reader) => FLAG.read(reader) ? codec.read(reader) : null,
  };
}

/**
 * Returns a codec for a list. Each encoded item must take at least one byte. Otherwise, a short input could
 * decode to a huge list.
 */
export function list<Item>(item: Codec<Item>): Codec<readonly Item[]> {
  return {
    write: (writer, items) => {
      writer.varint(items.length);
      for (const each of items) item.write(writer, each);
    },
    read: (reader) => {
      const items: Item[] = [];
      for (let left = reader.varint(); left > 0; left--) items.push(item.read(reader));
      return items;
    },
  };
}

/** One of `names`, encoded as its index in the list. `what` names the choice in error messages. */
export function oneOf<Name extends string>(what: string, names: readonly Name[]): Codec<Name> {
  return {
    write: (writer, name) => writer.byte(names.indexOf(name)),
    read: (reader) => {
      const place = reader.byte(), name = names[place];
      if (name === undefined) throw reader.malformed(`has the unknown ${what} ${place}`);
      return name;
    },
  };
}

/** A codec for each property of `Value`, in the order of the encoding. */
export type Fields<Value> = { readonly [Name in keyof Value]-?: Codec<Value[Name]> };

export function record<Value extends object>(fields: Fields<Value>): Codec<Value> {
  const properties = propertiesOf(fields);
  return {
    write: (writer, value) => {
      for (const { name, codec } of properties) codec.write(writer, value[name]);
    },
    read: (reader) => {
      const value: Partial<Value> = {};
      for (const { name, codec } of properties) value[name] = codec.read(reader);
      return value as Value;
    },
  };
}

interface Property<Value> {
  readonly name: keyof Value;
  readonly codec: Codec<Value[keyof Value]>;
}

function propertiesOf<Value>(fields: Fields<Value>): Property<Value>[] {
  return Object.entries(fields).map(([name, codec]) => ({ name, codec }) as Property<Value>);
}

/** Selects the member of the union `Value` that is tagged `Name`, and omits its `Tag` property. */
type Variant<Value, Tag extends keyof Value, Name> = Value extends unknown
  ? Name extends Value[Tag] ? Omit<Value, Tag> : never
  : never;

/**
 * A union of objects that differ in the property `tag`. The encoding starts with one byte: the index of the
 * variant in `variants`.
 */
export function union<Value extends object, Tag extends keyof Value & string>(
  tag: Tag,
  variants: { readonly [Name in Value[Tag] & string]: Fields<Variant<Value, Tag, Name>> },
): Codec<Value> {
  const names = Object.keys(variants);
  const choice = oneOf(tag, names);
  const properties = names.map((each) =>
    propertiesOf<Value>(variants[each as keyof typeof variants] as unknown as Fields<Value>)
  );
  return {
    write: (writer, value) => {
      const place = names.indexOf(value[tag] as string);
      writer.byte(place);
      for (const { name, codec } of properties[place] ?? []) codec.write(writer, value[name]);
    },
    read: (reader) => {
      const which = choice.read(reader), value = { [tag]: which } as Partial<Value>;
      for (const { name, codec } of properties[names.indexOf(which)] ?? []) value[name] = codec.read(reader);
      return value as Value;
    },
  };
}

/**
 * Wraps `codec` for values that are mostly equal to the one before. Such values then share one object, so nobody may
 * change them. The encoding stays the same; it must not end with `REST` or have views of the input.
 */
export function repeating<Value>(codec: Codec<Value>): Codec<Value> {
  let written: { readonly value: Value; readonly bytes: Bytes } | undefined, read: typeof written;
  return {
    write: (writer, value) => {
      if (written === undefined || written.value !== value) written = { value, bytes: encode(codec, value) };
      writer.rest(written.bytes);
    },
    read: (reader) => {
      if (read !== undefined && reader.skip(read.bytes)) return read.value;
      const value = codec.read(reader);
      read = { value, bytes: encode(codec, value) };
      return value;
    },
  };
}

/**
 * Wraps `codec` so that it reads and writes only values that `check` accepts. `check` must throw `malformed`
 * for all other values.
 */
export function checked<Value>(codec: Codec<Value>, check: (value: Value) => void): Codec<Value> {
  return {
    write: (writer, value) => {
      check(value);
      codec.write(writer, value);
    },
    read: (reader) => {
      const value = codec.read(reader);
      check(value);
      return value;
    },
  };
}
