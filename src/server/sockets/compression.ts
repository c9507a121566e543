/** What the option `compress` (`permessage-deflate`, RFC 7692) has in common on all runtimes. */
import { systemClock } from "../../lib/clock.ts";
import { Scheduler } from "../../lib/load/scheduler.ts";

/** The lengths of the messages that are compressed. Shorter ones gain little, and longer ones would block the node. */
const COMPRESSED_LENGTHS = { min: 256, max: 262_144 } as const;
/** How long a process compresses in one turn. Further messages leave as they are. */
const COMPRESSING_MS_MAX = 20;
/** On Bun, how many bytes the clients that may compress can send in one turn, together and, beyond that, each. */
const INFLATED_BYTES_MAX = 64 * 1_048_576;
const OWN_INFLATED_BYTES = 524_288;

let turn = { number: -1, compressingMs: 0, inflatedBytes: 0, inflatedBy: new WeakMap<object, number>() };

export function isWorthCompressing({ length }: string | Uint8Array): boolean {
  return length >= COMPRESSED_LENGTHS.min && length <= COMPRESSED_LENGTHS.max;
}

/** Returns the result of `compress`, or undefined without calling it if `data` should leave as it is. */
export function compressing<Result>(data: string | Uint8Array, compress: () => Result): Result | undefined {
  if (!isWorthCompressing(data) || thisTurn().compressingMs >= COMPRESSING_MS_MAX) return undefined;
  const startedAt = systemClock.now(), result = compress();
  turn.compressingMs += systemClock.now() - startedAt;
  return result;
}

/**
 * Counts a message that Bun may have inflated, and returns whether its client must be closed. Bun inflates all that it
 * has read without a pause, and one read can hold hundreds of megabytes.
 */
export function inflatesTooMuch(client: object, bytes: number): boolean {
  const { inflatedBy } = thisTurn();
  if ((turn.inflatedBytes += bytes) <= INFLATED_BYTES_MAX) return false;
  const ownBytes = (inflatedBy.get(client) ?? 0) + bytes;
  inflatedBy.set(client, ownBytes);
  return ownBytes > OWN_INFLATED_BYTES;
}

/** Whether a handshake's `Sec-WebSocket-Extensions` allows the frames that all clients of a room share. */
export function allowsSharedFrames(extensions: string | undefined): boolean {
  return extensions?.includes("permessage-deflate") === true &&
    !/server_max_window_bits(?!="?15)/.test(extensions);
}

function thisTurn(): typeof turn {
  const number = Scheduler.of(systemClock).turn;
  if (turn.number !== number) {
    turn = { number, compressingMs: 0, inflatedBytes: 0, inflatedBy: new WeakMap() };
  }
  return turn;
}
