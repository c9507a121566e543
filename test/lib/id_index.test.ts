import { describe, expect, test } from "bun:test";
import fc from "fast-check";
import { IdIndex, NONE } from "../../src/lib/collections/id_index.ts";

describe("id index", () => {
  test("the id index finds the same slots as a Map after any sequence of calls of set() and delete()", () => {
    // There are only a few distinct ids, so that deletes find entries and hashes collide. Each run has its
    // own hash seed.
    const step = fc.record({ id: fc.integer({ min: 0, max: 400 }), deletes: fc.boolean() });
    fc.assert(
      fc.property(fc.integer(), fc.array(step, { maxLength: 1_500, size: "max" }), (seed, steps) => {
        const ids: string[] = [];
        const free: number[] = [];
        const index = new IdIndex(ids, seed);
        const model = new Map<string, number>();
        for (const { id: number, deletes } of steps) {
          const id = `c-${number}`;
          const slot = model.get(id);
          if (deletes) {
            index.delete(id);
            model.delete(id);
            if (slot === undefined) continue;
            ids[slot] = "";
            free.push(slot);
          } else {
            const taken = free.pop() ?? ids.length;
            ids[taken] = id;
            index.set(id, taken);
            model.set(id, taken);
            if (slot === undefined) continue;
            ids[slot] = "";
            free.push(slot);
          }
        }
        expect(index.size).toBe(model.size);
        const all = Array.from({ length: 401 }, (_, number) => `c-${number}`);
        expect(all.map((id) => index.find(id))).toEqual(all.map((id) => model.get(id) ?? NONE));
      }),
      { numRuns: 40 },
    );
  });

  test("ids crafted to collide under plain FNV-1a do not collide in an IdIndex", () => {
    // Choosing one string from each pair gives 64 ids. With plain FNV-1a, they all have the same hash if the
    // low seven bits of the seed have the value 5.
    const parts = [["kpb9a7", "o2fjxq"], ["ips9bs", "l6cjul"], ["589qde", "00jy5p"], ["shvpgm", "yvx1y8"], [
      "0ytji7",
      "s0ii4h",
    ], ["il1vf9", "qwvtwv"]];
    const ids = parts.reduce((starts, ends) => starts.flatMap((start) => ends.map((end) => start + end)));
    // The index reads `ids` only to compare two ids that have the same hash. Counting the reads therefore
    // counts the hash collisions.
    let collisions = 0;
    const watched = new Proxy(ids, {
      get(target, slot) {
        collisions++;
        return Reflect.get(target, slot);
      },
    });
    const index = new IdIndex(watched, 0x6b3f_a200 + 5);
    ids.forEach((id, slot) => index.set(id, slot));
    expect(collisions).toBe(0);
  });
});
