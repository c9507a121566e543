import { describe, expect, test } from "bun:test";
import { fromUtf8, utf8 } from "../../../src/lib/bytes.ts";
import { randomBelow, seededRandom } from "../../../src/lib/random.ts";
import {
  ITEM_BYTES,
  KEY_BYTES_MAX,
  STATE_BYTES_MAX,
  VALUE_BYTES_MAX,
} from "../../../src/raft/state/limits.ts";
import type { Result } from "../../../src/raft/state/results.ts";
import { Replica } from "./replica.ts";

const cas = (replica: Replica, key: string, expected: number, value: string | null): Result | undefined =>
  replica.result({ kind: "compare-and-set", key, expected, value: value === null ? null : utf8(value) });

const text = (replica: Replica, key: string): string | undefined => {
  const stored = replica.state.get(key);
  return stored === undefined ? undefined : fromUtf8(stored.value);
};

describe("the map", () => {
  test("a new map is empty and at revision 0", () => {
    const { state } = new Replica();
    expect([state.revision, state.size, state.stateBytes, state.hasUserData]).toEqual([0, 0, 0, false]);
    expect(state.get("a")).toBeUndefined();
    expect(state.keys("", "", 10)).toEqual([]);
  });

  test("a write increases the revision of the map by one, and gives the new revision to the key", () => {
    const replica = new Replica();
    expect(replica.set("a", "1")).toEqual({ kind: "done", revision: 1 });
    expect(replica.set("b", "2")).toEqual({ kind: "done", revision: 2 });
    expect(replica.set("a", "3")).toEqual({ kind: "done", revision: 3 });
    expect(replica.state.get("a")).toEqual({ value: utf8("3"), revision: 3 });
    expect(replica.state.get("b")).toEqual({ value: utf8("2"), revision: 2 });
    expect(replica.state.hasUserData).toBe(true);
  });

  test("only commands that change the map report a change", () => {
    const replica = new Replica();
    const value = utf8("1");
    expect(replica.apply({ kind: "set", key: "a", value }).change).toEqual({ revision: 1, key: "a", value });
    expect(replica.apply({ kind: "delete", key: "a" }).change).toEqual({
      revision: 2,
      key: "a",
      value: null,
    });
    expect(replica.apply({ kind: "delete", key: "a" }).change).toBeUndefined();
    expect(replica.apply({ kind: "compare-and-set", key: "a", expected: 1, value }).change).toBeUndefined();
  });

  test("changesFrom() returns the last write of each changed key, and then the deleted keys", () => {
    const before = new Replica();
    for (const key of ["kept", "written", "gone"]) before.set(key, "1");
    const after = before.restored();
    for (const value of ["2", "3"]) after.set("written", value);
    after.set("new", "4");
    after.apply({ kind: "delete", key: "gone" });
    const written = { revision: 5, key: "written", value: utf8("3") };
    const added = { revision: 6, key: "new", value: utf8("4") };
    expect([...after.state.changesFrom(before.state)]).toEqual([
      written,
      added,
      { revision: 7, key: "gone", value: null },
    ]);
    expect([...after.state.changesFrom(after.restored().state)]).toEqual([]);
    const kept = { revision: 1, key: "kept", value: utf8("1") };
    expect([...after.state.changesFrom(undefined)]).toEqual([kept, written, added]);
    // Different clusters may use the same revision for different values.
    const other = new Replica(), same = new Replica();
    other.set("k", "1");
    same.set("k", "2");
    expect([...same.state.changesFrom(other.state)]).toEqual([{ revision: 1, key: "k", value: utf8("2") }]);
  });

  test("deleting a missing key returns `not-found` and does not change the revision", () => {
    const replica = new Replica();
    expect(replica.result({ kind: "delete", key: "a" })).toEqual({ kind: "not-found" });
    expect(replica.state.revision).toBe(0);
  });

  test("deleting the only key empties the map, but `hasUserData` stays true", () => {
    const replica = new Replica();
    replica.set("a", "1");
    replica.result({ kind: "delete", key: "a" });
    expect([replica.state.size, replica.state.stateBytes]).toEqual([0, 0]);
    expect(replica.restored().state.hasUserData).toBe(true);
  });

  test("compare-and-set writes if the key has the expected revision, and otherwise returns the actual revision", () => {
    const replica = new Replica();
    expect(cas(replica, "a", 7, "x")).toEqual({ kind: "conflict", revision: 0 });
    expect(cas(replica, "a", 0, "1")).toEqual({ kind: "done", revision: 1 });
    expect(cas(replica, "a", 0, "x")).toEqual({ kind: "conflict", revision: 1 });
    replica.set("b", "other");
    expect(cas(replica, "a", 1, "2")).toEqual({ kind: "done", revision: 3 });
    expect(cas(replica, "a", 1, "x")).toEqual({ kind: "conflict", revision: 3 });
    expect(text(replica, "a")).toBe("2");
  });

  test("compare-and-set with the value null deletes the key if it has the expected revision", () => {
    const replica = new Replica();
    replica.set("a", "1");
    expect(cas(replica, "a", 2, null)).toEqual({ kind: "conflict", revision: 1 });
    expect(cas(replica, "a", 1, null)).toEqual({ kind: "done", revision: 2 });
    expect(replica.state.get("a")).toBeUndefined();
    expect(cas(replica, "a", 0, null)).toEqual({ kind: "not-found" });
    expect(replica.state.revision).toBe(2);
  });

  test("values are copied, so that the memory of an entry can be reused", () => {
    const replica = new Replica();
    const value = utf8("first");
    replica.set("a", value);
    value.fill(0);
    expect(text(replica, "a")).toBe("first");
    expect(replica.state.get("a")?.value.buffer.byteLength).toBe(5);
  });
});

