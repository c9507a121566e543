import { describe, expect, test } from "bun:test";
import fc from "fast-check";
import { equalBytes, utf8 } from "../../../src/lib/bytes.ts";
import { FlotillaError } from "../../../src/lib/errors.ts";
import {
  type Command,
  decodeEnvelope,
  encodeEnvelope,
  type Envelope,
} from "../../../src/raft/state/commands.ts";
import type { Applied } from "../../../src/raft/state/replicated_state.ts";
import { scale } from "../../support/scale.ts";
import { mutated } from "../../support/mutated.ts";
import { envelopes } from "./arbitraries.ts";
import { member, Replica } from "./replica.ts";

/** Decodes `bytes`. Returns undefined if the decoder throws `malformed`. Any other error fails the test. */
function decoded(bytes: Uint8Array): Envelope | undefined {
  try {
    return decodeEnvelope(bytes);
  } catch (thrown) {
    expect(thrown).toBeInstanceOf(FlotillaError);
    expect((thrown as FlotillaError).code).toBe("malformed");
    return undefined;
  }
}

const envelope = (command: Command): Envelope => ({ session: 3, sequence: 2, doneBelow: 1, command });

describe("encoding of commands", () => {
  test("decoding returns the command that was encoded", () => {
    fc.assert(
      fc.property(envelopes, (sent) => {
        expect(decodeEnvelope(encodeEnvelope(sent))).toEqual(sent);
      }),
      { numRuns: scale(500, 5_000) },
    );
  });

  test("random bytes are either decoded as a command or refused as malformed", () => {
    fc.assert(fc.property(fc.uint8Array({ maxLength: 100 }), (bytes) => void decoded(bytes)), {
      numRuns: scale(2_000, 20_000),
    });
  });

  test("a corrupted command is refused, unless its bytes happen to encode another valid command", () => {
    const changes = fc.array(fc.nat(), { minLength: 1, maxLength: 4 });
    let read = 0;
    fc.assert(
      fc.property(envelopes, changes, (sent, changed) => {
        const bytes = mutated(encodeEnvelope(sent), changed);
        const got = decoded(bytes);
        if (got === undefined) return;
        read++;
        expect(equalBytes(encodeEnvelope(got), bytes)).toBe(true);
      }),
      { numRuns: scale(2_000, 20_000) },
    );
    expect(read).toBeGreaterThan(0);
  });

  test("decoding does not copy the value of a command", () => {
    const bytes = encodeEnvelope(envelope({ kind: "set", key: "k", value: utf8("abc") }));
    const { command } = decodeEnvelope(bytes);
    expect(command.kind === "set" && command.value.buffer === bytes.buffer).toBe(true);
  });

  test.each([
    ["a mark at the front of a long key", "\ufeff" + "k".repeat(100)],
    ["control characters", "\u0000\n\u007f\u009f"],
    ["characters outside the basic plane", "🚢/⚓"],
  ])("a key keeps its text through encoding: %s", (_, key) => {
    const { command } = decodeEnvelope(encodeEnvelope(envelope({ kind: "delete", key })));
    expect(command).toEqual({ kind: "delete", key });
  });

  test("the encoding overhead of a small `set` command is less than 32 bytes", () => {
    const command: Command = { kind: "set", key: "k".repeat(20), value: new Uint8Array(100) };
    const bytes = encodeEnvelope({ session: 2 ** 52, sequence: 70_000, doneBelow: 69_000, command });
    expect(bytes.byteLength).toBeLessThan(20 + 100 + 32);
  });

  /**
   * The encoding of a delete: `session`, `sequence`, `doneBelow`, the code of the command, the length of the
   * key, and the key "a".
   */
  const DELETE = [3, 2, 1, 2, 1, 0x61];
  const A = [1, 0x61];

  test("a command that deletes a one-letter key is encoded in six bytes", () => {
    expect([...encodeEnvelope(envelope({ kind: "delete", key: "a" }))]).toEqual(DELETE);
  });

  test.each<[string, readonly number[]]>([
    ["no bytes", []],
    ["an unknown command", [3, 2, 1, 99, ...A]],
    ["a command without its last field", [3, 2, 1, 1, ...A]],
    ["extra bytes at the end", [...DELETE, 0]],
    ["bytes that end too early", [3, 2, 1, 2, 2, 0x61]],
    ["a number with more bytes than it needs", [0x83, 0, 2, 1, 2, ...A]],
    ["a length with more bytes than it needs", [3, 2, 1, 2, 0x81, 0, 0x61]],
    ["a session above 2^53", [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f, 2, 1, 2, ...A]],
    ["sequence 0 in a session", [3, 0, 0, 2, ...A]],
    ["doneBelow above the sequence", [3, 2, 3, 2, ...A]],
    ["an empty key", [3, 2, 1, 2, 0]],
    ["a key that is not UTF-8", [3, 2, 1, 2, 2, 0xc3, 0x28]],
    ["half a surrogate pair in UTF-8", [3, 2, 1, 2, 3, 0xed, 0xa0, 0x80]],
    ["a compare-and-set whose value is neither there nor absent", [3, 2, 1, 3, ...A, 0, 2]],
    ["a lease time of 99 ms", [3, 2, 1, 4, ...A, ...A, 99]],
    ["a lease time of more than a day", [3, 2, 1, 4, ...A, ...A, 0x81, 0xb8, 0x99, 0x29]],
    ["opening session 0", [0, 0, 0, 0, 0]],
    ["removing raftId 0", [0, 0, 0, 9, 0]],
    ["a member with an unknown status", [0, 0, 0, 8, 1, ...A, 0, ...A, 3, 0]],
    ["a member without a name", [0, 0, 0, 8, 1, 0, 0, ...A, 0, 0]],
    ["a member whose name has a newline", [0, 0, 0, 8, 1, 2, 0x61, 0x0a, 0, ...A, 0, 0]],
    ["a member whose witness flag is 2", [0, 0, 0, 8, 1, ...A, 0, ...A, 0, 2]],
  ])("decodeEnvelope() refuses %s", (_, bytes) => {
    expect(decoded(Uint8Array.from(DELETE))).toBeDefined();
    expect(decoded(Uint8Array.from([0, 0, 0, 8, 1, ...A, 0, ...A, 2, 1]))).toBeDefined();
    expect(decoded(Uint8Array.from(bytes))).toBeUndefined();
  });

  test("a command with an oversized key is still decoded, and its result is `too-large`", () => {
    const key = "k".repeat(1_048_576);
    expect(new Replica().result({ kind: "delete", key })?.kind).toBe("too-large");
  });

  test.each<[string, Envelope]>([
    ["a key with half a surrogate pair", envelope({ kind: "delete", key: "a\ud800" })],
    ["an empty key", envelope({ kind: "delete", key: "" })],
    ["an infinite lease time", envelope({ kind: "renew-lease", name: "n", token: 1, ttlMs: Infinity })],
    [
      "a negative expected revision",
      envelope({ kind: "compare-and-set", key: "a", expected: -1, value: null }),
    ],
    ["a lease time of zero", envelope({ kind: "renew-lease", name: "n", token: 1, ttlMs: 0 })],
    [
      "a nodeId that is too long",
      envelope({ kind: "set-member", member: member(1, { nodeId: "x".repeat(129) }) }),
    ],
    ["sequence 0 in a session", { ...envelope({ kind: "delete", key: "a" }), sequence: 0, doneBelow: 0 }],
  ])("encodeEnvelope() refuses %s", (_, sent) => {
    expect(() => encodeEnvelope(sent)).toThrow(FlotillaError);
  });
});

describe("entries that are not commands", () => {
  const NOTHING: Applied = {
    envelope: undefined,
    result: undefined,
    repeated: false,
    change: undefined,
  };

  test("a log entry that cannot be decoded has no result and changes nothing", () => {
    const replica = new Replica();
    replica.apply({ kind: "open-session", session: 3 });
    replica.set("a", "1");
    const before = replica.restored();
    const changes = fc.array(fc.nat(), { minLength: 1, maxLength: 3 });
    fc.assert(
      fc.property(envelopes, changes, (sent, changed) => {
        const bytes = mutated(encodeEnvelope(sent), changed);
        if (bytes.byteLength === 0 || decoded(bytes) !== undefined) return;
        expect(replica.take(bytes)).toEqual(NOTHING);
      }),
      { numRuns: scale(1_000, 10_000) },
    );
    expect(replica.equals(before)).toBe(true);
  });

  test("an empty entry (Raft's own no-op) has no result", () => {
    const replica = new Replica();
    expect(replica.take(new Uint8Array())).toEqual(NOTHING);
  });
});
