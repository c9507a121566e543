/** Carries the error of a handler back to the node that has called it. Only the code and the message travel. */
import type { ByteReader, ByteWriter } from "../../lib/codec/varint.ts";
import { FlotillaError, knownErrorCode } from "../../lib/errors.ts";

export interface CarriedError {
  /** A later release may send a code that this one does not know. */
  readonly code: string;
  readonly message: string;
}

/** Throws anything but a `FlotillaError` again: that is a fault of the handler, which its own node must log. */
export function carriedError(thrown: unknown): CarriedError {
  if (!(thrown instanceof FlotillaError)) throw thrown;
  return { code: thrown.code, message: thrown.message };
}

export function errorOf({ code, message }: CarriedError): FlotillaError {
  return new FlotillaError(knownErrorCode(code), message);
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
