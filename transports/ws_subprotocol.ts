import { hex } from "../src/lib/bytes.ts";
import { derivedBits } from "../src/lib/derived_bits.ts";
import { type Secret, secretsOf } from "../src/lib/secret.ts";

/**
 * Returns the WebSocket subprotocols by which nodes with the same secret recognize each other: one for each
 * accepted secret, with the current secret first. A dialling node offers the first subprotocol, so the HTTP
 * server can refuse outsiders before they get a socket. A subprotocol can be recorded and replayed, so the
 * links still verify the peer's identity.
 */
export async function subprotocolsOf(secret: Secret | undefined): Promise<readonly string[]> {
  const keys = secretsOf(secret).map((each) => derivedBits("", each, "sockets between nodes"));
  return (await Promise.all(keys)).map((key) => `flotilla-node.${hex(key)}`);
}
