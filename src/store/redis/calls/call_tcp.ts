/** Runs a script once. node-redis takes and gives bytes only as a `Buffer`. */
import { Buffer } from "node:buffer";
import { createHash } from "node:crypto";
import { reasonOf } from "../../../lib/errors.ts";
import type { RedisClient } from "../../../lib/net/redis/redis.ts";

const hashes = new Map<string, string>();
/** 36 is the type of strings in Redis's protocol. The connection has its own limit for silence. */
const OPTIONS = { typeMapping: { 36: Buffer }, timeout: 0 };

export function evaluate<Result>(
  client: RedisClient,
  script: string,
  keys: readonly string[],
  values: readonly (string | Uint8Array)[],
): Promise<Result> {
  if (!hashes.has(script)) hashes.set(script, createHash("sha1").update(script).digest("hex"));
  const words = (["EVALSHA", hashes.get(script) as string, `${keys.length}`] as (string | Buffer)[]).concat(
    keys,
    values.map((value) =>
      typeof value === "string" ? value : Buffer.from(value.buffer, value.byteOffset, value.byteLength)
    ),
  );
  return client.sendCommand<Result>(words, OPTIONS).catch((thrown) => {
    if (!reasonOf(thrown).startsWith("NOSCRIPT")) throw thrown;
    return client.sendCommand<Result>(["EVAL", script, ...words.slice(2)], OPTIONS);
  });
}
