/** Runs the script once. node-redis takes and gives bytes only as a `Buffer`. */
import { Buffer } from "node:buffer";
import { createHash } from "node:crypto";
import { reasonOf } from "../../lib/errors.ts";
import type { RedisClient } from "../../net/redis/redis.ts";
import type { Verdict } from "./steps.ts";

const hashes = new Map<string, string>();
/** 36 is the type of strings in Redis's protocol. The connection has its own limit for silence. */
const OPTIONS = { typeMapping: { 36: Buffer }, timeout: 0 };

export interface ScriptResult {
  readonly answers: readonly unknown[];
  /** Those of all entries that were read. */
  readonly bytes: Uint8Array;
  /** These three are the bucket's stamp after the call. */
  readonly generation: number;
  readonly epoch: number;
  readonly writes: number;
  readonly isOutOfMemory: boolean;
  readonly hasFoundEviction: boolean;
  /** When the script ran, in milliseconds since the Unix epoch. */
  readonly time: number;
  readonly verdict: Verdict;
}

/** Dragonfly returns some numbers as text. */
type Returned = [json: Buffer, bytes: Buffer, ...numbers: (number | Buffer)[]];

export async function runScript(
  client: RedisClient,
  script: string,
  keys: readonly string[],
  call: object,
  entries: readonly Uint8Array[],
): Promise<ScriptResult> {
  if (!hashes.has(script)) hashes.set(script, createHash("sha1").update(script).digest("hex"));
  const words = [`${keys.length}`, ...keys, JSON.stringify(call), Buffer.concat(entries)];
  const [json, bytes, generation, epoch, writes, isFull, hasEvicted, time, ...verdict] = await client
    .sendCommand<Returned>(
      ["EVALSHA", hashes.get(script) as string, ...words],
      OPTIONS,
    )
    .catch((thrown) => {
      if (!reasonOf(thrown).startsWith("NOSCRIPT")) throw thrown;
      return client.sendCommand<Returned>(["EVAL", script, ...words], OPTIONS);
    });
  return {
    answers: JSON.parse(json.toString()) as unknown[],
    bytes: new Uint8Array(bytes),
    generation: Number(generation),
    epoch: Number(epoch),
    writes: Number(writes),
    isOutOfMemory: isFull === 1,
    hasFoundEviction: hasEvicted === 1,
    time: Number(time),
    verdict: {
      generation: Number(verdict[0]),
      eraFloor: Number(verdict[1]),
      lostAt: Number(verdict[2]),
      isInDoubt: verdict[3] === 1,
    },
  };
}
