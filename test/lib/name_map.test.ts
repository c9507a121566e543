import { expect, test } from "bun:test";
import fc from "fast-check";
import { NameMap, OrderedNameMap } from "../../src/lib/collections/name_map.ts";

test("a NameMap and an OrderedNameMap have the same entries as a Map after any sequence of calls", () => {
  const names = Array.from({ length: 600 }, (_, number) => "x".repeat(number % 3) + (number || ""));
  const call = fc.oneof(
    { arbitrary: fc.constant("set"), weight: 1_500 },
    { arbitrary: fc.constant("delete"), weight: 500 },
    { arbitrary: fc.constant("clear"), weight: 1 },
  );
  const steps = fc.array(fc.tuple(call, fc.constantFrom(...names)), { maxLength: 3_000, size: "max" });
  fc.assert(
    fc.property(steps, (steps) => {
      const [map, ordered, model] = [
        new NameMap<number>(),
        new OrderedNameMap<number>(),
        new Map<string, number>(),
      ];
      for (const [value, [call, name]] of steps.entries()) {
        if (call === "delete") {
          expect([map.delete(name), ordered.delete(name)]).toEqual(Array(2).fill(model.delete(name)));
        } else {for (const each of [map, ordered, model]) {
            call === "set" ? each.set(name, value) : each.clear();
          }}
      }
      for (const each of [map, ordered]) {
        expect(names.map((name) => [each.has(name), each.get(name)]))
          .toEqual(names.map((name) => [model.has(name), model.get(name)]));
      }
      expect([ordered.size, ...ordered]).toEqual([model.size, ...model]);
      expect(map.values().sort()).toEqual([...model.values()].sort());
    }),
    { numRuns: 20 },
  );
});
