/**
 * Inflates the messages of a client in place of the ws package, which would do it outside the scheduler and the rate
 * limit, even for a closed socket, and would keep a zlib stream for each client.
 */
import { Buffer } from "node:buffer";
import { constants, inflateRawSync } from "node:zlib";
import type { WebSocket } from "ws";
import type { Logger } from "../../lib/logger.ts";
import { CLOSE } from "../../lib/net/close_codes.ts";
import { warnOfMissingPart } from "../../lib/runtime/packages/private_parts.ts";
import { type ServerSocket, tooLongReason } from "./server_socket.ts";

/** RFC 6455, 7.4.1: the data of a message are invalid. */
const INVALID_DATA = 1007;
const NOTHING = Buffer.alloc(0);

interface Extension {
  /** Called for each frame of a compressed message. The package reads the next one after the call of `done`. */
  decompress(data: Buffer, isLast: boolean, done: (error: null, inflated: Buffer) => void): void;
}

/** The client must have agreed to compress each message on its own. */
export function inflateFor(
  socket: ServerSocket,
  webSocket: WebSocket,
  bytesMax: number,
  logger: Logger,
): void {
  const { _extensions: extensions } = webSocket as { _extensions?: Record<string, Extension | undefined> };
  const extension = extensions?.["permessage-deflate"];
  if (typeof extension?.decompress !== "function") {
    return warnOfMissingPart(logger, "the extensions of the ws package", "inflating is not limited");
  }
  // The package limits their total length.
  const fragments: Buffer[] = [];
  extension.decompress = (data, isLast, done) => {
    if (data.length > 0) fragments.push(isLast ? data : Buffer.from(data));
    if (!isLast) return queueMicrotask(() => done(null, NOTHING));
    const compressed = Buffer.concat(fragments.splice(0));
    void socket.inflate(() => inflated(socket, compressed, bytesMax)).then((bytes) =>
      done(null, bytes ?? NOTHING)
    );
  };
}

/** Closes the socket if the message is too long or invalid. */
function inflated(socket: ServerSocket, compressed: Buffer, bytesMax: number): Buffer {
  try {
    return inflateRawSync(compressed, { finishFlush: constants.Z_SYNC_FLUSH, maxOutputLength: bytesMax });
  } catch (thrown) {
    if (thrown instanceof RangeError) socket.close(CLOSE.tooLarge, tooLongReason(bytesMax));
    else socket.close(INVALID_DATA, "a message cannot be inflated");
    return NOTHING;
  }
}
