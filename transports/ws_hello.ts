/**
 * The hello: the first message that each end of a socket between nodes sends, as JSON in a text message. The
 * first hello names no peers, because the receiver may be an outsider. A node sends further hellos when it has
 * verified the receiver and when the addresses have changed. Receivers use the addresses only after the link
 * layer has verified the sender's identity.
 *
 *     {"flotilla":1,"nodeId":"a","instance":"0011223344556677","url":"ws://a:1","peers":[["b","ws://b:1"]]}
 */
import { FlotillaError, reasonOf, shown } from "../src/lib/errors.ts";
import { isNodeId } from "../src/lib/ids.ts";
import { socketOrigin } from "./node_list.ts";

/** The maximum length of a hello, in UTF-16 code units. */
export const HELLO_LENGTH_MAX = 65_536;
/** The maximum number of peers listed in a hello. */
const HELLO_PEERS_MAX = 256;
/** The maximum URL length: `wss://`, a host name of 254 characters (including its final dot) and a port. */
const URL_LENGTH_MAX = 266;
const FORMAT = 1;

export interface Hello {
  readonly nodeId: string;
  /**
   * 16 random hexadecimal digits, different for each transport. When two sockets claim the same nodeId, this
   * value shows whether they lead to the same process.
   */
  readonly instance: string;
  /** The address on which the sender can be dialled: `ws://host:port`. */
  readonly url?: string;
  /** The verified peers of the sender, and their addresses. */
  readonly peers: readonly (readonly [nodeId: string, url: string])[];
}

/** Encodes a hello as JSON. Truncates the list of peers if the hello would otherwise be too long. */
export function encodeHello(hello: Hello): string {
  const { nodeId, instance, url } = hello;
  const head = { flotilla: FORMAT, nodeId, instance, ...(url === undefined ? {} : { url }) };
  const peers: Hello["peers"][number][] = [];
  let length = JSON.stringify(head).length + 16;
  for (const peer of hello.peers.slice(0, HELLO_PEERS_MAX)) {
    length += JSON.stringify(peer).length + 1;
    if (length > HELLO_LENGTH_MAX) break;
    peers.push(peer);
  }
  return JSON.stringify({ ...head, peers });
}

/**
 * Parses and validates a peer's hello message.
 *
 * @throws FlotillaError `malformed` if `text` is not a valid hello.
 */
export function decodeHello(text: string): Hello {
  if (text.length > HELLO_LENGTH_MAX) {
    throw malformed(`its length of ${text.length} exceeds ${HELLO_LENGTH_MAX}`);
  }
  const { flotilla, nodeId, instance, url, peers } = parseObject(text);
  if (flotilla !== FORMAT) throw malformed(`its format is ${shown(flotilla)}, not ${FORMAT}`);
  if (!isNodeId(nodeId)) throw malformed(`its nodeId is ${shown(nodeId)}`);
  if (typeof instance !== "string" || !/^[0-9a-f]{16}$/.test(instance)) {
    throw malformed(`its instance is ${shown(instance)}`);
  }
  if (!Array.isArray(peers) || peers.length > HELLO_PEERS_MAX) {
    throw malformed(`its peers are not a list of at most ${HELLO_PEERS_MAX} nodes`);
  }
  return {
    nodeId,
    instance,
    ...(url === undefined ? {} : { url: checkedUrl(url) }),
    peers: peers.map(checkedPeer),
  };
}

function parseObject(text: string): Record<string, unknown> {
  try {
    const value: unknown = JSON.parse(text);
    if (typeof value === "object" && value !== null) return { ...value };
  } catch (thrown) {
    throw malformed(reasonOf(thrown));
  }
  throw malformed("it is not a JSON object");
}

function checkedPeer(peer: unknown): [string, string] {
  if (!Array.isArray(peer) || peer.length !== 2) {
    throw malformed("a peer is not a pair of nodeId and address");
  }
  const [nodeId, url] = peer as unknown[];
  if (!isNodeId(nodeId)) throw malformed(`a peer's nodeId is ${shown(nodeId)}`);
  return [nodeId, checkedUrl(url)];
}

function checkedUrl(url: unknown): string {
  const origin = typeof url === "string" && url.length <= URL_LENGTH_MAX ? socketOrigin(url) : undefined;
  if (origin === undefined) throw malformed(`${shown(url)} is not an address like ws://host:port`);
  return origin;
}

function malformed(why: string): FlotillaError {
  return new FlotillaError("malformed", `cannot read the hello of a node: ${why}`);
}
