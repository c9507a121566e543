/** Calls a script of `scriptWith()` (script_start.ts), which runs any steps of its kind in any state of their buckets. */
import { type Bytes, compactBytes, joinBytes, viewOf } from "../../../lib/bytes.ts";
import { isHistory } from "../../log/store.ts";
import type { Space } from "./access.ts";
import { countChange, isTight, SHED_BYTES } from "./crowding.ts";
import type { Part, Script } from "./joined_calls.ts";
import { logKeys, spareKey } from "./keys.ts";
import type { Expectation } from "./last_seen_writes.ts";
import type { ScriptOptions } from "./log_scripts.ts";
import type { Master } from "./masters.ts";
import type { CheckResult } from "./step.ts";

export interface FullTerms {
  /** Counts the calls of the bucket, for its fences. */
  readonly number: number;
  /** Whether Redis must refuse the bucket's earlier calls from now on. */
  readonly fences: boolean;
  readonly expected: Expectation;
  readonly shareBytes: number | undefined;
}

export interface ScriptResult {
  /** Those of the first steps. The others have not run. */
  readonly answers: readonly unknown[];
  /** Those of all entries that were read. */
  readonly bytes: Uint8Array;
  /** These three are the bucket's stamp after the call. */
  readonly generation: number;
  readonly epoch: number;
  readonly writes: number;
  readonly isOutOfMemory: boolean;
  readonly hasFoundEviction: boolean;
  /** The name of a history that has dropped entries because Redis is crowded. */
  readonly shedName: string | undefined;
  readonly checkResult: CheckResult;
}

/** A text is the error with which the script has ended for this bucket alone. */
export type FullResult = ScriptResult | string;
type FullPart = Part<FullTerms, FullResult>;

export class FullScript implements Script<FullTerms, FullResult> {
  readonly #lua: string;
  /** Undefined for the buckets of logs. */
  readonly #space: Space | undefined;
  readonly #options: ScriptOptions;

  constructor(lua: string, options: ScriptOptions, space?: Space) {
    this.#lua = lua;
    this.#space = space;
    this.#options = options;
  }

  async call(master: Master, parts: readonly FullPart[]): Promise<FullResult[]> {
    const { clock, evaluate, storeId, bytesMax, database } = this.#options;
    const keys: string[] = [];
    const entries: Uint8Array[] = [];
    const sentAt = clock.now();
    let bytes = 0;
    // Redis is slow at parsing, so fields that are not set are left out.
    const call = JSON.stringify({
      store: storeId,
      isSpace: this.#space && true,
      serverId: master.serverId,
      run: master.serverId && master.runId,
      isOriginal: master.serverId && master.isOriginal || undefined,
      steadyMs: Math.floor(sentAt - master.steadySince),
      publish: master.isCluster ? "SPUBLISH" : "PUBLISH",
      bytesMax,
      lingerBytes: master.lingerBytes,
      isTight: isTight(master) || undefined,
      database: database || undefined,
      parts: parts.map((part) => {
        const fields = this.#fieldsOf(part, keys, bytes);
        for (const step of part.steps) {
          bytes += step.bytes;
          for (const entry of step.entries) entries.push(entry);
        }
        return fields;
      }),
    });
    const values = [call, entries.length > 1 ? joinBytes(entries) : entries[0] ?? ""];
    const [time, ...pieces] = await master.link.watch(
      evaluate<[time: unknown, ...Uint8Array[]]>(master.client, this.#lua, keys, values),
    );
    noteAnswer(master, Number(time), sentAt, clock.now());
    countChange(master, bytes);
    const results: FullResult[] = [];
    for (let at = 0; at < pieces.length; at += 3) {
      const result = resultOf(...pieces.slice(at, at + 3) as [Uint8Array, Uint8Array, Uint8Array]);
      if (typeof result !== "string" && result.shedName !== undefined) countChange(master, SHED_BYTES);
      results.push(result);
    }
    return results;
  }

  /** Adds the part's keys to `keys`. Its entries begin at the byte `at`. Places are counted from 1, as in Lua. */
  #fieldsOf({ bucket, terms, steps }: FullPart, keys: string[], at: number): object {
    const { prefix, keys: { stamp, names, expiries, stops, histories, restore, boundaries, backlogs } } =
      bucket;
    const keysBefore = keys.length;
    const logs = new Map<string, number>();
    keys.push(stamp, names, expiries, stops, histories, restore, boundaries);
    for (const key of this.#space?.keys ?? []) keys.push(prefix + key);
    for (const { name } of steps) {
      if (name === undefined || logs.has(name)) continue;
      logs.set(name, logs.size + 1);
      keys.push(...logKeys(prefix, name));
    }
    const placeOf = (key: string): number => keys.push(key) - keysBefore;
    const stepFields = steps.map(({ name, usesSpare, ownKey, bytes, fields }): object => {
      const spare = usesSpare === true ? placeOf(spareKey(prefix, name as string)) : undefined;
      const own = ownKey === undefined ? undefined : placeOf(prefix + ownKey);
      const places = { log: name === undefined ? undefined : logs.get(name), at, spare, own };
      at += bytes;
      return Object.assign(places, fields);
    });
    if (this.#space === undefined) keys.push(backlogs);
    const { seen, doubted, marker, knownMarker } = terms.expected;
    return {
      keyCount: keys.length - keysBefore,
      number: terms.number,
      fences: terms.fences || undefined,
      isWrite: steps.some(({ isWrite }) => isWrite) || undefined,
      seen,
      doubted,
      marker,
      knownMarker,
      shareBytes: terms.shareBytes,
      names: Array.from(logs.keys(), (name) => !isHistory(name) && name),
      steps: stepFields,
    };
  }
}

/** `time` is that of the server, and the other two are by `Clock.now()`. */
export function noteAnswer(master: Master, time: number, sentAt: number, answeredAt: number): void {
  master.serverClock.sample(time, time + 1, sentAt, answeredAt);
  master.roundTripMs.add(answeredAt - sentAt);
}

/** `numbers` are those that `FINISH` packs. node-redis gives each text as a `Buffer`, whose `toString()` decodes it. */
function resultOf(numbers: Uint8Array, json: Uint8Array, read: Uint8Array): FullResult {
  if (numbers.length === 0) return json.toString();
  const view = viewOf(numbers);
  const number = (index: number): number => view.getFloat64(8 * index);
  const [answers, shedName] = JSON.parse(json.toString()) as [unknown[], string?];
  return {
    answers,
    bytes: compactBytes(new Uint8Array(read.buffer, read.byteOffset, read.length) as Bytes),
    generation: number(0),
    epoch: number(1),
    writes: number(2),
    isOutOfMemory: number(3) === 1,
    hasFoundEviction: number(4) === 1,
    shedName,
    checkResult: {
      generation: number(5),
      eraFloor: number(6),
      lostAt: number(7),
      isCheckingLoss: number(8) === 1,
    },
  };
}
