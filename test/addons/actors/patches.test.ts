/** The messages between two views, as today's page, a page of release 0.6 and a library for JSON Patch read them. */
import { afterAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import fc from "fast-check";
import jsonPatch from "fast-json-patch";
import { View } from "../../../src/addons/actors/view.ts";
import { ViewReader } from "../../../src/addons/events/views.ts";
import { removeFolders } from "../../raft/storage/folders.ts";
import { firstSeed } from "../../support/measure.ts";
import { releaseFolder } from "../../support/release.ts";
import { scale } from "../../support/scale.ts";

const older = await import(join(releaseFolder("9d44aa3a"), "src/addons/events/views.ts"));
afterAll(removeFolders);

const PAGES = [
  ["today's page", ViewReader, "compact"],
  ["today's page that gets JSON Patch", ViewReader, "plain"],
  ["a page of release 0.6", older.ViewReader, "plain"],
];
/** Keeps a patch shorter than its view, which would else be sent whole. */
const BALLAST = "-".repeat(20_000);
const runs = (count) => ({ seed: firstSeed(1), numRuns: scale(count, 20 * count) });
const lengthOf = (value) => JSON.stringify(value).length;

function send(from, to, Reader, format) {
  const [base, next] = [from, to].map((value, at) => new View(value, at + 1));
  const reader = new Reader();
  reader.read(base.messageAfter(undefined, 0, format));
  const before = reader.view, message = next.messageAfter(base, 0, format);
  reader.read(message);
  // As text, because the order of keys counts.
  expect([JSON.stringify(before), JSON.stringify(reader.view)]).toEqual(
    [from, to].map((value) => JSON.stringify(value)),
  );
  return { before, after: reader.view, message };
}

function valuesWith(...keys) {
  const key = fc.constantFrom("a", "b", "id", "a/b", "~1", "", "0", "7", "4294967295", "length", ...keys);
  const text = fc.array(fc.constantFrom("😀", "😁", "a".repeat(30), '"'), { maxLength: 4 });
  return fc.letrec((tie) => ({
    value: fc.oneof(
      { maxDepth: 3 },
      fc.oneof(fc.constantFrom(null, 0, 1, "1", true), text.map((parts) => parts.join(""))),
      fc.array(tie("value"), { maxLength: 6 }),
      fc.array(fc.tuple(key, tie("value")), { maxLength: 4 }).map(Object.fromEntries),
    ),
  })).value;
}

/** Two values that have nothing to do with each other, or two lists or objects of the same parts. */
function pairsOf(value) {
  const picks = fc.array(fc.nat(7), { maxLength: 12 });
  const related = fc.tuple(fc.array(value, { minLength: 8, maxLength: 8 }), picks, picks, fc.boolean());
  return fc.oneof(
    fc.tuple(value, value),
    related.map(([parts, one, other, isList]) =>
      [one, other].map((each) =>
        isList ? each.map((at) => parts[at]) : Object.fromEntries(each.map((at) => [`k${at}`, parts[at]]))
      )
    ),
  );
}

const ROWS = {
  "rows with an id": (n) => ({ done: false, id: n, title: `Task ${n * 7919}`, tags: ["a", `t${n % 3}`] }),
  "rows without one": (n) => ({ kind: "said", by: `user-${n % 5}`, text: `Message number ${n}` }),
  "rows that repeat": (n) => ({ card: n * n % 7 }),
  "pairs": (n) => [n % 9, n * 31],
  "words": (n) => `word-${n * n % 23}`,
  "cells": (n) => Number(n * n % 11 === 1),
};

/** Each changes `rows`, and returns what somebody would have to be told. */
const EDITS = {
  shift: (rows) => void rows.shift(),
  slide: (rows, _at, _to, row) => (rows.shift(), rows.push(row), row),
  insert: (rows, at, _to, row) => (rows.splice(at, 0, row), row),
  remove: (rows, at, to) => void rows.splice(at, 1 + to % 3),
  replace: (rows, at, _to, row) => rows[at] = row,
  move: (rows, at, to) => (rows.splice(to, 0, ...rows.splice(at, 1)), rows[to]),
};
const edits = fc.array(fc.tuple(fc.constantFrom(...Object.keys(EDITS)), fc.nat(150), fc.nat(150)), {
  minLength: 1,
  maxLength: 4,
});

describe.each(PAGES)("%s", (_page, Reader, format) => {
  test("gets from any view to any other, whatever its keys and their order", () => {
    fc.assert(
      fc.property(pairsOf(valuesWith("constructor", "__proto__")), ([from, to]) => {
        send(from, to, Reader, format);
        send({ each: from, BALLAST }, { each: to, BALLAST }, Reader, format);
      }),
      runs(1_000),
    );
  });

  test.each(Object.keys(ROWS))("gets about as much as was edited in a list of %s", (kind) => {
    fc.assert(
      fc.property(edits, (steps) => {
        const from = Array.from({ length: 400 }, (_, n) => ROWS[kind](n)), to = [...from];
        let lengthMax = 50;
        for (const [n, [name, at, other]] of steps.entries()) {
          lengthMax += 200 + 2 * lengthOf(EDITS[name](to, at, other, ROWS[kind](1_000 + n)) ?? null);
        }
        const { message } = send({ rows: from, BALLAST }, { rows: to, BALLAST }, Reader, format);
        expect(message.length).toBeLessThan(lengthMax);
      }),
      runs(60),
    );
  });

  test("gets only the fields that have changed, while things come and go", () => {
    const thing = (id, x) => ({ id, x, story: `${id}`.repeat(300) });
    const from = Array.from({ length: 50 }, (_, id) => thing(id, 0));
    const to = from.filter(({ id }) => id % 20 !== 0).map(({ id }) => thing(id, 1));
    expect(send(from, to, Reader, format).message.length).toBeLessThan(50 * 50);
  });

  test("gets not much more than a list whose numbers have all changed", () => {
    const [from, to] = [3, 7].map((step) => Array.from({ length: 1_000 }, (_, at) => at * at * step % 10));
    const { message } = send({ rows: from, BALLAST }, { rows: to, BALLAST }, Reader, format);
    expect(message.length).toBeLessThan(2 * lengthOf(to));
  });
});

test("a library for JSON Patch gets from any view to any other", () => {
  fc.assert(
    fc.property(pairsOf(valuesWith()), (pair) => {
      const [from, to] = pair.map((each) => JSON.parse(JSON.stringify({ each, BALLAST })));
      const { patch } = JSON.parse(send(from, to, ViewReader, "plain").message);
      expect(jsonPatch.applyPatch(from, patch, true).newDocument).toEqual(to);
    }),
    runs(1_000),
  );
});

describe("today's page", () => {
  test("gets about as much as was edited in a text", () => {
    const text = Array.from({ length: 500 }, (_, n) => `${n}😀`).join(" ");
    fc.assert(
      fc.property(
        fc.nat(text.length),
        fc.nat(50),
        fc.string({ unit: fc.constantFrom("a", "😀", "😁") }),
        (at, count, added) => {
          for (const edited of [text + added, text.slice(0, at) + added + text.slice(at + count)]) {
            for (const wrap of [(each) => each, (each) => [{ said: "hi" }, { said: each }]]) {
              const { message } = send(wrap(text), wrap(edited), ViewReader, "compact");
              expect(message.length).toBeLessThan(100 + lengthOf(added));
            }
          }
        },
      ),
      runs(200),
    );
  });

  test("gets about as much as was edited in the keys of an object", () => {
    const entry = (n) => [`key ${n}`, { n }];
    fc.assert(
      fc.property(edits, (steps) => {
        const from = Array.from({ length: 200 }, (_, n) => entry(n)), to = [...from];
        for (const [n, [name, at, other]] of steps.entries()) EDITS[name](to, at, other, entry(1_000 + n));
        const { message } = send(Object.fromEntries(from), Object.fromEntries(to), ViewReader, "compact");
        expect(message.length).toBeLessThan(60 + 60 * steps.length);
      }),
      runs(100),
    );
  });

  test.each(["rows with an id", "rows without one", "pairs"])("keeps the %s that have only moved", (kind) => {
    fc.assert(
      fc.property(fc.constantFrom(2, 5, 300), fc.infiniteStream(fc.nat()), (length, numbers) => {
        const from = Array.from({ length }, (_, n) => ROWS[kind](n));
        const to = from.map((row) => [numbers.next().value, row]).sort(([a], [b]) => a - b).slice(1);
        const { before, after } = send(from, to.map(([, row]) => row), ViewReader, "compact");
        expect(after.filter((row) => !before.includes(row))).toEqual([]);
      }),
      runs(30),
    );
  });
});

test("views that share fields stay apart when view() changes one object for each client", () => {
  const hands = [{ cards: null }, { cards: null }], state = { deck: [1, 2, 3], hands };
  const viewFor = (seat, similar) => {
    hands.forEach((hand, at) => hand.cards = at === seat ? [seat] : undefined);
    return new View(state, 1, similar);
  };
  const first = viewFor(0), second = viewFor(1, first);
  expect([first.text, second.text])
    .toEqual(['{"deck":[1,2,3],"hands":[{"cards":[0]},{}]}', '{"deck":[1,2,3],"hands":[{},{"cards":[1]}]}']);
  hands[0] = new Map([["lost", 1]]);
  expect(() => new View(state, 2, second)).toThrow("view.hands[0] is a Map");
});