describe("limits of the map", () => {
  test.each([
    ["a key of 512 bytes is accepted", "k".repeat(KEY_BYTES_MAX), true],
    ["a key of 513 bytes is refused", "k".repeat(KEY_BYTES_MAX + 1), false],
    ["a key of 171 three-byte characters is refused", "€".repeat(171), false],
    ["a key of 170 three-byte characters is accepted", "€".repeat(170), true],
  ])("%s", (_, key, fits) => {
    const replica = new Replica();
    expect(replica.set(key, "1")?.kind).toBe(fits ? "done" : "too-large");
    expect(replica.state.size).toBe(fits ? 1 : 0);
    expect(cas(new Replica(), key, 0, "1")?.kind).toBe(fits ? "done" : "too-large");
  });

  test("a value of 1 MiB is accepted, and one byte more is refused", () => {
    const replica = new Replica();
    expect(replica.set("a", new Uint8Array(VALUE_BYTES_MAX))?.kind).toBe("done");
    const refused = replica.set("b", new Uint8Array(VALUE_BYTES_MAX + 1));
    expect(refused).toEqual({ kind: "too-large", what: "value", size: 1_048_577, max: 1_048_576 });
  });

  test("a write is refused and changes nothing if it would exceed the state's total size limit", () => {
    const replica = new Replica();
    const value = new Uint8Array(VALUE_BYTES_MAX);
    for (let key = 0; key < 15; key++) expect(replica.set(`key-${key}`, value)?.kind).toBe("done");
    const before = replica.restored();
    const refused = replica.set("key-15", value);
    const size = replica.state.stateBytes + "key-15".length + VALUE_BYTES_MAX + ITEM_BYTES;
    expect(refused).toEqual({ kind: "too-large", what: "whole state", size, max: STATE_BYTES_MAX });
    expect(cas(replica, "key-15", 1, "x")?.kind).toBe("conflict");
    expect(replica.equals(before)).toBe(true);
    const rest = STATE_BYTES_MAX - replica.state.stateBytes - "rest".length - ITEM_BYTES;
    expect(replica.set("rest", new Uint8Array(rest))?.kind).toBe("done");
    expect(replica.state.stateBytes).toBe(STATE_BYTES_MAX);
    expect(replica.set("x", "")?.kind).toBe("too-large");
    expect(replica.set("rest", new Uint8Array(rest + 1))?.kind).toBe("too-large");
    expect(replica.result({ kind: "acquire-lease", name: "n", holder: "h", ttlMs: 100 })?.kind).toBe(
      "too-large",
    );
    // When the state is full, existing keys can still be overwritten, made smaller and deleted.
    expect(replica.set("rest", new Uint8Array(rest))?.kind).toBe("done");
    expect(replica.set("rest", "small")?.kind).toBe("done");
    expect(replica.result({ kind: "delete", key: "key-0" })?.kind).toBe("done");
    expect(replica.set("key-15", value)?.kind).toBe("done");
    expect(replica.restored().state.stateBytes).toBe(replica.state.stateBytes);
  }, 20_000);

  test("stateBytes stays correct as keys and leases are added and removed", () => {
    const replica = new Replica();
    replica.set("€", "1234");
    expect(replica.state.stateBytes).toBe(3 + 4 + ITEM_BYTES);
    replica.set("€", "12");
    expect(replica.state.stateBytes).toBe(3 + 2 + ITEM_BYTES);
    replica.result({ kind: "acquire-lease", name: "n", holder: "he", ttlMs: 100 });
    expect(replica.state.stateBytes).toBe(3 + 2 + 1 + 2 + 2 * ITEM_BYTES);
    replica.result({ kind: "delete", key: "€" });
    replica.result({ kind: "release-lease", name: "n", token: 1_001 });
    expect(replica.state.stateBytes).toBe(0);
  });
});

