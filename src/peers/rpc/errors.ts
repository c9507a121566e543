/** Carries the error of a handler back to the node that has called it. */
import type { ByteReader, ByteWriter } from "../../lib/codec/varint.ts";
import { type ErrorReason, FlotillaError, knownErrorCode, MOVED, RESTORING } from "../../lib/errors.ts";

/** Nodes of 0.6.0 know an actor that needs a later class by these words. */
export const OLDER_CLASS = "a class of version";

export interface CarriedError {
  /** A later release may send a code that this one does not know. */
  readonly code: string;
  readonly message: string;
  readonly reason?: ErrorReason | undefined;
}

/** Throws anything but a `FlotillaError` again: that is a fault of the handler, which its own node must log. */
export function carriedError(thrown: unknown): CarriedError {
  if (!(thrown instanceof FlotillaError)) throw thrown;
  const { code, message, reason } = thrown;
  return reason === undefined ? { code, message } : { code, message, reason };
}

export function errorOf({ code, message, reason = reasonIn(code, message) }: CarriedError): FlotillaError {
  return new FlotillaError(knownErrorCode(code), message, { reason });
}

/** The binary frames have no room for a reason, and a node of 0.6.0 sends none. These are the ones on which nodes act. */
function reasonIn(code: string, message: string): ErrorReason | undefined {
  if (code === "unsupported") return message.includes(OLDER_CLASS) ? "older-class" : undefined;
  if (message.endsWith(MOVED)) return "moved";
  return message.endsWith(RESTORING) ? "restoring" : undefined;
}

export function writeError(writer: ByteWriter, { code, message }: CarriedError): void {
  writer.text(code);
  writer.text(message);
}

/** Throws `malformed`. */
export function readError(reader: ByteReader, textBytesMax: number): CarriedError {
  const code = reader.text(textBytesMax);
  return { code, message: reader.text(textBytesMax) };
}
