/**
 * Joins the plain appends of all buckets of a master in one call of the short script (script_short.ts).
 *
 * KEYS are, for all buckets or logs in turn: the stamps, the keys `restore`, the heads, the backlogs, the expiries, the
 * other four keys of each log, and the `once` keys. ARGV[1] has numbers as doubles, and the entries; the texts follow.
 */
import { offsetOf } from "../../../lib/offset.ts";
import { LINGER_BYTES_MAX, type LogSettings } from "../../log/store.ts";
import { countChange, shareBytesOf } from "../calls/crowding.ts";
import { BACKLOGS_KEY, logKeys, onceKey } from "../calls/keys.ts";
import type { Master } from "../calls/masters.ts";
import type { Appended, AppendsOptions, Part, ShortCalls } from "../calls/log_scripts.ts";
import { LENGTH_BYTES, NOTICE_BYTES_MAX } from "./notice.ts";
import { SHORT_SCRIPT } from "./script_short.ts";
import type { Step } from "../calls/step.ts";
import { cachedFields } from "./steps.ts";

/** A call takes no further bucket once it has this many appends or bytes, so that it blocks Redis only briefly. */
const CALL_APPENDS_MAX = 256;
const CALL_BYTES_MAX = 1_048_576;
/** How many numbers a call, a bucket and an append have. */
const NUMBERS = { call: 7, bucket: 5, append: 11 };

interface Call {
  readonly parts: Part[];
  readonly results: PromiseWithResolvers<Appended>[];
  appends: number;
  bytes: number;
}

export class Appends implements ShortCalls {
  readonly #options: AppendsOptions;
  /** The calls that take further parts. */
  readonly #open = new Map<Master, Call>();

  constructor(options: AppendsOptions) {
    this.#options = options;
  }

  /** The short script puts all entries into notices, so they must fit into one. */
  accepts(call: readonly { readonly step: Step }[]): boolean {
    let bytes = 0;
    for (const { step } of call) {
      if (step.plain === undefined) return false;
      bytes += step.bytes + LENGTH_BYTES;
    }
    return bytes <= NOTICE_BYTES_MAX;
  }

  /** Shares a call with the parts that `Pipeline` has let go together with this one. Rejects like a command. */
  run(master: Master, part: Part): Promise<Appended> {
    const call = this.#open.get(master) ?? this.#begin(master), result = Promise.withResolvers<Appended>();
    call.parts.push(part);
    call.results.push(result);
    call.appends += part.appends.length;
    for (const { bytes } of part.appends) call.bytes += bytes;
    if (master.isSharded || call.appends >= CALL_APPENDS_MAX || call.bytes >= CALL_BYTES_MAX) {
      this.#open.delete(master);
    }
    return result.promise;
  }

  #begin(master: Master): Call {
    const call: Call = { parts: [], results: [], appends: 0, bytes: 0 };
    this.#open.set(master, call);
    Promise.resolve().then(() => this.#send(master, call)).catch((thrown) => {
      for (const { reject } of call.results) reject(thrown);
    });
    return call;
  }

  async #send(master: Master, call: Call): Promise<void> {
    const { clock, evaluate } = this.#options, { parts, results } = call, sentAt = clock.now();
    this.#open.delete(master);
    const { keys, values } = this.#encode(master, call);
    const answer = await master.link.watch(evaluate<unknown[]>(master.client, SHORT_SCRIPT, keys, values));
    const time = Number(answer[0]);
    master.serverClock.sample(time, time + 1, sentAt, clock.now());
    master.roundTripMs.add(clock.now() - sentAt);
    countChange(master, call.bytes);
    let at = 1 + parts.length;
    for (const [index, { appends }] of parts.entries()) {
      const offsets: string[] = [];
      for (const end = at + 2 * appends.length; at < end; at += 2) {
        const count = Number(answer[at + 1] ?? 0);
        if (count > 0) offsets.push(offsetOf(Number(answer[at]), count));
      }
      results[index]?.resolve({ writes: Number(answer[1 + index] ?? 0), offsets });
    }
  }

  #encode(
    master: Master,
    { parts, appends, bytes }: Call,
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
    for (const { prefix, appends } of parts) {
      for (const { name } of appends) {
        if (logs.has(name)) continue;
        const keys = logKeys(prefix, name);
        logs.set(name, heads.push(keys.shift() as string));
        others.push(...keys);
      }
    }
    const ofBuckets = (key: string): string[] => parts.map(({ prefix }) => prefix + key);
    const keys = ofBuckets("stamp")
      .concat(ofBuckets("restore"), heads, ofBuckets(BACKLOGS_KEY), ofBuckets("expiries"), others);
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
    for (const { epoch, writes, number } of parts) put(epoch, writes, number);
    // Nearly all histories have the settings of the one before.
    let latest: LogSettings | undefined, jsonAt = 0;
    for (const { prefix, eraFloor, appends } of parts) {
      put(eraFloor, appends.length);
      for (const { name, plain: { settings, producer, once, entries } } of appends) {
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
