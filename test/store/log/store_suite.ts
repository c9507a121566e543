/** The tests of the contract `LogStore` (src/store/log/store.ts). Every store must pass them, in real time. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { setTimeout as sleep } from "node:timers/promises";
import { fromUtf8, utf8 } from "../../../src/lib/bytes.ts";
import { countOf, eraOf, ERAS_PER_MS, isOffset, offsetOf, ZERO_OFFSET } from "../../../src/lib/offset.ts";
import {
  type Append,
  EARLY_STOPS_MAX,
  isHistory,
  LINGER_BYTES_MAX,
  type LogInfo,
  type LogSettings,
  type LogStore,
  PRODUCER_IDLE,
  PRODUCER_LOST,
  type ProducerMark,
  PRODUCERS_MAX,
  type Query,
  type Slice,
  type Written,
} from "../../../src/store/log/store.ts";
import { codeOf } from "../../support/code_of.ts";
import { until } from "../../support/until.ts";

/** Two started stores on the same data, as two nodes have. `close` stops both. */
export interface StorePair {
  readonly a: LogStore;
  readonly b: LogStore;
  close(): Promise<void>;
}

/** Opens a pair without any logs. `bytesMax` must bound at least each single log. */
export type OpenStores = (bytesMax?: number) => Promise<StorePair>;

export const TEXT: LogSettings = { contentType: "text/plain; charset=utf-8" };
const EVERYTHING: Query = { direction: "forward", limit: 10_000, bytesMax: 10_000_000, isFresh: true };
const GOOD_END = { failure: null };
/** A deadline that a test waits for. */
const SHORT_MS = 100;
/** A deadline that a test keeps putting off, also on a busy machine. */
const RENEWED_MS = 600;

/** Appends `texts`, and creates the log if it is missing. */
export function append(
  store: LogStore,
  name: string,
  texts: readonly string[],
  more: Partial<Append> = {},
): Promise<Written> {
  return store.write(name, { kind: "append", entries: texts.map(utf8), settings: TEXT, ...more });
}

export function read(store: LogStore, name: string, query: Partial<Query> = {}): Promise<Slice> {
  return store.read(name, { ...EVERYTHING, ...query });
}

export function textsOf({ entries }: Slice): string[] {
  return entries.map(({ bytes }) => fromUtf8(bytes));
}

function mark(epoch: number, sequence: number, more: Partial<ProducerMark> = {}): Partial<Append> {
  return { producer: { id: "p", epoch, sequence, checksum: 7, ...more } };
}

