/**
 * Splits long frames into parts and sends them. The parts use the same link queue as the application's
 * streams. The bytes in flight are capped, so that a large snapshot does not starve those streams.
 */
import { type Bytes, joinBytes } from "../../lib/bytes.ts";
import { FlotillaError } from "../../lib/errors.ts";
import { CONTROL, type Session, STREAMS } from "../../peers/link/contract.ts";
import { encodeFrame, type RaftFrame } from "./frames.ts";

/** Bytes in one part. Shorter frames are sent whole. */
export const PART_BYTES = 65_536;
/** The maximum number of unacknowledged bytes in flight for one multipart frame. */
const WINDOW_BYTES = 1_048_576;
/**
 * Maximum number of concurrent multipart transfers from one peer. Two are enough: one for a `welcome` frame
 * and one for a leader's snapshot.
 */
const INCOMING_MAX = 2;

interface Outgoing {
  readonly id: number;
  readonly session: Session;
  readonly kind: RaftFrame["kind"];
  readonly bytes: Bytes;
  sent: number;
  /** Bytes that the receiver has acknowledged. */
  taken: number;
}

interface Incoming {
  readonly parts: Bytes[];
  taken: number;
}

export class Transfers {
  readonly #port: number;
  #lastId = 0;
  readonly #outgoing = new Set<Outgoing>();
  /** The incomplete frames, by session and then by id. */
  readonly #incoming = new Map<Session, Map<number, Incoming>>();

  constructor(port: number) {
    this.#port = port;
  }

  /** Sends an encoded frame, unless an earlier one of the same kind is still in flight in this session. */
  send(session: Session, kind: RaftFrame["kind"], bytes: Bytes): void {
    for (const other of this.#outgoing) if (other.session === session && other.kind === kind) return;
    const transfer: Outgoing = { id: ++this.#lastId, session, kind, bytes, sent: 0, taken: 0 };
    this.#outgoing.add(transfer);
    this.#continue(transfer);
  }

  /** Continues transfers that stopped because the queue of their link was full. */
  resume(): void {
    for (const transfer of this.#outgoing) this.#continue(transfer);
  }

  /** Handles an acknowledgement from the receiver. */
  taken(session: Session, { id, bytes }: RaftFrame & { kind: "taken" }): void {
    for (const transfer of this.#outgoing) {
      if (transfer.id !== id || transfer.session !== session) continue;
      transfer.taken = bytes;
      this.#continue(transfer);
    }
  }

  /**
   * Handles one part of a long frame. Returns the whole frame after the last part, else undefined. Throws
   * `malformed`.
   */
  receive(session: Session, { id, total, content }: RaftFrame & { kind: "part" }): Bytes | undefined {
    const open = this.#incoming.get(session) ?? new Map<number, Incoming>();
    this.#incoming.set(session, open);
    const transfer = open.get(id) ?? { parts: [], taken: 0 };
    open.set(id, transfer);
    transfer.parts.push(content);
    transfer.taken += content.byteLength;
    if (open.size > INCOMING_MAX || content.byteLength === 0 || transfer.taken > total) {
      throw new FlotillaError(
        "malformed",
        `invalid part of a Raft frame: the part has ${content.byteLength} bytes, ${transfer.taken} of ${total} bytes have arrived, and this peer has ${open.size} incomplete frames`,
      );
    }
    session.send(CONTROL, this.#port, encodeFrame({ kind: "taken", id, bytes: transfer.taken }));
    if (transfer.taken < total) return undefined;
    open.delete(id);
    return joinBytes(transfer.parts);
  }

  down(session: Session): void {
    this.#incoming.delete(session);
    for (const transfer of this.#outgoing) if (transfer.session === session) this.#outgoing.delete(transfer);
  }

  #continue(transfer: Outgoing): void {
    const { id, session, bytes } = transfer, total = bytes.byteLength;
    while (transfer.sent < total && transfer.sent < transfer.taken + WINDOW_BYTES) {
      const content = bytes.subarray(transfer.sent, transfer.sent + PART_BYTES);
      const part = encodeFrame({ kind: "part", id, total, content });
      if (session.send(STREAMS, this.#port, part) !== "sent") return;
      transfer.sent += content.byteLength;
    }
    if (transfer.taken >= total) this.#outgoing.delete(transfer);
  }
}
