import { utf8Length } from "../../lib/codec/utf8_length.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";

export const LOG_NAME_BYTES_MAX = 512;
/** The adapter for Socket.IO creates these logs when it starts, and they only matter to running servers. */
export const SOCKET_IO_PREFIX = "socket.io/";

/** Throws `invalid-option` unless `name` is a valid name of a log. Such a name is also a path in a URL. */
export function checkLogName(name: unknown): asserts name is string {
  if (
    typeof name === "string" && name.length <= LOG_NAME_BYTES_MAX && name.isWellFormed() &&
    !/\p{Cc}|(^|\/)\.{0,2}(\/|$)/u.test(name) && utf8Length(name) <= LOG_NAME_BYTES_MAX
  ) return;
  const rule = `use a name such as "answers/123", of at most ${LOG_NAME_BYTES_MAX} bytes, ` +
    "without control characters, and without a part that is empty, . or ..";
  throw new FlotillaError("invalid-option", `cannot use the log ${shown(name)}: ${rule}`);
}