/** With a `prefix` that begins with a slash, the logs are histories. */
export function storeSuite(title: string, open: OpenStores, prefix = "suite/"): void {
  describe(title, () => {
    let pair: StorePair, a: LogStore, b: LogStore;
    let names = 0;
    beforeAll(async () => void ({ a, b } = pair = await open()));
    afterAll(() => pair.close());

    const newName = (): string => `${prefix}${names++}`;
    const infoOf = async (name: string): Promise<LogInfo | undefined> => (await read(b, name)).info;
    const stored = async (name: string): Promise<string[]> => textsOf(await read(b, name));
    const outcomeOf = async (name: string, more: Partial<Append>): Promise<string> =>
      (await append(a, name, ["x"], more)).outcome;

    /** Creates a log. `at[n]` is the position after `n` entries. */
    async function filled(texts: readonly string[], settings: Partial<LogSettings> = {}) {
      const name = newName();
      const created = await a.write(name, {
        kind: "create",
        settings: { ...TEXT, ...settings },
        entries: [],
      });
      const appended = await Promise.all(texts.map((text) => append(a, name, [text])));
      return { name, at: [created, ...appended].map(({ offset }) => offset) };
    }

    /** Reads only when `watch` calls, as a live reader does. */
    function follow(name: string) {
      let latest: Slice | undefined;
      let reads = Promise.resolve();
      const readAgain = (): void => {
        reads = reads.then(async () => void (latest = await read(b, name, { isFresh: false })));
      };
      const end = b.watch(name, readAgain);
      readAgain();
      return {
        sees: (what: string, holds: (slice: Slice) => boolean) =>
          until(what, () => latest !== undefined && holds(latest)),
        async [Symbol.asyncDispose]() {
          end();
          await reads;
        },
      };
    }

    describe("creating and deleting", () => {
      test("a missing log has no info, entries or position", async () => {
        const slice = await read(a, newName());
        expect(slice).toMatchObject({ entries: [], start: "", isCompacted: false, isStopRequested: false });
        expect(slice.info).toBeUndefined();
      });

      test("creates a log with its settings and first entries", async () => {
        const name = newName(), now = Date.now();
        const retain = { entries: 9, bytes: 900, ageMs: 90_000 };
        const settings = { ...TEXT, ttlMs: 60_000, expiresAt: now + 70_000, idleMs: 80_000, retain };
        const written = await a.write(name, { kind: "create", settings, entries: [utf8("a"), utf8("bc")] });
        expect(written).toMatchObject({ outcome: "done", isClosed: false });
        const slice = await read(b, name), era = eraOf(written.offset);
        expect(textsOf(slice)).toEqual(["a", "bc"]);
        expect(slice.entries.map(({ offset }) => offset)).toEqual([offsetOf(era, 1), offsetOf(era, 2)]);
        expect(slice.info).toMatchObject({ ...settings, state: "open", failure: null, entries: 2, bytes: 3 });
        expect(slice.info).toMatchObject({ firstOffset: offsetOf(era, 0), lastOffset: written.offset });
        expect(isOffset(written.offset)).toBe(true);
        for (const time of [slice.info?.createdAt, slice.entries[0]?.time, era / ERAS_PER_MS]) {
          expect(Math.abs(Number(time) - now)).toBeLessThan(60_000);
        }
      });

      test("only one of two creations succeeds, and the other changes nothing", async () => {
        const name = newName();
        const results = await Promise.all(
          [a, b].map((store, index) =>
            store.write(name, {
              kind: "create",
              settings: { contentType: `x/${index}` },
              entries: [utf8(`${index}`)],
            })
          ),
        );
        const winner = results.findIndex(({ outcome }) => outcome === "done");
        expect(results[1 - winner]).toMatchObject({ outcome: "exists", offset: results[winner]?.offset });
        expect(await stored(name)).toEqual([`${winner}`]);
        expect((await infoOf(name))?.contentType).toBe(`x/${winner}`);
      });

      test("creates a log that is already closed", async () => {
        const name = newName();
        const create = { kind: "create", settings: TEXT, entries: [utf8("a")] } as const;
        expect(await a.write(name, { ...create, close: GOOD_END })).toMatchObject({ isClosed: true });
        expect(await b.write(name, create)).toMatchObject({ outcome: "exists", isClosed: true });
        expect(await infoOf(name)).toMatchObject({ state: "closed", failure: null, entries: 1 });
      });

      test("an append without settings, a touch and a deletion do not find a missing log", async () => {
        const name = newName(), missing = { outcome: "not-found", offset: "", isClosed: false };
        expect(await append(a, name, ["a"], { settings: undefined })).toMatchObject(missing);
        expect(await a.write(name, { kind: "touch" })).toMatchObject(missing);
        expect(await a.write(name, { kind: "delete" })).toMatchObject(missing);
        expect(await infoOf(name)).toBeUndefined();
      });

      test("a log that is created again has later offsets, and remembers nothing", async () => {
        const name = newName(), first = { ...mark(3, 0), version: "b", close: GOOD_END };
        const [old, deleted, again] = await Promise.all([
          append(a, name, ["old"], first),
          a.write(name, { kind: "delete" }),
          append(a, name, ["new"], { ...mark(0, 0), version: "a" }),
        ]);
        expect(deleted).toMatchObject({ outcome: "done", offset: "" });
        expect(again).toMatchObject({ outcome: "done", isClosed: false });
        expect(eraOf(again.offset)).toBeGreaterThan(eraOf(old.offset));
        expect(countOf(again.offset)).toBe(1);
        const slice = await read(b, name, { offset: old.offset });
        expect([slice.isCompacted, textsOf(slice)]).toEqual([true, ["new"]]);
      });

      test("keeps logs with similar or odd names apart", async () => {
        const odd = ["n", "N", "n/1", "{n}", "{}", "}{", "n}:x", "n*", "n %2F", "ü😀", "/n", "n".repeat(512)];
        await Promise.all(odd.map((name) => append(a, name, [name], mark(0, 0))));
        expect(await Promise.all(odd.map(stored))).toEqual(odd.map((name) => [name]));
      });
    });

    describe("appending", () => {
      test("keeps any bytes", async () => {
        const name = newName();
        const long = Uint8Array.from({ length: 300_000 }, (_, index) => index % 251);
        const entries = [Uint8Array.of(0, 255, 13, 10), new Uint8Array(0), long, long.subarray(5, 9)];
        await append(a, name, [], { entries });
        expect((await read(b, name)).entries.map(({ bytes }) => new Uint8Array(bytes))).toEqual(entries);
      });

      test("applies the writes of each store in order, and each one atomically", async () => {
        const name = newName(), numbers = Array.from({ length: 600 }, (_, index) => index);
        const written = await Promise.all(
          numbers.map((index) => append(index % 2 === 0 ? a : b, name, [`${index}`, `${index}+`])),
        );
        const slice = await read(a, name), texts = textsOf(slice);
        const firsts = texts.filter((_, index) => index % 2 === 0).map(Number);
        expect(texts).toEqual(firsts.flatMap((index) => [`${index}`, `${index}+`]));
        for (const rest of [0, 1]) {
          expect(firsts.filter((each) => each % 2 === rest)).toEqual(
            numbers.filter((each) => each % 2 === rest),
          );
        }
        expect(slice.entries.map(({ offset }) => countOf(offset))).toEqual(
          texts.map((_, index) => index + 1),
        );
        expect(written.map(({ offset }) => texts[countOf(offset) - 1])).toEqual(
          numbers.map((each) => `${each}+`),
        );
        expect((await read(b, name)).entries).toEqual(slice.entries);
      });

      test("replaces the settings of an existing log only if asked to", async () => {
        const { name } = await filled(["a", "b"], { ttlMs: 60_000 });
        const settings = { contentType: "x/y", retain: { entries: 2 } };
        await append(a, name, ["c"], { settings });
        expect(await infoOf(name)).toMatchObject({ ...TEXT, ttlMs: 60_000, entries: 3 });
        await append(a, name, ["d"], { settings, replacesSettings: true });
        expect(await infoOf(name)).toMatchObject(settings);
        expect((await infoOf(name))?.ttlMs).toBeUndefined();
        expect(await stored(name)).toEqual(["c", "d"]);
      });

      test.each(
        [["none", null, "closed"], ["a reason", "it broke", "failed"], ["empty", "", "failed"]] as const,
      )(
        "closing with the failure [%s] keeps the last entries and refuses later ones",
        async (_, failure, state) => {
          const name = newName();
          const { offset, isClosed } = await append(a, name, ["last"], { close: { failure } });
          expect(isClosed).toBe(true);
          const refused = { outcome: "closed", offset, isClosed: true };
          expect(await append(b, name, ["late"])).toMatchObject(refused);
          expect(await append(b, name, [], { close: { failure: "other" } })).toMatchObject(refused);
          expect(await infoOf(name)).toMatchObject({ state, failure, lastOffset: offset, entries: 1 });
        },
      );

      test("compares the media type without parameters and case", async () => {
        const { name } = await filled([], { contentType: "Text/Plain ; charset=utf-8" });
        expect(await outcomeOf(name, { mediaType: "text/html" })).toBe("wrong-type");
        expect(await outcomeOf(name, { mediaType: "text/plain" })).toBe("done");
      });

      test("compares the media type with the log's own before it replaces the settings", async () => {
        const name = `./${newName()}`, usual = { replacesSettings: true, mediaType: "text/plain" };
        for (const ttlMs of [undefined, undefined, 60_000, 60_000]) {
          await append(b, name, ["old"], { ...usual, settings: { ...TEXT, ttlMs } });
          expect((await infoOf(name))?.ttlMs).toBe(ttlMs);
        }
        const settings = { contentType: "x/y", retain: { entries: 1 } };
        await append(a, name, ["last"], { settings, replacesSettings: true });
        for (const store of [a, b]) {
          expect((await append(store, name, ["late"], usual)).outcome).toBe("wrong-type");
        }
        expect([await stored(name), (await infoOf(name))?.contentType]).toEqual([["last"], "x/y"]);
        await a.write(name, { kind: "delete" });
      });

      test("refuses a version that does not sort after all earlier ones, by code points", async () => {
        const name = newName(), outcomes: string[] = [];
        for (const version of ["10", "2", "2", "11", undefined, "2", "B", "a", "Z", "a0", "é", "z"]) {
          outcomes.push(await outcomeOf(name, { version }) === "out-of-order" ? "no" : "ok");
        }
        expect(outcomes.join(" ")).toBe("ok ok no no ok no ok ok no ok ok no");
      });

      test("the first check that fails gives the outcome", async () => {
        const name = newName(), wrong = { mediaType: "x/y", version: "a" };
        await append(a, name, ["a"], { ...mark(1, 0), version: "b" });
        expect(await outcomeOf(name, { ...wrong, ...mark(1, 5) })).toBe("wrong-type");
        expect(await outcomeOf(name, { version: "a", ...mark(1, 5) })).toBe("gap");
        await append(a, name, [], { close: GOOD_END });
        expect(await outcomeOf(name, { ...wrong, ...mark(0, 5) })).toBe("fenced");
        expect(await outcomeOf(name, { ...wrong, ...mark(1, 0) })).toBe("duplicate");
        expect(await outcomeOf(name, { ...wrong, ...mark(1, 5) })).toBe("closed");
      });

      test("a refused append changes nothing, and creates no log", async () => {
        const name = newName();
        expect(await append(a, name, ["a"], mark(0, 1))).toMatchObject({ outcome: "gap", offset: "" });
        expect(await outcomeOf(name, { mediaType: "x/y" })).toBe("wrong-type");
        expect(await infoOf(name)).toBeUndefined();
        await append(a, name, ["a"], { version: "b" });
        const before = await infoOf(name);
        const changes = { settings: { ...TEXT, ttlMs: 60_000 }, replacesSettings: true, close: GOOD_END };
        expect(await outcomeOf(name, { ...changes, ...mark(0, 0), version: "a" })).toBe("out-of-order");
        expect(await outcomeOf(name, { ...mark(0, 1), version: "z" })).toBe("gap");
        expect(await infoOf(name)).toEqual(before);
        expect(await outcomeOf(name, { ...mark(0, 0), version: "c" })).toBe("done");
      });
    });

    describe("producers", () => {
      test("recognizes a repetition on any node, and tells the producer's latest append", async () => {
        const name = newName(), epoch = Number.MAX_SAFE_INTEGER, checksum = 0xffff_fffe;
        await append(a, name, ["a"], mark(epoch, 0));
        const { offset } = await append(a, name, ["b", "c"], mark(epoch, 1, { checksum }));
        const last = await append(a, name, ["d"], mark(0, 0, { id: "other" }));
        const known = { offset: last.offset, producer: { epoch, sequence: 1, checksum, offset } };
        for (const sequence of [0, 1]) {
          expect(await append(b, name, ["x"], mark(epoch, sequence))).toMatchObject({
            outcome: "duplicate",
            ...known,
          });
        }
        expect(await append(b, name, ["x"], mark(epoch, 3))).toMatchObject({ outcome: "gap", ...known });
        expect(await append(b, name, ["x"], mark(epoch - 1, 2))).toMatchObject({
          outcome: "fenced",
          ...known,
        });
        expect(await stored(name)).toEqual(["a", "b", "c", "d"]);
      });

      test("a higher epoch starts at sequence 0, and fences the earlier one", async () => {
        const name = newName();
        await append(a, name, ["a"], mark(0, 0));
        expect(await outcomeOf(name, mark(1, 1))).toBe("gap");
        expect(await outcomeOf(name, mark(1, 0))).toBe("done");
        expect(await outcomeOf(name, mark(0, 1))).toBe("fenced");
      });

      test("a producer that names its previous sequence may skip numbers", async () => {
        const name = newName();
        expect(await outcomeOf(name, mark(0, 5, { previous: 0 }))).toBe("gap");
        expect(await outcomeOf(name, mark(0, 5, { previous: -1 }))).toBe("done");
        expect(await outcomeOf(name, mark(0, 9, { previous: 6 }))).toBe("gap");
        expect(await outcomeOf(name, mark(0, 9, { previous: 5 }))).toBe("done");
        expect(await outcomeOf(name, mark(0, 12, { previous: 2 }))).toBe("done");
        expect(await outcomeOf(name, mark(0, 10, { previous: -1 }))).toBe("duplicate");
      });

      test("forgets the producer that has not written for the longest time", async () => {
        const name = newName();
        const write = (id: number, sequence: number) => outcomeOf(name, mark(0, sequence, { id: `${id}` }));
        await Promise.all(Array.from({ length: PRODUCERS_MAX }, (_, id) => write(id, 0)));
        expect([await write(0, 1), await write(PRODUCERS_MAX, 0)]).toEqual(["done", "done"]);
        expect([await write(0, 1), await write(2, 0), await write(1, 1)]).toEqual([
          "duplicate",
          "duplicate",
          "gap",
        ]);
      });
    });

    describe("reading", () => {
      /** Returns the entries as one text, and the number of entries before them. */
      async function page(name: string, query: Partial<Query>): Promise<[string, number]> {
        const slice = await read(b, name, query);
        expect(slice.isCompacted).toBe(false);
        return [textsOf(slice).join(""), countOf(slice.start)];
      }

      test("reads forward from any position", async () => {
        const { name, at } = await filled(["a", "b", "c"]);
        for (const offset of [undefined, ZERO_OFFSET, at[0]]) {
          expect(await page(name, { offset })).toEqual(["abc", 0]);
          expect((await read(b, name, { offset })).start).toBe(at[0] as string);
        }
        expect(await page(name, { offset: at[1], limit: 1 })).toEqual(["b", 1]);
        expect(await page(name, { offset: at[1], limit: 0 })).toEqual(["", 1]);
        expect(await page(name, { offset: at[3] })).toEqual(["", 3]);
      });

      test("reads backward, and returns the oldest entry first", async () => {
        const { name, at } = await filled(["a", "b", "c", "d"]), direction = "backward";
        expect(await page(name, { direction })).toEqual(["abcd", 0]);
        expect(await page(name, { direction, limit: 2 })).toEqual(["cd", 2]);
        expect(await page(name, { direction, limit: 2, offset: at[4] })).toEqual(["bc", 1]);
        for (const offset of [at[1], at[0], ZERO_OFFSET]) {
          expect(await page(name, { direction, offset })).toEqual(["", 0]);
        }
        expect((await read(b, name, { direction, limit: 0 })).start).toBe(at[4] as string);
      });

      test("reads at most bytesMax, but at least one entry", async () => {
        const { name } = await filled(["aa", "bb", "cccc", "d"]);
        expect(await page(name, { bytesMax: 4 })).toEqual(["aabb", 0]);
        expect(await page(name, { bytesMax: 7 })).toEqual(["aabb", 0]);
        expect(await page(name, { bytesMax: 1 })).toEqual(["aa", 0]);
        expect(await page(name, { bytesMax: 6, direction: "backward" })).toEqual(["ccccd", 2]);
        expect(await page(name, { bytesMax: 0, direction: "backward" })).toEqual(["d", 3]);
        expect(await page(name, { bytesMax: Infinity, limit: Infinity })).toEqual(["aabbccccd", 0]);
      });

      test("an empty log begins and ends at the same position", async () => {
        const { name, at: [offset] } = await filled([]);
        expect(await infoOf(name)).toMatchObject({
          firstOffset: offset,
          lastOffset: offset,
          entries: 0,
          bytes: 0,
        });
        expect(await page(name, { offset })).toEqual(["", 0]);
      });

      test("a read that is not fresh includes the store's own writes", async () => {
        const name = newName();
        for (const [index, store] of [a, b, a, b].entries()) {
          await append(store, name, ["x"]);
          expect((await read(store, name, { isFresh: false })).entries.length).toBe(index + 1);
        }
      });

      test("a read that is not fresh continues at an offset from another node", async () => {
        const name = newName();
        for (let count = 1; count <= 5; count++) {
          const { offset } = await append(a, name, ["x"]);
          expect(await page(name, { offset, isFresh: false })).toEqual(["", count]);
        }
      });

      test("an offset that was never given out is compacted", async () => {
        const { name, at } = await filled(["a", "b"]), era = eraOf(at[0] as string);
        const earlier = await read(b, name, { offset: offsetOf(era - 1, 1) });
        expect([earlier.isCompacted, earlier.start, textsOf(earlier)]).toEqual([true, at[0], ["a", "b"]]);
        for (const offset of [offsetOf(era, 3), offsetOf(era + 1, 1)]) {
          expect(await read(b, name, { offset })).toMatchObject({
            isCompacted: true,
            start: at[2],
            entries: [],
          });
        }
      });

      test("an offset of a deleted log is compacted", async () => {
        const { name, at } = await filled(["a"]);
        await a.write(name, { kind: "delete" });
        expect(await read(b, name, { offset: at[1] })).toMatchObject({
          isCompacted: true,
          start: "",
          entries: [],
        });
        expect((await read(b, name, { offset: ZERO_OFFSET })).isCompacted).toBe(false);
      });

      test("the generation is equal on all nodes, and writes do not change it", async () => {
        const name = newName(), { generation } = await read(a, name);
        expect(Number.isInteger(generation) && generation >= 0 && generation < 1e15).toBe(true);
        await append(a, name, ["a"]);
        for (const store of [a, b]) expect((await read(store, name)).generation).toBe(generation);
      });

      test("lists names by prefix, in order and in pages", async () => {
        const all = Array.from({ length: 120 }, (_, index) => `list/${index}`).sort();
        await Promise.all(
          [...all, "list", "list0", "list/gone", "/list/1"].map((name) => append(a, name, [])),
        );
        await a.write("list/gone", { kind: "delete" });
        await a.write("list/early", { kind: "stop" });
        const list = (prefix: string, after: string, limit: number) => a.list({ prefix, after, limit });
        expect(await list("list/", "", 1_000)).toEqual(all);
        expect(await list("list/", "a", 50)).toEqual(all.slice(0, 50));
        expect(await list("list/", all[49] as string, 50)).toEqual(all.slice(50, 100));
        expect(await list("list/99", "", 5)).toEqual(["list/99"]);
        expect(await list("list/99", "list/99", 5)).toEqual([]);
        expect(await list("list/", "m", 5)).toEqual([]);
        expect(await list("/", "", 5)).toEqual([]);
        expect((await list("", "", 1_000)).filter((name) => name.includes("list"))).toEqual([
          "list",
          ...all,
          "list0",
        ]);
      });
    });

    describe("retention", () => {
      test("keeps the newest entries, and tells a reader of dropped ones", async () => {
        const { name, at } = await filled(["a", "b", "c", "dd"], { retain: { entries: 2 } });
        expect(await infoOf(name)).toMatchObject({
          firstOffset: at[2],
          lastOffset: at[4],
          entries: 2,
          bytes: 3,
        });
        for (const offset of [ZERO_OFFSET, at[0], at[1], at[2], undefined]) {
          const slice = await read(b, name, { offset });
          const isCompacted = offset !== undefined && offset !== at[2];
          expect([slice.isCompacted, slice.start, textsOf(slice)]).toEqual([isCompacted, at[2], ["c", "dd"]]);
        }
        const older = await read(b, name, { direction: "backward", offset: at[4] });
        expect([older.isCompacted, older.start, textsOf(older)]).toEqual([false, at[2], ["c"]]);
      });

      test("drops entries for their bytes, but never the newest", async () => {
        const { name } = await filled(["aa", "bb", "cc"], { retain: { bytes: 4 } });
        expect(await stored(name)).toEqual(["bb", "cc"]);
        await append(a, name, ["d", "too long"]);
        expect(await stored(name)).toEqual(["too long"]);
      });

      test("drops all entries for their age, without a write, and goes on counting", async () => {
        const { name, at } = await filled(["a", "b"], { retain: { ageMs: SHORT_MS } });
        await until("the entries to be dropped", async () => (await stored(name)).length === 0);
        expect(await infoOf(name)).toMatchObject({
          firstOffset: at[2],
          lastOffset: at[2],
          entries: 0,
          bytes: 0,
        });
        expect((await read(b, name, { offset: at[1] })).isCompacted).toBe(true);
        expect((await read(b, name, { offset: at[2] })).isCompacted).toBe(false);
        expect(countOf((await append(a, name, ["c"])).offset)).toBe(3);
      });

      test("a full store refuses an append whole, unless the log can drop entries", async () => {
        const { a, b, close } = await open(100_000), long = "x".repeat(15_000);
        try {
          expect(await append(a, "huge", Array(7).fill(long))).toMatchObject({ outcome: "full", offset: "" });
          const entries = Array(7).fill(utf8(long));
          expect((await a.write("huge", { kind: "create", settings: TEXT, entries })).outcome).toBe("full");
          expect((await read(b, "huge")).info).toBeUndefined();

          const { offset } = await append(a, "plain", Array(5).fill(long));
          expect(await append(a, "plain", [long, long], mark(0, 0))).toMatchObject({
            outcome: "full",
            offset,
          });
          expect((await append(a, "plain", ["short"], mark(0, 0))).outcome).toBe("done");
          await a.write("plain", { kind: "delete" });

          const settings = { ...TEXT, retain: { entries: 1_000 } };
          for (let index = 0; index < 10; index++) {
            expect((await append(a, "kept", [long + index], { settings })).outcome).toBe("done");
          }
          expect((await append(a, "kept", Array(7).fill(long))).outcome).toBe("full");
          const slice = await read(b, "kept");
          expect(slice.info?.bytes).toBeLessThanOrEqual(100_000);
          expect(textsOf(slice).slice(-2)).toEqual([`${long}8`, `${long}9`]);
        } finally {
          await close();
        }
      });
    });

    describe("internal logs", () => {
      test("may have any text as their name, and are listed only by an internal prefix", async () => {
        const odd = ["", "/", "//", "../x", "a b", "{n}", "}{", "\u{10ffff}x", "n".repeat(510)];
        // More than a Redis lists from all its buckets in one round.
        const all = [...odd, ...Array.from({ length: 2_000 }, (_, index) => `many/${index}`)].map((rest) =>
          `./${rest}`
        );
        await Promise.all([...all, ".-", ".0"].map((name) => append(a, name, [name])));
        const list = (prefix: string, after: string, limit: number) => b.list({ prefix, after, limit });
        expect(await Promise.all(odd.map((rest) => stored(`./${rest}`)))).toEqual(
          odd.map((rest) => [`./${rest}`]),
        );
        expect(await list("./", "", 10_000)).toEqual(all.sort());
        expect(await list("./many/", "./many/997", 5)).toEqual(["./many/998", "./many/999"]);
        for (const prefix of ["", "."]) expect(await list(prefix, "", 2)).toEqual([".-", ".0"]);
        expect(await list("", "./a", 1)).toEqual([".0"]);
      });
    });

    if (!isHistory(prefix)) {
      describe("trimming", () => {
        const trim = (name: string, offset: string | undefined, store = a) =>
          store.write(name, { kind: "trim", offset: offset as string });

        test("drops the entries up to an offset, and tells only the readers before it", async () => {
          const { name, at } = await filled(["a", "bb", "c", "dd"]);
          await using reader = follow(name);
          expect(await trim(name, at[2])).toMatchObject({ outcome: "done", offset: at[4] });
          await reader.sees("the trim", ({ info }) => info?.entries === 2);
          expect(await infoOf(name)).toMatchObject({ firstOffset: at[2], lastOffset: at[4], bytes: 3 });
          for (const offset of [ZERO_OFFSET, at[0], at[1], at[2], undefined]) {
            const slice = await read(b, name, { offset, isLive: true });
            const isCompacted = offset !== undefined && offset !== at[2];
            expect([slice.isCompacted, slice.start, textsOf(slice)]).toEqual([isCompacted, at[2], [
              "c",
              "dd",
            ]]);
          }
          for (const offset of [ZERO_OFFSET, at[1], at[2]]) {
            expect((await trim(name, offset)).outcome).toBe("done");
          }
          expect(await stored(name)).toEqual(["c", "dd"]);
        });

        test("may leave a log empty, which goes on counting, and also trims a closed one", async () => {
          const { name, at } = await filled(["a", "b"]);
          await trim(name, offsetOf(eraOf(at[2] as string), 9));
          expect(await infoOf(name)).toMatchObject({
            firstOffset: at[2],
            lastOffset: at[2],
            entries: 0,
            bytes: 0,
          });
          const { offset } = await append(a, name, ["c", "d"], { close: GOOD_END });
          const slice = await read(b, name, { offset: at[2] });
          expect([slice.isCompacted, textsOf(slice), countOf(offset)]).toEqual([false, ["c", "d"], 4]);
          await trim(name, slice.entries[0]?.offset);
          expect(await stored(name)).toEqual(["d"]);
        });

        test("does not find a missing log, and drops nothing for an offset of a deleted one", async () => {
          const { name, at } = await filled(["a", "b"]);
          await a.write(name, { kind: "delete" });
          expect((await trim(name, at[2])).outcome).toBe("not-found");
          await append(a, name, ["new"]);
          expect([(await trim(name, at[2])).outcome, await stored(name)]).toEqual(["done", ["new"]]);
        });

        test("beside appends and other trims, keeps exactly the entries after the highest offset", async () => {
          const { name } = await filled([]), appended = new Map<string, string>();
          let highest = "";
          await Promise.all([a, b, a, b].map(async (store, writer) => {
            for (let index = 0; index < 40; index++) {
              const text = `${writer} ${index}`, { offset } = await append(store, name, [text]);
              appended.set(offset, text);
              if (index % 9 !== writer || index > 30) continue;
              if (offset > highest) highest = offset;
              await trim(name, offset, store);
              const slice = await read(store, name, { offset });
              expect(slice.isCompacted).toBe(slice.start > offset);
              expect(slice.start >= offset && slice.start <= highest).toBe(true);
            }
          }));
          const kept = [...appended].filter(([offset]) => offset > highest).sort().map(([, text]) => text);
          expect(await stored(name)).toEqual(kept);
          expect(await infoOf(name)).toMatchObject({ entries: kept.length, bytes: kept.join("").length });
        });

        test("makes room in a full store, which evicts nothing of an internal log", async () => {
          const { a, close } = await open(100_000), long = "x".repeat(30_000);
          try {
            const { offset } = await append(a, "./full", [long]);
            await append(a, "./full", [long, long]);
            await append(a, "/channels/room", [long], { settings: { ...TEXT, retain: { entries: 9 } } });
            expect((await append(a, "./full", [long])).outcome).toBe("full");
            expect((await read(a, "./full")).entries.length).toBe(3);
            expect((await trim("./full", offset, a)).outcome).toBe("done");
            expect((await append(a, "./full", [long])).outcome).toBe("done");
          } finally {
            await close();
          }
        });
      });
    }

    describe("deadlines", () => {
      test.each(["ttlMs", "expiresAt"])("deletes a log after its %s", async (setting) => {
        const name = `expiring/${setting}`;
        const settings = { ...TEXT, [setting]: SHORT_MS + (setting === "ttlMs" ? 0 : Date.now()) };
        await append(a, name, ["a"], { settings, ...mark(0, 0), close: GOOD_END });
        await until("the log to expire", async () => await infoOf(name) === undefined);
        expect(await b.list({ prefix: name, after: "", limit: 1 })).toEqual([]);
        expect((await append(a, name, ["b"], mark(0, 0))).outcome).toBe("done");
        expect(await stored(name)).toEqual(["b"]);
      });

      test("puts each deadline off only for the writes that renew it", async () => {
        const renew = async (settings: Partial<LogSettings>, write: (name: string) => Promise<unknown>) => {
          const { name } = await filled([], settings), end = performance.now() + 1.5 * RENEWED_MS;
          for (await write(name); performance.now() < end; await write(name)) await sleep(RENEWED_MS / 12);
          return (await infoOf(name))?.state ?? "deleted";
        };
        const more = { settings: undefined }, ttl = { ttlMs: RENEWED_MS }, idle = { idleMs: RENEWED_MS };
        const held = new Set<string>();
        const states = await Promise.all([
          renew(ttl, (name) => b.write(name, { kind: "touch" })),
          renew(ttl, (name) => append(b, name, [], more)),
          renew(idle, (name) => append(b, name, ["x"], more)),
          renew({}, (name) => append(b, name, [], { holdMs: RENEWED_MS })),
          renew({ ttlMs: SHORT_MS }, (name) => read(b, name)),
          renew({ ttlMs: SHORT_MS }, (name) => append(b, name, ["x"], { ...more, mediaType: "x/y" })),
          renew({ expiresAt: Date.now() + SHORT_MS }, (name) => b.write(name, { kind: "touch" })),
          renew({ idleMs: SHORT_MS }, (name) => append(b, name, [], more)),
          renew({}, (name) => {
            const holdMs = held.has(name) ? undefined : SHORT_MS;
            held.add(name);
            return append(b, name, ["x"], { holdMs });
          }),
        ]);
        expect(states.join(" ")).toBe("open open open open deleted deleted deleted failed failed");
      });

      test("a closed log does not fail", async () => {
        const name = newName(), settings = { ...TEXT, idleMs: SHORT_MS };
        await append(a, name, ["a"], { settings, holdMs: SHORT_MS, close: GOOD_END });
        await sleep(2 * SHORT_MS);
        expect(await infoOf(name)).toMatchObject({ state: "closed", failure: null });
      });
    });

    describe("what a history has dropped", () => {
      const kept = { settings: { ...TEXT, retain: { entries: 1 } } };

      test("lingers only for live readers at an offset that was given out", async () => {
        const name = `/${newName()}`, { offset } = await append(a, name, ["a"], kept);
        await append(a, name, ["b", "c"], kept);
        await append(a, name, ["d"], kept);
        const first = async (query: Partial<Query>): Promise<[string[], boolean]> => {
          const slice = await read(b, name, { limit: 2, ...query });
          return [textsOf(slice), slice.isCompacted];
        };
        expect(await first({ offset, isLive: true })).toEqual([["b", "c"], false]);
        expect(await first({ offset: ZERO_OFFSET, isLive: true })).toEqual([["a", "b"], false]);
        expect(await first({ offset })).toEqual([["d"], true]);
        expect(await first({ offset: offsetOf(eraOf(offset) - 1, 1), isLive: true })).toEqual([["d"], true]);
      });

      test("lingers only up to a size", async () => {
        const name = `/${newName()}`,
          { offset } = await append(a, name, ["a"], kept),
          long = "x".repeat(1_000_000);
        for (let bytes = 0; bytes < LINGER_BYTES_MAX + 2 * long.length; bytes += long.length) {
          expect((await append(a, name, [long], kept)).outcome).toBe("done");
        }
        expect((await read(b, name, { offset, isLive: true })).isCompacted).toBe(true);
      }, 20_000);
    });

    describe("requests to stop", () => {
      test.each(["before", "after"])("a request %s the creation lasts until the deletion", async (when) => {
        const name = newName();
        if (when === "after") await append(a, name, ["a"]);
        expect((await b.write(name, { kind: "stop" })).outcome).toBe("done");
        const slice = await read(a, name);
        expect([slice.isStopRequested, slice.info !== undefined]).toEqual([true, when === "after"]);
        expect((await append(a, name, ["b"])).outcome).toBe("done");
        expect(await read(a, name)).toMatchObject({ isStopRequested: true, info: { state: "open" } });
        await a.write(name, { kind: "delete" });
        expect((await read(b, name)).isStopRequested).toBe(false);
      });

      test("of too many requests for missing logs, the oldest are forgotten", async () => {
        const [oldest, newest, existing] = [newName(), newName(), newName()];
        const stop = async (name: string): Promise<string> => (await a.write(name, { kind: "stop" })).outcome;
        await Promise.all([stop(oldest), stop(existing), append(a, existing, [])]);
        await sleep(5);
        const outcomes = await Promise.all(
          Array.from({ length: 3 * EARLY_STOPS_MAX }, () => stop(newName())),
        );
        await stop(newest);
        const slices = await Promise.all([oldest, newest, existing].map((name) => read(b, name)));
        expect([...new Set(outcomes), ...slices.map((slice) => slice.isStopRequested)])
          .toEqual(["done", false, true, true]);
      }, 20_000);
    });

    describe("watching", () => {
      test("reports creation, entries, a request to stop, closing and deletion", async () => {
        const name = newName();
        await using reader = follow(name);
        await append(a, name, []);
        await reader.sees("the creation", ({ info }) => info !== undefined);
        await append(a, name, ["a"]);
        await reader.sees("an entry from another node", ({ entries }) => entries.length === 1);
        await append(b, name, ["b"]);
        await reader.sees("an entry from this node", ({ entries }) => entries.length === 2);
        await a.write(name, { kind: "stop" });
        await reader.sees("the request to stop", ({ isStopRequested }) => isStopRequested);
        await append(a, name, [], { close: GOOD_END });
        await reader.sees("the closing", ({ info }) => info?.state === "closed");
        await a.write(name, { kind: "delete" });
        await reader.sees("the deletion", ({ info }) => info === undefined);
      });

      test("reports a request to stop a log that does not exist", async () => {
        const name = newName();
        await using reader = follow(name);
        await reader.sees("the first read", () => true);
        await a.write(name, { kind: "stop" });
        await reader.sees("the request to stop", ({ isStopRequested }) => isStopRequested);
      });

      test("reports an expiry", async () => {
        const { name } = await filled(["a"], { ttlMs: 2 * SHORT_MS });
        await using reader = follow(name);
        await reader.sees("the expiry", ({ info }) => info === undefined);
      });

      test("reports that a log has failed after its idleMs", async () => {
        const { name } = await filled([], { idleMs: SHORT_MS });
        await using reader = follow(name);
        await reader.sees(
          "the failure",
          ({ info }) => info?.state === "failed" && info.failure === PRODUCER_IDLE,
        );
        expect(await outcomeOf(name, {})).toBe("closed");
      });

      test("reports that a log has failed after a holdMs that began during the watch", async () => {
        const { name } = await filled(["a"], { ttlMs: 60_000 });
        await using reader = follow(name);
        await reader.sees("the first read", () => true);
        await append(a, name, [], { holdMs: SHORT_MS });
        await reader.sees(
          "the failure",
          ({ info }) => info?.state === "failed" && info.failure === PRODUCER_LOST,
        );
        expect(await outcomeOf(name, { holdMs: SHORT_MS })).toBe("closed");
      });

      test("never calls during watch() or after its end, and goes on for other watchers", async () => {
        const name = newName();
        let calls = 0;
        await using reader = follow(name);
        await reader.sees("the first read", () => true);
        b.watch(name, () => calls++)();
        await append(a, name, ["a"]);
        await reader.sees("the entry", ({ entries }) => entries.length === 1);
        expect(calls).toBe(0);
      });

      test("reports changes to a watcher that replaces another one", async () => {
        const name = newName();
        for (let count = 1; count <= 5; count++) {
          await using reader = follow(name);
          await append(a, name, ["x"]);
          await reader.sees("the entry", ({ entries }) => entries.length === count);
        }
      });
    });

    test("stop() rejects the pending and all later calls", async () => {
      const { a, close } = await open();
      try {
        const pending = codeOf(append(a, "stopped", ["a"]));
        await Promise.all([a.stop(), a.stop()]);
        expect(["not-running", "timeout"]).toContain(await pending);
        const later = [
          append(a, "stopped", ["b"]),
          read(a, "stopped"),
          a.list({ prefix: "", after: "", limit: 1 }),
        ];
        expect(await Promise.all(later.map(codeOf))).toEqual(Array(3).fill("not-running"));
      } finally {
        await close();
      }
    });
  });
}
