/** Parses IP addresses and CIDR ranges (RFC 4632). */

/** A CIDR range, as a function that returns whether `address` is in the range. */
export type IpRange = (address: string) => boolean;

const IPV4 = /^(\d{1,3})\.(\d{1,3})\.(\d{1,3})\.(\d{1,3})$/;
const BITS = 128;

/**
 * Returns an address as a 128-bit integer, or undefined if `text` is not an IP address. IPv4 addresses are
 * converted to their IPv4-mapped IPv6 form (`::ffff:…`).
 */
export function ipNumber(text: string): bigint | undefined {
  const parts = IPV4.exec(text)?.slice(1).map(Number);
  if (parts !== undefined) {
    if (parts.some((part) => part > 255)) return undefined;
    return parts.reduce((sum, part) => sum << 8n | BigInt(part), 0xffffn);
  }
  if (!/^[0-9a-f:.]+$/i.test(text)) return undefined;
  // The URL parser validates the IPv6 address and normalizes it to hexadecimal groups with at most one `::`.
  const host = URL.parse(`http://[${text}]`)?.hostname.slice(1, -1);
  if (host === undefined) return undefined;
  const [head = [], tail = []] = host.split("::").map((half) => half === "" ? [] : half.split(":"));
  const zeros = Array.from({ length: 8 - head.length - tail.length }, () => "0");
  return [...head, ...zeros, ...tail].reduce((sum, group) => sum << 16n | BigInt(`0x${group}`), 0n);
}

/**
 * Parses an address such as `10.0.0.1` or a range such as `10.0.0.0/8`. Returns undefined for anything else.
 */
export function ipRange(text: string): IpRange | undefined {
  const [, base = "", length] = /^([^/]+)(?:\/(\d{1,3}))?$/.exec(text) ?? [];
  const first = ipNumber(base);
  if (first === undefined) return undefined;
  const longest = base.includes(":") ? BITS : 32;
  const fixed = Number(length ?? longest);
  if (fixed > longest) return undefined;
  const free = BigInt(longest - fixed);
  return (address) => {
    const number = ipNumber(address);
    return number !== undefined && number >> free === first >> free;
  };
}
