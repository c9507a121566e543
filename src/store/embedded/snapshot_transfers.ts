/**
 * Sends the logs to peers that fetch them. A _snapshot transfer_ shows them as they were when it began, while this node
 * goes on. The peer asks for one piece at a time, so neither node needs more memory than a piece.
 */
import type { Bytes } from "../../lib/bytes.ts";
import type { Clock } from "../../lib/clock.ts";
import { BYTES, type Codec, encode, list, record } from "../../lib/codec/codec.ts";
import { ByteWriter } from "../../lib/codec/varint.ts";
import { FlotillaError } from "../../lib/errors.ts";
import type { Session } from "../../peers/link/contract.ts";
import type { StateMachineHost } from "../../raft/state_machine.ts";
import { type Calls, NOTHING, type Topic } from "../../peers/rpc/log_calls.ts";
import { NUMBER } from "./codecs.ts";
import { HEAD, type Head } from "./head.ts";
import { type Counters, FIRST_COUNTERS, type LogTable, type Receiver, withTermFloor } from "./table.ts";

const PIECE_BYTES = 262_144;
/** A transfer ends when it would have to keep more erased bytes. Its peer then begins again. */
const ERASED_BYTES_MAX = 32 * 1_048_576;
/** A transfer ends when its peer has not asked for so long, in ms. Raft keeps its entries for as long after the end. */
export const TRANSFER_MS = 10_000;

export interface Terms extends Pick<Counters, "termFloor"> {
  readonly counters: Counters;
  readonly snapshotBytes: number;
  readonly heads: number;
}

/** The entries from position `from` to `to` of the transfer's log with the number `head`. */
export interface Wanted {
  readonly head: number;
  readonly from: number;
  readonly to: number;
}

const action = "copy the logs of a peer";
const WANTED: Codec<Wanted> = record<Wanted>({ head: NUMBER, from: NUMBER, to: NUMBER });

export const OPEN: Topic<void, Terms> = {
  number: 0,
  action,
  argument: NOTHING,
  result: withTermFloor(record({ counters: FIRST_COUNTERS, snapshotBytes: NUMBER, heads: NUMBER })),
};
/** A piece of the snapshot, from the given byte on. */
export const SNAPSHOT: Topic<number, Uint8Array> = { number: 1, action, argument: NUMBER, result: BYTES };
/** Some encoded heads, from the given number on. */
export const HEADS: Topic<number, readonly Uint8Array[]> = {
  number: 2,
  action,
  argument: NUMBER,
  result: list(BYTES),
};
/** The first of the wanted entries, each as `time | length | bytes`. */
export const ENTRIES: Topic<readonly Wanted[], Uint8Array> = {
  number: 3,
  action,
  argument: list(WANTED),
  result: BYTES,
};
export const CLOSE: Topic<void, void> = { number: 4, action, argument: NOTHING, result: NOTHING };

interface SnapshotTransfer extends Receiver {
  readonly table: LogTable;
  readonly snapshot: Bytes;
  readonly heads: readonly Head[];
  /** The heads that have changed since the transfer began, as they were before. */
  readonly frozen: Map<Head, Bytes>;
  /** The entries that were erased since, by position. The peer needs them to execute the erasure as all others did. */
  readonly erased: Map<Head, Map<number, Uint8Array>>;
}

export class SnapshotTransfers {
  readonly #clock: Pick<Clock, "now">;
  readonly #transfers = new Map<Session, SnapshotTransfer>();
  /** For each recent receiver, the Raft index of its transfer, and when it last asked. */
  readonly #recent = new Map<Session, { readonly index: number; askedAt: number }>();

