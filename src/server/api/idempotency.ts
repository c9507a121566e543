/** Turns the header `Idempotency-Key` into the `messageId` of publications. */
import type { Channel, ChannelPublishOptions } from "../../delivery/channel/contract.ts";
import { hex, utf8 } from "../../lib/bytes.ts";
import { utf8Length } from "../../lib/codec/utf8_length.ts";
import type { Published } from "../../protocol/values.ts";
import type { HttpContext } from "../upgrade.ts";

/** A longer key does not fit into a `messageId`, and is replaced by its digest. */
const PLAIN_KEY_BYTES_MAX = 255;

/** Publishes with the request's key, if it has one. */
export async function publishWithKey(
  c: HttpContext,
  target: Pick<Channel, "publish">,
  data: string | Uint8Array,
  options: ChannelPublishOptions,
): Promise<Published> {
  const key = keyOf(c);
  if (key === undefined) return await target.publish(data, options);
  const messageId = utf8Length(key) <= PLAIN_KEY_BYTES_MAX ? key : await digestOf(key);
  return await target.publish(data, { ...options, messageId });
}

/** Resolves with a function that gives each position in a batch its `messageId`, if the request has a key. */
export async function batchIdsOf(c: HttpContext): Promise<(index: number) => string | undefined> {
  const key = keyOf(c), digest = key === undefined ? undefined : await digestOf(key);
  return (index) => digest && `${digest.slice(0, 32)}#${index}`;
}

/** Returns the key, which may be bare or a quoted string (RFC 8941, 3.3.3). An empty key counts as none. */
function keyOf(c: HttpContext): string | undefined {
  const given = c.req.header("idempotency-key") ?? "";
  return (/^"(.*)"$/.exec(given)?.[1]?.replace(/\\(["\\])/g, "$1") ?? given) || undefined;
}

async function digestOf(key: string): Promise<string> {
  return hex(new Uint8Array(await crypto.subtle.digest("SHA-256", utf8(key))));
}
