/**
 * Translates commands and states from the first storage format, which encoded them as positional CBOR with text
 * as byte strings. The translation is deterministic, so nodes that migrate separately keep equal logs.
 */
import { type Bytes, fromUtf8, getUint32 } from "../../lib/bytes.ts";
import { decodeCbor } from "../../lib/codec/cbor.ts";
import { FlotillaError } from "../../lib/errors.ts";
import { asBoolean, asBytes, asList, asTuple, asWhole, wrong } from "../../lib/codec/shape.ts";
import { type Command, encodeEnvelope, type MemberRecord } from "../state/commands.ts";
import { STATE_BYTES_MAX } from "../state/limits.ts";
import type { Result } from "../state/results.ts";
import { decodeSnapshot, encodeFields, type SnapshotFields } from "../state/snapshot.ts";

type Row = readonly unknown[];

const STATUSES = ["up", "down", "draining"] as const;
const LENGTH_BYTES = 4;

/** Whether `state` has the first format. It begins with the length of a page, and later ones with their number. */
export function isFirstFormat(state: Uint8Array): boolean {
  return state[0] === 0;
}

/** Translates the data of a log entry. Throws `malformed`. */
export function translateEntry(data: Uint8Array): Uint8Array {
  if (data.byteLength === 0) return data;
  const [session, sequence, doneBelow, code, ...fields] = asList(decodeCbor(data), "an entry");
  return encodeEnvelope({
    session: asNumber(session),
    sequence: asNumber(sequence),
    doneBelow: asNumber(doneBelow),
    command: commandOf(code, fields),
  });
}

/** Translates the state in a snapshot. Throws `malformed`. */
export function translateState(state: Uint8Array): Bytes {
  const pages = new Pages(state);
  const [format, clusterId, lineage, revision, lastToken, everGranted, ...counts] = asTuple(
    pages.row(),
    12,
    "the head of a snapshot",
  );
  if (format !== 1) throw wrong("the format 1 in a snapshot", format);
  const [keys, leases, sessions, ended, members, removed] = counts;
  // The properties are evaluated in the order in which the file has them.
  const translated = encodeFields({
    clusterId: asUtf8(clusterId),
    lineage: asList(lineage, "a lineage").map(asUtf8),
    revision: asNumber(revision),
    lastToken: asNumber(lastToken),
    everGranted: asBoolean(everGranted, "a flag"),
    values: valuesOf(pages, asNumber(keys)),
    leases: pages.rows(leases).map(([name, holder, token, ttlMs, renewedAt]) => ({
      name: asUtf8(name),
      holder: asUtf8(holder),
      token: asNumber(token),
      ttlMs: asNumber(ttlMs),
      renewedAt: asNumber(renewedAt),
    })),
    sessions: pages.rows(sessions).map(([id, floor, results]) => ({
      id: asNumber(id),
      floor: asNumber(floor),
      results: asList(results, "results").map((each) => {
        const [sequence, ...result] = asList(each, "a result");
        return { sequence: asNumber(sequence), result: resultOf(result) };
      }),
    })),
    endedSessions: pages.rows(ended).map(([id]) => asNumber(id)),
    members: pages.rows(members).map(memberOf),
    removedMembers: pages.rows(removed).map(([raftId]) => asNumber(raftId)),
    capabilities: [],
  });
  pages.end();
  decodeSnapshot(translated);
  return translated;
}

/** Code 2 closed a session, but no release proposed it. */
function commandOf(code: unknown, fields: Row): Command {
  const [first, second, third] = fields;
  switch (code) {
    case 1:
      return { kind: "open-session", session: asNumber(first) };
    case 3:
      return { kind: "set", key: asUtf8(first), value: asBytes(second, "a value") };
    case 4:
      return { kind: "delete", key: asUtf8(first) };
    case 5: {
      const value = third === null ? null : asBytes(third, "a value");
      return { kind: "compare-and-set", key: asUtf8(first), expected: asNumber(second), value };
    }
    case 6:
      return { kind: "acquire-lease", name: asUtf8(first), holder: asUtf8(second), ttlMs: asNumber(third) };
    case 7:
      return { kind: "renew-lease", name: asUtf8(first), token: asNumber(second), ttlMs: asNumber(third) };
    case 8:
      return { kind: "release-lease", name: asUtf8(first), token: asNumber(second) };
    case 9:
      return {
        kind: "expire-lease",
        name: asUtf8(first),
        token: asNumber(second),
        renewedAt: asNumber(third),
      };
    case 10:
      return { kind: "set-member", member: memberOf(fields) };
    case 11:
      return { kind: "remove-member", raftId: asNumber(first) };
    default:
      throw wrong("the code of a command", code);
  }
}