  constructor(
    calls: Calls,
    host: Pick<StateMachineHost, "snapshot">,
    table: () => LogTable,
    clock: Pick<Clock, "now">,
  ) {
    this.#clock = clock;
    calls.handle(OPEN, (_, from) => this.#open(from, table(), host.snapshot()));
    calls.handle(SNAPSHOT, (at, from) => this.#transferOf(from).snapshot.subarray(at, at + PIECE_BYTES));
    calls.handle(HEADS, (first, from) => headsOf(this.#transferOf(from), first));
    calls.handle(ENTRIES, (wanted, from) => entriesOf(this.#transferOf(from), wanted));
    calls.handle(CLOSE, (_, from) => this.#end(from));
  }

  /** See `StateMachine.transferredAt`. */
  get transferredAt(): number {
    return Math.min(...Array.from(this.#recent.values(), ({ index }) => index));
  }

  /** Ends the transfers that nobody uses. */
  beat(): void {
    for (const [session, { askedAt }] of this.#recent) {
      if (session.live && this.#clock.now() < askedAt + TRANSFER_MS) continue;
      this.#end(session);
      this.#recent.delete(session);
    }
  }

  endAll(): void {
    for (const session of this.#transfers.keys()) this.#end(session);
  }

  #open(session: Session, table: LogTable, snapshot: ReturnType<StateMachineHost["snapshot"]>): Terms {
    if (snapshot === undefined) {
      throw new FlotillaError("unavailable", `cannot ${action}: it has no current copy`);
    }
    this.#end(session);
    const frozen = new Map<Head, Bytes>(), heads = table.all();
    const freeze = (head: Head): void => void (frozen.has(head) || frozen.set(head, encode(HEAD, head)));
    const erased: SnapshotTransfer["erased"] = new Map();
    let erasedBytes = 0;
    const keep: Receiver["keep"] = (head, position, entry) => {
      erased.set(head, (erased.get(head) ?? new Map()).set(position, new Uint8Array(entry)));
      erasedBytes += entry.byteLength;
      // The table is in the middle of a change.
      if (erasedBytes > ERASED_BYTES_MAX) queueMicrotask(() => this.#end(session));
    };
    const transfer = { table, snapshot: snapshot.bytes, heads, frozen, erased, freeze, keep };
    table.receivers.add(transfer);
    this.#transfers.set(session, transfer);
    this.#recent.set(session, { index: snapshot.index, askedAt: this.#clock.now() });
    const counters = { ...table.counters };
    return { ...counters, counters, snapshotBytes: snapshot.bytes.byteLength, heads: heads.length };
  }

  #transferOf(session: Session): SnapshotTransfer {
    const transfer = this.#transfers.get(session), recent = this.#recent.get(session);
    if (transfer === undefined || recent === undefined) {
      throw new FlotillaError("unavailable", `cannot ${action}: its copy has changed`);
    }
    recent.askedAt = this.#clock.now();
    return transfer;
  }

  #end(session: Session): void {
    const transfer = this.#transfers.get(session);
    this.#transfers.delete(session);
    transfer?.table.receivers.delete(transfer);
    transfer?.table.returned();
  }
}

function headsOf({ heads, frozen }: SnapshotTransfer, first: number): Bytes[] {
  const piece: Bytes[] = [];
  for (let at = first, size = 0; at < heads.length && size < PIECE_BYTES; at++) {
    const head = heads[at] as Head, bytes = frozen.get(head) ?? encode(HEAD, head);
    piece.push(bytes);
    size += bytes.byteLength;
  }
  return piece;
}

function entriesOf({ table, heads, erased }: SnapshotTransfer, wanted: readonly Wanted[]): Bytes {
  const writer = new ByteWriter();
  try {
    for (const { head, from, to } of wanted) {
      if (writer.length >= PIECE_BYTES) break;
      const originals = erased.get(heads[head] as Head);
      table.blocks.visit(heads[head] as Head, from, to, (position, time, bytes) => {
        writer.varint(time);
        writer.bytes(originals?.get(position) ?? bytes);
        return writer.length < PIECE_BYTES;
      });
    }
  } catch (cause) {
    // With the code `storage-failed`, the receiver would take its own disk for broken.
    throw new FlotillaError("unavailable", `cannot ${action}: its disk has failed or is damaged`, { cause });
  }
  return writer.take();
}
