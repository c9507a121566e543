/** Runs the script once. node-redis takes and gives bytes only as a `Buffer`. */
import { Buffer } from "node:buffer";
import { createHash } from "node:crypto";
import { reasonOf } from "../../lib/errors.ts";
import type { RedisClient } from "../../net/redis/redis.ts";
import { SCRIPT } from "./script.ts";

const SCRIPT_HASH = createHash("sha1").update(SCRIPT).digest("hex");
/** 36 is the type of strings in Redis's protocol. The connection has its own limit for silence. */
const OPTIONS = { typeMapping: { 36: Buffer }, timeout: 0 };

export async function runScript(
  client: RedisClient,
  keys: readonly string[],
  call: object,
  entries: readonly Uint8Array[],
): Promise<{ readonly answers: readonly unknown[]; readonly bytes: Uint8Array }> {
  const words = [`${keys.length}`, ...keys, JSON.stringify(call), Buffer.concat(entries)];
  const [json, bytes] = await client.sendCommand<[Buffer, Buffer]>(
    ["EVALSHA", SCRIPT_HASH, ...words],
    OPTIONS,
  )
    .catch((thrown) => {
      if (!reasonOf(thrown).startsWith("NOSCRIPT")) throw thrown;
      return client.sendCommand<[Buffer, Buffer]>(["EVAL", SCRIPT, ...words], OPTIONS);
    });
  return { answers: JSON.parse(json.toString()) as unknown[], bytes: new Uint8Array(bytes) };
}
