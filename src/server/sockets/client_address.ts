/** Determines a client's address, even behind reverse proxies. */
import { ipNumber, type IpRange, ipRange } from "../../lib/net/ip_address.ts";
import { entriesOf } from "../../lib/option_rules.ts";

/**
 * The address from which a client has connected. If there is a reverse proxy, this is the address of the
 * proxy, unless `ListenOptions.trustProxy` contains the proxy.
 */
export interface RemoteAddress {
  /** An IP address. IPv4 addresses are never in IPv6 notation (`::ffff:…`). */
  readonly address: string;
  /** The client's port. 0 if a proxy has forwarded the request without naming the port. */
  readonly port: number;
  /** Whether the client has connected through a loopback address, and not through a trusted proxy. */
  readonly loopback: boolean;
}

/** The address ranges that proxies usually connect from: loopback, private and link-local. */
const NEARBY = [
  "127.0.0.0/8",
  "10.0.0.0/8",
  "172.16.0.0/12",
  "192.168.0.0/16",
  "100.64.0.0/10",
  "169.254.0.0/16",
  "::1",
  "fc00::/7",
  "fe80::/10",
].flatMap((range) => ipRange(range) ?? []);

/** The proxies that a server trusts to report client addresses: see `ListenOptions.trustProxy`. */
export class Proxies {
  readonly #trusted: readonly IpRange[];
  readonly #possible: readonly IpRange[];
  /** How many senders are trusted whatever their address, counted from the server. */
  readonly #hops: number;

  constructor(trustProxy: readonly string[] | number | undefined) {
    const isList = typeof trustProxy === "object";
    this.#hops = isList ? 0 : trustProxy ?? 0;
    this.#trusted = isList ? entriesOf(trustProxy).flatMap((range) => ipRange(range) ?? []) : [];
    this.#possible = isList ? this.#trusted : NEARBY;
  }

  /**
   * Returns the client for which a proxy has forwarded a request. Each proxy appends to the header the
   * address of whoever sent it the request. The client is therefore the last address that is not a trusted
   * proxy. The client may have forged all addresses before that one.
   */
  clientOf(sender: RemoteAddress, headers: Pick<Headers, "get">): RemoteAddress {
    if (!this.#isProxy(sender, 0)) return sender;
    const senders = forwardedFor(headers);
    let client: RemoteAddress = { ...sender, loopback: false };
    for (let hop = 0; this.#isProxy(client, hop); hop++) {
      const before = parseSender(senders.pop() ?? "");
      if (before === undefined) break;
      client = before;
    }
    return client;
  }

  #isProxy({ address }: RemoteAddress, hop: number): boolean {
    return hop < this.#hops || isIn(this.#trusted, address);
  }

  /** Whether many clients may share this address, because it may be the address of a proxy. */
  mayBeProxy({ address }: RemoteAddress): boolean {
    return ipNumber(address) === undefined || isIn(this.#possible, address);
  }
}

function isIn(ranges: readonly IpRange[], address: string): boolean {
  return ranges.some((range) => range(address));
}

/** Returns the addresses in the header `X-Forwarded-For`, or else those in `Forwarded` (RFC 7239). */
function forwardedFor(headers: Pick<Headers, "get">): string[] {
  const list = headers.get("x-forwarded-for");
  if (list !== null) return list.split(",");
  const elements = headers.get("forwarded")?.split(",") ?? [];
  return elements.map((element) => /(?:^|;)\s*for="?([^";]*)/i.exec(element)?.[1] ?? "");
}

/** Removes the prefix of an IPv4 address in IPv6 notation (`::ffff:1.2.3.4`). */
export function withoutPrefix(address: string): string {
  return address.replace(/^::ffff:(?=\d+\.)/i, "");
}

/** Parses an address with or without a port: `1.2.3.4`, `1.2.3.4:567`, `::1` or `[::1]:567`. */
function parseSender(text: string): RemoteAddress | undefined {
  const [, inBrackets, plain, port = "0"] = /^(?:\[(.+)\]|([^:]+))(?::(\d{1,5}))?$/.exec(text.trim()) ?? [];
  const address = withoutPrefix(inBrackets ?? plain ?? text.trim());
  return ipNumber(address) === undefined ? undefined : { address, port: Number(port), loopback: false };
}