describe("listing keys", () => {
  test("paging through keys() returns each key with the prefix once, in order", () => {
    const replica = new Replica();
    const keys = ["b/2", "a", "b", "b/1", "b0", "c", "b/10", "b/€", "b/🚢"];
    for (const key of keys) replica.set(key, "1");
    expect(replica.state.keys("", "", 100)).toEqual([...keys].sort());
    expect(replica.state.keys("b/", "", 2)).toEqual(["b/1", "b/10"]);
    expect(replica.state.keys("b/", "b/10", 2)).toEqual(["b/2", "b/€"]);
    expect(replica.state.keys("b/", "b/€", 2)).toEqual(["b/🚢"]);
    expect(replica.state.keys("b/", "b/🚢", 2)).toEqual([]);
    expect(replica.state.keys("b/", "a", 1)).toEqual(["b/1"]);
    expect(replica.state.keys("b/", "c", 1)).toEqual([]);
    expect(replica.state.keys("x", "", 1)).toEqual([]);
    expect(replica.state.keys("", "", 0)).toEqual([]);
  });

  test("keys stay sorted during thousands of random changes", () => {
    const random = seededRandom(41);
    const replica = new Replica();
    const model = new Set<string>();
    for (let step = 0; step < 6_000; step++) {
      const key = randomBelow(random, 4_000).toString(36);
      if (random.float() < (step < 4_000 ? 0.9 : 0.2)) {
        replica.set(key, "");
        model.add(key);
      } else {
        replica.result({ kind: "delete", key });
        model.delete(key);
      }
      if (step % 200 !== 199) continue;
      const prefix = ["", "1", "2a", "zz"][randomBelow(random, 4)] ?? "";
      const after = randomBelow(random, 4_000).toString(36);
      const wanted = [...model].filter((each) => each.startsWith(prefix) && each > after).sort();
      expect(replica.state.keys(prefix, after, 10_000)).toEqual(wanted);
      expect(replica.state.keys(prefix, after, 7)).toEqual(wanted.slice(0, 7));
    }
    for (const key of model) replica.result({ kind: "delete", key });
    expect(replica.state.keys("", "", 10)).toEqual([]);
    replica.set("again", "");
    expect(replica.state.keys("", "", 10)).toEqual(["again"]);
  });
});