function resultOf([code, first, second]: Row): Result {
  switch (code) {
    case 0:
      return { kind: "done", revision: asNumber(first) };
    case 1:
      return { kind: "not-found" };
    case 2:
      return { kind: "conflict", revision: asNumber(first) };
    case 3:
      return { kind: "leased", token: asNumber(first), ttlMs: asNumber(second) };
    case 4:
      return { kind: "held", holder: asUtf8(first), token: asNumber(second) };
    case 5:
      // The first format kept only a message. The process that asked has ended, so nobody reads the numbers.
      return { kind: "too-large", what: "whole state", size: 0, max: STATE_BYTES_MAX };
    case 6:
      return { kind: "session-expired" };
    default:
      throw wrong("the code of a result", code);
  }
}

function memberOf([raftId, nodeId, publicUrl, incarnation, status, witness]: Row): MemberRecord {
  return {
    raftId: asNumber(raftId),
    nodeId: asUtf8(nodeId),
    publicUrl: publicUrl === null ? null : asUtf8(publicUrl),
    incarnation: asUtf8(incarnation),
    status: STATUSES[asWhole(status, 0, STATUSES.length - 1, "a status")] as MemberRecord["status"],
    witness: asBoolean(witness, "a flag"),
  };
}

/**
 * Reads the map. A row has many keys: their joined text, their lengths in UTF-16 code units, their revisions, the
 * revisions of their creation, and the lengths of their values. The values follow the row's page.
 */
function valuesOf(pages: Pages, count: number): SnapshotFields["values"] {
  const values: SnapshotFields["values"][number][] = [];
  while (values.length < count) {
    const [joined, units, revisions, , lengths] = asTuple(pages.row(), 5, "values");
    const keys = asUtf8(joined);
    let end = 0;
    for (const [at, length] of asList(units, "lengths of keys").entries()) {
      values.push({
        key: keys.slice(end, end += asNumber(length)),
        revision: asNumber(asList(revisions, "revisions")[at]),
        value: pages.raw(asNumber(asList(lengths, "lengths of values")[at])),
      });
    }
  }
  return values;
}

/** Reads pages: each is a length in four bytes and a CBOR list of rows. Raw bytes may stand between pages. */
class Pages {
  readonly #bytes: Uint8Array;
  #at = 0;
  /** The unread rows of the current page, last first. */
  #rows: unknown[] = [];

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
  }

  row(): Row {
    if (this.#rows.length === 0) {
      const page = this.raw(getUint32(this.raw(LENGTH_BYTES), 0));
      this.#rows = asList(decodeCbor(page), "a page").toReversed();
    }
    return asList(this.#rows.pop(), "a row");
  }

  rows(count: unknown): Row[] {
    return Array.from({ length: asWhole(count, 0, this.#bytes.byteLength, "a count") }, () => this.row());
  }

  raw(length: number): Bytes {
    if (length > this.#bytes.byteLength - this.#at) {
      throw new FlotillaError("malformed", "its snapshot ends too early");
    }
    return new Uint8Array(this.#bytes.subarray(this.#at, this.#at += length));
  }

  end(): void {
    if (this.#at === this.#bytes.byteLength && this.#rows.length === 0) return;
    throw new FlotillaError("malformed", "its snapshot continues after its end");
  }
}

function asNumber(value: unknown): number {
  return asWhole(value, 0, Number.MAX_SAFE_INTEGER, "a number");
}

function asUtf8(value: unknown): string {
  return fromUtf8(asBytes(value, "text"));
}
