/** Parses the option `nodes`, the list of nodes that a user writes. */
import { FlotillaError, shown } from "../src/lib/errors.ts";
import { isNodeId } from "../src/lib/ids.ts";

/** One entry of the list. It has a nodeId, an address or both. */
export interface NodeAddress {
  readonly nodeId?: string;
  /** `ws://host:port` or `wss://host:port`, without a path. */
  readonly url?: string;
}

export interface NodeListOptions {
  /** The id of this node. Entries with this id are skipped. */
  readonly self: string;
  /** Whether every entry needs an address, because the transport dials the nodes. */
  readonly addressRequired: boolean;
  /** The path at which nodes connect to each other. Default `/cluster`. */
  readonly channelName?: string;
}

const FORMS = "ws://host:port/nodeId, wss://host:port/nodeId, ws://host:port or nodeId@host:port";

/**
 * Accepts entries of the forms `ws://host:port/nodeId`, `ws://host:port`, `nodeId@host:port` and `nodeId`;
 * also `wss://` for TLS. IPv6 addresses need brackets, and a nodeId in a URL must be percent-encoded. Merges
 * duplicate entries, skips empty ones, and keeps the order of the list. A node may have several addresses.
 *
 * @throws FlotillaError `invalid-option` that names the invalid entry.
 */
export function parseNodeList(entries: readonly string[], options: NodeListOptions): NodeAddress[] {
  const merged = new Map<string, NodeAddress>();
  for (const entry of entries) {
    const text = entry.trim();
    if (text === "") continue;
    const address = (options.addressRequired ? endpointOf(text, options) : undefined) ?? parseEntry(text);
    const { nodeId, url } = address;
    if (nodeId === options.self) continue;
    if (url === undefined && options.addressRequired) {
      throw badEntry(entry, `this transport dials, so the node needs an address; write ${FORMS}`);
    }
    const key = url ?? `id ${nodeId}`;
    const known = merged.get(key);
    if (known?.nodeId !== undefined && nodeId !== undefined && known.nodeId !== nodeId) {
      throw badEntry(entry, `the list has the same address for ${shown(known.nodeId)}`);
    }
    merged.set(key, { ...known, ...address });
  }
  const all = [...merged.values()];
  const addressed = new Set(all.filter(({ url }) => url !== undefined).map(({ nodeId }) => nodeId));
  return all.filter(({ nodeId, url }) => url !== undefined || !addressed.has(nodeId));
}

/**
 * Returns the normalized origin (`ws://host:port`) of a `ws:` or `wss:` URL. Returns undefined if `text` is
 * not such a URL or contains credentials.
 */
export function socketOrigin(text: string): string | undefined {
  if (!URL.canParse(text)) return undefined;
  const { protocol, host, username, password } = new URL(text);
  if ((protocol !== "ws:" && protocol !== "wss:") || host === "" || username !== "" || password !== "") {
    return undefined;
  }
  return `${protocol}//${host}`;
}

/** Whether traffic to `url` uses TLS or stays on this machine, so that outsiders cannot read or change it. */
export function isPrivateUrl(url: string): boolean {
  return isLoopbackUrl(url) || url.startsWith("wss:");
}

/** Whether `url` leads to this machine. This includes wildcard addresses like `0.0.0.0`. */
export function isLoopbackUrl(url: string): boolean {
  const { hostname } = new URL(url);
  return ["localhost", "[::1]", "0.0.0.0", "[::]"].includes(hostname) ||
    /^127\.\d+\.\d+\.\d+$/.test(hostname);
}

/** Parses `ws://host:port/cluster`, the URL at which nodes connect. Its path is not the name of a node. */
function endpointOf(
  entry: string,
  { self, channelName = "/cluster" }: NodeListOptions,
): NodeAddress | undefined {
  const url = socketOrigin(entry);
  if (url === undefined || `/${self}` === channelName) return undefined;
  return [channelName, `${channelName}/`].includes(new URL(entry).pathname) ? { url } : undefined;
}

function parseEntry(entry: string): NodeAddress {
  if (entry.includes("://")) return parseUrl(entry);
  const at = entry.lastIndexOf("@");
  if (at < 0) return { nodeId: checkedId(entry, entry) };
  const host = entry.slice(at + 1);
  const url = socketOrigin(`ws://${host}`);
  if (url === undefined || host === "" || /[/?#]/.test(host)) {
    throw badEntry(entry, `${shown(host)} is not host:port`);
  }
  return { nodeId: checkedId(entry.slice(0, at), entry), url };
}

function parseUrl(entry: string): NodeAddress {
  const url = socketOrigin(entry);
  if (url === undefined) throw badEntry(entry, `it must have one of the forms ${FORMS}`);
  const { pathname, search, hash } = new URL(entry);
  if (search !== "" || hash !== "" || pathname.indexOf("/", 1) > 0) {
    throw badEntry(entry, "only a nodeId may follow the address");
  }
  if (pathname === "/") return { url };
  return { nodeId: checkedId(decoded(pathname.slice(1), entry), entry), url };
}

function decoded(text: string, entry: string): string {
  try {
    return decodeURIComponent(text);
  } catch (cause) {
    throw badEntry(entry, `${shown(text)} is not valid percent-encoded UTF-8`, cause);
  }
}

function checkedId(nodeId: string, entry: string): string {
  if (isNodeId(nodeId)) return nodeId;
  throw badEntry(entry, `${shown(nodeId)} is not a nodeId (1 to 128 bytes, no control characters)`);
}

function badEntry(entry: string, why: string, cause?: unknown): FlotillaError {
  return new FlotillaError("invalid-option", `nodes: entry ${shown(entry)}: ${why}`, { cause });
}
