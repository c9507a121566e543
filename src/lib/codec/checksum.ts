/**
 * An incremental CRC-32 checksum (as in gzip, RFC 1952). It detects accidental corruption, but does
 * not protect against attackers.
 */

type Crc32 = (bytes: Uint8Array, checksum: number) => number;

interface BuiltInModules {
  readonly process?: { getBuiltinModule?(name: string): { readonly crc32?: Crc32 } | undefined };
}

/** How many bytes the JavaScript fallback (`inJavaScript()`) processes in one step. */
const STEP_BYTES = 8;

/**
 * Computes a CRC-32. Prefers the runtime's native implementation, which is much faster. Browsers use the
 * JavaScript fallback.
 */
const crc32: Crc32 = (globalThis as BuiltInModules).process?.getBuiltinModule?.("node:zlib")?.crc32 ??
  inJavaScript();

export class Checksum {
  #value = 0;

  update(bytes: Uint8Array): void {
    this.#value = crc32(bytes, this.#value);
  }

  /** The checksum of all bytes so far, as an unsigned 32-bit number. */
  get value(): number {
    return this.#value;
  }
}

/**
 * Returns a pure JavaScript implementation of CRC-32. It processes eight bytes per step with eight lookup
 * tables ("slicing by 8", Kounavis and Berry, 2005).
 */
export function inJavaScript(): Crc32 {
  const table = new Int32Array(256 * STEP_BYTES);
  for (let byte = 0; byte < 256; byte++) {
    let value = byte;
    for (let bit = 0; bit < 8; bit++) value = (value >>> 1) ^ (value & 1 ? 0xedb88320 : 0);
    table[byte] = value;
  }
  const at = (index: number): number => table[index] as number;
  for (let index = 256; index < table.length; index++) {
    table[index] = (at(index - 256) >>> 8) ^ at(at(index - 256) & 255);
  }
  return (bytes, checksum) => {
    const byte = (index: number): number => bytes[index] as number;
    let value = ~checksum;
    let next = 0;
    for (; next + STEP_BYTES <= bytes.length; next += STEP_BYTES) {
      value ^= byte(next) | byte(next + 1) << 8 | byte(next + 2) << 16 | byte(next + 3) << 24;
      value = at(1_792 + (value & 255)) ^ at(1_536 + (value >>> 8 & 255)) ^ at(1_280 + (value >>> 16 & 255)) ^
        at(1_024 + (value >>> 24)) ^ at(768 + byte(next + 4)) ^ at(512 + byte(next + 5)) ^
        at(256 + byte(next + 6)) ^ at(byte(next + 7));
    }
    for (; next < bytes.length; next++) value = at((value ^ byte(next)) & 255) ^ (value >>> 8);
    return ~value >>> 0;
  };
}
