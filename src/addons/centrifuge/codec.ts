import { FlotillaError } from "../../lib/errors.ts";
import type { Frame } from "../../protocol/contract.ts";
import type { Command, Emulation, Reply } from "./schema.ts";

/** A client sends `connect` and all its subscriptions in one frame. */
export const FRAME_COMMANDS_MAX = 2_048;

/** One encoding of the protocol. Its functions are pure, and its decoders throw only `malformed`. */
export interface Codec {
  /** Cuts a frame into commands. What cannot be cut, or is beyond `FRAME_COMMANDS_MAX`, is the last one, which `command()` refuses. */
  readonly split: (frame: Frame) => readonly Frame[];
  readonly command: (one: Frame) => Command;
  /** Its `data` is a frame. */
  readonly emulation: (body: Frame) => Emulation;
  /** Returns an empty frame for no replies, which must not be sent. */
  readonly frame: (replies: readonly Reply[]) => Frame;
}

export function malformed(why: string): FlotillaError {
  return new FlotillaError("malformed", `cannot read a command: ${why}`);
}
