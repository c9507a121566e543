/** Seeded properties of the decoders and encoders. */
import { expect, test } from "bun:test";
import fc from "fast-check";
import { JSON_CODEC } from "../../../src/addons/centrifuge/json.ts";
import { isJson } from "../../../src/lib/codec/json_scanner.ts";
import { PROTOBUF_CODEC } from "../../../src/addons/centrifuge/protobuf.ts";
import { Centrifuge } from "centrifuge/build/protobuf";
import { utf8 } from "../../../src/lib/bytes.ts";
import { firstSeed } from "../../support/measure.ts";

const check = (property, numRuns = 1_000) => fc.assert(property, { seed: firstSeed(1), numRuns });
const { _codec: theirs } = new Centrifuge("ws://unused");
const text = fc.string({ unit: "grapheme" }), value = fc.jsonValue({ stringUnit: "grapheme" });
const command = fc.record({
  id: fc.integer({ min: 1, max: 2 ** 31 }),
  subscribe: fc.record({ channel: text, recover: fc.boolean(), offset: fc.maxSafeNat(), epoch: text }),
  history: fc.record({ limit: fc.integer(), since: fc.record({ offset: fc.nat() }) }),
  connect: fc.record({
    subs: fc.dictionary(fc.stringMatching(/^c\w+$/), fc.record({ offset: fc.nat() }), { minKeys: 1 }),
  }),
}, { requiredKeys: ["id"] });
const asDecoded = ({ connect, ...rest }) => ({
  ...rest,
  ...connect && { connect: { subs: Object.entries(connect.subs) } },
});

/** Replaces, inserts or removes a few items. */
const damaged = (whole, item) =>
  fc.tuple(whole, fc.array(fc.tuple(fc.nat(), fc.nat(2), fc.array(item, { maxLength: 2 })), { maxLength: 3 }))
    .map(([items, edits]) =>
      edits.reduce((all, [at, cut, put]) => all.toSpliced(at % (all.length + 1), cut, ...put), [...items])
    );
const damagedJson = (whole) =>
  damaged(whole, fc.constantFrom(...'{}[]",:\\u0-.eE \n\t\u0001tn')).map((letters) => letters.join(""));

function parses(json) {
  try {
    return JSON.parse(json), true;
  } catch {
    return false;
  }
}

function decodesOrRefuses(codec, frame) {
  for (const decode of [() => codec.split(frame).map(codec.command), () => codec.emulation(frame)]) {
    try {
      expect(typeof decode()).toBe("object");
    } catch (thrown) {
      expect(thrown.code).toBe("malformed");
    }
  }
}

test("the scanner and JSON.parse() agree on what is JSON", () => {
  check(
    fc.property(
      damagedJson(value.map((each) => JSON.stringify(each, null, 1))),
      (json) => isJson(json) === parses(json),
    ),
    10_000,
  );
});

test("commands arrive as the SDK has sent them, in both encodings", () => {
  check(
    fc.property(fc.array(command, { minLength: 1 }), (commands) => {
      const frames = [
        commands.map((each) => JSON.stringify(each)).join("\n"),
        new Uint8Array(theirs.encodeCommands(commands)),
      ];
      for (const [at, codec] of [JSON_CODEC, PROTOBUF_CODEC].entries()) {
        expect(JSON.stringify(codec.split(frames[at]).map(codec.command).map(sorted))).toBe(
          JSON.stringify(commands.map(asDecoded).map(sorted)),
        );
      }
    }),
    300,
  );
});

/** Also leaves out what is zero, which Protobuf need not send. */
function sorted(each) {
  if (typeof each !== "object" || Array.isArray(each)) return Array.isArray(each) ? each.map(sorted) : each;
  return Object.fromEntries(
    Object.entries(each).filter(([, field]) => field).sort(([a], [b]) => a < b ? -1 : 1).map((
      [name, field],
    ) => [name, sorted(field)]),
  );
}

test("damaged frames are commands, or else malformed", () => {
  check(
    fc.property(
      damagedJson(command.map((each) => JSON.stringify(each))),
      (frame) => decodesOrRefuses(JSON_CODEC, frame),
    ),
    3_000,
  );
  check(
    fc.property(damaged(command.map((each) => theirs.encodeCommands([each])), fc.nat(255)), (bytes) => {
      for (const codec of [JSON_CODEC, PROTOBUF_CODEC]) decodesOrRefuses(codec, Uint8Array.from(bytes));
    }),
    3_000,
  );
});

test("any payload in any channel is one line of JSON, and arrives unchanged in Protobuf", () => {
  const payload = fc.oneof(
    text,
    damagedJson(value.map((each) => JSON.stringify(each, null, 1))).map((each) => each.toWellFormed()),
    fc.uint8Array(),
  );
  check(fc.property(text, payload, fc.maxSafeNat(), (channel, data, offset) => {
    const replies = [{ push: { channel, pub: { data, offset } } }],
      line = JSON_CODEC.frame(replies),
      { push } = JSON.parse(line);
    expect([/[\r\n]/.test(line), push.channel, push.pub.offset]).toEqual([false, channel, offset]);
    if (typeof data === "string") expect(push.pub.data).toEqual(parses(data) ? JSON.parse(data) : data);
    const [{ push: { pub } }] = theirs.decodeReplies(PROTOBUF_CODEC.frame(replies));
    expect([[...pub.data], Number(pub.offset)]).toEqual([
      [...typeof data === "string" ? utf8(data) : data],
      offset,
    ]);
  }));
});
