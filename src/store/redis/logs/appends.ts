/**
 * Calls the short script (script_short.ts).
 *
 * KEYS are, for all buckets or logs in turn: the stamps, the keys `restore`, the heads, the backlogs, the expiries, the
 * other four keys of each log, and the `once` keys. ARGV[1] has numbers as doubles, and the entries; the texts follow.
 */
import { offsetOf } from "../../../lib/offset.ts";
import { isHistory, isInternal, LINGER_BYTES_MAX, type LogSettings } from "../../log/store.ts";
import { countChange, shareBytesOf } from "../calls/crowding.ts";
import { noteAnswer } from "../calls/full_script.ts";
import type { Part, Script } from "../calls/joined_calls.ts";
import { type BucketKeys, logKeys, onceKey } from "../calls/keys.ts";
import type { Master } from "../calls/masters.ts";
import type { Appended, ScriptOptions, ShortTerms } from "../calls/log_scripts.ts";
import { LENGTH_BYTES, NOTICE_BYTES_MAX } from "./notice.ts";
import { LOG_KINDS, NUMBERS, SHORT_SCRIPT } from "./script_short.ts";
import type { PlainAppend, Step } from "../calls/step.ts";
import { cachedFields } from "./steps.ts";

/** What an append takes besides its entry. */
const APPEND_BYTES = 8 * NUMBERS.append + LENGTH_BYTES;

type ShortPart = Part<ShortTerms, Appended>;
type PlainStep = Step & { readonly name: string; readonly plain: PlainAppend };

/** The appends to one log, in order. */
type Run = readonly [PlainStep, ...PlainStep[]];

/** The short script puts all entries into notices, so they must fit into one. */
export function isShort(steps: readonly Step[]): boolean {
  let bytes = 0;
  for (const step of steps) {
    if (step.plain === undefined) return false;
    bytes += step.bytes + LENGTH_BYTES;
  }
  return bytes <= NOTICE_BYTES_MAX;
}

function kindOf(name: string): number {
  if (isHistory(name)) return LOG_KINDS.history;
  return isInternal(name) ? LOG_KINDS.internal : LOG_KINDS.application;
}

/** A run ends before an append with other settings, which is left to the full script. */
function runsOf({ steps }: ShortPart): Run[] {
  if (steps.length === 1) return [steps as Run];
  return Array.from(Map.groupBy(steps as readonly PlainStep[], ({ name }) => name), ([name, ofLog]) => {
    const jsons = ofLog.map(({ plain }) => cachedFields(plain.settings).json);
    const end = kindOf(name) === LOG_KINDS.application ? -1 : jsons.findIndex((json) => json !== jsons[0]);
    return (end < 0 ? ofLog : ofLog.slice(0, end)) as readonly PlainStep[] as Run;
  });
}

export class Appends implements Script<ShortTerms, Appended> {
  readonly #options: ScriptOptions;

  constructor(options: ScriptOptions) {
    this.#options = options;
  }

  async call(master: Master, parts: readonly ShortPart[]): Promise<Appended[]> {
    const { clock, evaluate } = this.#options;
    const sentAt = clock.now();
    const runs = parts.map(runsOf);
    const { keys, values, bytes } = this.#encode(master, parts, runs);
    const answer = await master.link.watch(evaluate<unknown[]>(master.client, SHORT_SCRIPT, keys, values));
    noteAnswer(master, Number(answer[0]), sentAt, clock.now());
    countChange(master, bytes);
    let at = 1 + parts.length;
    const take = (): number => Number(answer[at++] ?? 0);
    return parts.map(({ steps }, index) => {
      const offsets = new Array<string | undefined>(steps.length);
      for (const run of runs[index] as Run[]) {
        const era = take();
        const count = take();
        const done = take();
        for (let made = 0, place = -1; made < done; made++) {
          place = steps.indexOf(run[made] as PlainStep, place + 1);
          offsets[place] = offsetOf(era, count - done + made + 1);
        }
      }
      return { writes: Number(answer[1 + index] ?? 0), offsets };
    });
  }

  /** `runs` has those of each part. `bytes` is the size of all entries. */
  #encode(
    master: Master,
    parts: readonly ShortPart[],
    runs: readonly (readonly Run[])[],
  ): { keys: string[]; values: (string | Uint8Array)[]; bytes: number } {
    const { clock, storeId, bytesMax, database } = this.#options;
    const heads: string[] = [];
    const others: string[] = [];
    let appends = 0;
    let bytes = 0;
    for (const [index, { bucket: { prefix } }] of parts.entries()) {
      for (const run of runs[index] as Run[]) {
        const keys = logKeys(prefix, run[0].name);
        heads.push(keys.shift() as string);
        others.push(...keys);
        appends += run.length;
        for (const step of run) bytes += step.bytes;
      }
    }
    const ofBuckets = (key: keyof BucketKeys): string[] => parts.map(({ bucket }) => bucket.keys[key]);
    const keys = ofBuckets("stamp")
      .concat(ofBuckets("restore"), heads, ofBuckets("backlogs"), ofBuckets("expiries"), others);

    const numbers = NUMBERS.call + NUMBERS.bucket * parts.length + NUMBERS.log * heads.length;
    const packed = new Uint8Array(8 * numbers + APPEND_BYTES * appends + bytes);
    const view = new DataView(packed.buffer);
    const values = [packed, master.isCluster ? "SPUBLISH" : "PUBLISH", storeId];
    let at = 0;
    const put = (...some: number[]): void => {
      for (const number of some) view.setFloat64((at += 8) - 8, number);
    };
    put(
      database,
      bytesMax,
      master.lingerBytes ?? LINGER_BYTES_MAX,
      shareBytesOf(master, clock.now()) ?? Infinity,
      master.serverId ?? 0,
      parts.length,
      heads.length,
    );
    for (const { terms } of parts) put(terms.epoch, terms.writes, terms.number);
    // Nearly all histories have the settings of the one before. Places are counted from 1, and 0 stands for none.
    let latest: LogSettings | undefined;
    let jsonAt = 0;
    for (const [index, { bucket: { prefix }, terms }] of parts.entries()) {
      put(terms.eraFloor, (runs[index] as Run[]).length);
      for (const run of runs[index] as Run[]) {
        const { name, plain: { settings } } = run[0];
        if (settings !== latest) jsonAt = values.push(cachedFields(latest = settings).json);
        const runBytes = run.reduce((sum, step) => sum + APPEND_BYTES + step.bytes, 0);
        put(kindOf(name), jsonAt, run.length, runBytes);
        for (const { plain: { producer, once } } of run) {
          if (producer === undefined) put(0, 0, 0, 0, 0);
          else {
            const { id, epoch, sequence, previous = sequence - 1, checksum } = producer;
            put(values.push(JSON.stringify(id)), epoch, sequence, previous, checksum);
          }
          if (once === undefined) put(0, 0, 0);
          else put(keys.push(prefix + onceKey(name)), values.push(once.key), once.checksum);
        }
        for (const step of run) {
          view.setUint16(at, step.bytes);
          packed.set(step.entries[0] as Uint8Array, at + LENGTH_BYTES);
          at += LENGTH_BYTES + step.bytes;
        }
      }
    }
    return { keys, values, bytes };
  }
}
