/** Runs a script once. node-redis takes and gives bytes only as a `Buffer`. */
import { Buffer } from "node:buffer";
import { createHash } from "node:crypto";
import { reasonOf } from "../../../lib/errors.ts";
import type { RedisClient } from "../../../lib/net/redis/redis.ts";
import type { CheckResult } from "./step.ts";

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
  /** The name of a history that has dropped entries because Redis is crowded, or "". */
  readonly shedName: string;
  /** When the script ran, in milliseconds since the Unix epoch. */
  readonly time: number;
  readonly checkResult: CheckResult;
}

/** Dragonfly returns some numbers as text. */
type Returned = [json: Buffer, bytes: Buffer, ...numbers: (number | Buffer)[]];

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

/** For a script that begins with `START` and ends with `FINISH`. */
export async function runScript(
  client: RedisClient,
  script: string,
  keys: readonly string[],
  call: object,
  entries: readonly Uint8Array[],
): Promise<ScriptResult> {
  const [json, bytes, generation, epoch, writes, isFull, hasEvicted, shedName, time, ...checkResult] =
    await evaluate<
      Returned
    >(client, script, keys, [JSON.stringify(call), Buffer.concat(entries)]);
  return {
    answers: JSON.parse(json.toString()) as unknown[],
    bytes: new Uint8Array(bytes),
    generation: Number(generation),
    epoch: Number(epoch),
    writes: Number(writes),
    isOutOfMemory: isFull === 1,
    hasFoundEviction: hasEvicted === 1,
    shedName: String(shedName),
    time: Number(time),
    checkResult: {
      generation: Number(checkResult[0]),
      eraFloor: Number(checkResult[1]),
      lostAt: Number(checkResult[2]),
      isCheckingLoss: checkResult[3] === 1,
    },
  };
}
