/**
 * Calls the short script (script_short.ts).
 *
 * KEYS are, for all buckets or logs in turn: the stamps, the keys `restore`, the heads, the backlogs, the expiries, the
 * other four keys of each log, and the `once` keys. ARGV[1] has numbers as doubles, and the entries; the texts follow.
 */
import { offsetOf } from "../../../lib/offset.ts";
import { LINGER_BYTES_MAX, type LogSettings } from "../../log/store.ts";
import { countChange, shareBytesOf } from "../calls/crowding.ts";
import { noteAnswer } from "../calls/full_script.ts";
import type { Part, Script } from "../calls/joined_calls.ts";
import { type BucketKeys, logKeys, onceKey } from "../calls/keys.ts";
import type { Master } from "../calls/masters.ts";
import type { Appended, ScriptOptions, ShortTerms } from "../calls/log_scripts.ts";
import { LENGTH_BYTES, NOTICE_BYTES_MAX } from "./notice.ts";
import { SHORT_SCRIPT } from "./script_short.ts";
import type { PlainAppend, Step } from "../calls/step.ts";
import { cachedFields } from "./steps.ts";

/** How many numbers a call, a bucket and an append have. */
const NUMBERS = { call: 7, bucket: 5, append: 11 };

type ShortPart = Part<ShortTerms, Appended>;
type PlainStep = Step & { readonly name: string; readonly plain: PlainAppend };

/** The short script puts all entries into notices, so they must fit into one. */
export function isShort(steps: readonly Step[]): boolean {
  let bytes = 0;
  for (const step of steps) {
    if (step.plain === undefined) return false;
    bytes += step.bytes + LENGTH_BYTES;
  }
  return bytes <= NOTICE_BYTES_MAX;
}

export class Appends implements Script<ShortTerms, Appended> {
  readonly #options: ScriptOptions;

  constructor(options: ScriptOptions) {
    this.#options = options;
  }

  async call(master: Master, parts: readonly ShortPart[]): Promise<Appended[]> {
    const { clock, evaluate } = this.#options;
    const sentAt = clock.now();
    let appends = 0;
    let bytes = 0;
    for (const { steps } of parts) {
      appends += steps.length;
      for (const step of steps) bytes += step.bytes;
    }
    const { keys, values } = this.#encode(master, parts, appends, bytes);
    const answer = await master.link.watch(evaluate<unknown[]>(master.client, SHORT_SCRIPT, keys, values));
    noteAnswer(master, Number(answer[0]), sentAt, clock.now());
    countChange(master, bytes);
    let at = 1 + parts.length;
    return parts.map(({ steps }, index) => {
      const offsets: string[] = [];
      for (const end = at + 2 * steps.length; at < end; at += 2) {
        const count = Number(answer[at + 1] ?? 0);
        if (count > 0) offsets.push(offsetOf(Number(answer[at]), count));
      }
      return { writes: Number(answer[1 + index] ?? 0), offsets };
    });
  }

  #encode(
    master: Master,
    parts: readonly ShortPart[],
    appends: number,
    bytes: number,
  ): { keys: string[]; values: (string | Uint8Array)[] } {
    const { clock, storeId, bytesMax, database } = this.#options;
    const packed = new Uint8Array(
      8 * (NUMBERS.call + NUMBERS.bucket * parts.length + NUMBERS.append * appends) + bytes,
    );
    const view = new DataView(packed.buffer);
    let at = 0;
    const put = (...numbers: number[]): void => {
      for (const number of numbers) view.setFloat64((at += 8) - 8, number);
    };
    /** Places are counted from 1, as in Lua, and 0 stands for none. */
    const logs = new Map<string, number>(), heads: string[] = [], others: string[] = [];
    for (const { bucket: { prefix }, steps } of parts) {
      for (const { name } of steps as readonly PlainStep[]) {
        if (logs.has(name)) continue;
        const keys = logKeys(prefix, name);
        logs.set(name, heads.push(keys.shift() as string));
        others.push(...keys);
      }
    }
    const ofBuckets = (key: keyof BucketKeys): string[] => parts.map(({ bucket }) => bucket.keys[key]);
    const keys = ofBuckets("stamp")
      .concat(ofBuckets("restore"), heads, ofBuckets("backlogs"), ofBuckets("expiries"), others);
    const values = [packed, master.isCluster ? "SPUBLISH" : "PUBLISH", storeId];
    put(
      database,
      bytesMax,
      master.lingerBytes ?? LINGER_BYTES_MAX,
      shareBytesOf(master, clock.now()) ?? Infinity,
      master.serverId ?? 0,
      parts.length,
      logs.size,
    );
    for (const { terms } of parts) put(terms.epoch, terms.writes, terms.number);
    // Nearly all histories have the settings of the one before.
    let latest: LogSettings | undefined, jsonAt = 0;
    for (const { bucket: { prefix }, terms, steps } of parts) {
      put(terms.eraFloor, steps.length);
      for (const { name, plain: { settings, producer, once, entries } } of steps as readonly PlainStep[]) {
        const entry = entries[0] as Uint8Array;
        if (settings !== latest) jsonAt = values.push(cachedFields(latest = settings).json);
        put(logs.get(name) as number, jsonAt);
        if (producer === undefined) put(0, 0, 0, 0, 0);
        else {
          const { id, epoch, sequence, previous = sequence - 1, checksum } = producer;
          put(values.push(JSON.stringify(id)), epoch, sequence, previous, checksum);
        }
        if (once === undefined) put(0, 0, 0);
        else put(keys.push(prefix + onceKey(name)), values.push(once.key), once.checksum);
        put(entry.byteLength);
        packed.set(entry, at);
        at += entry.byteLength;
      }
    }
    return { keys, values };
  }
}
