/** Lets a history recognize a publication that is repeated with the same `messageId`. */
import { Checksum } from "../../../lib/codec/checksum.ts";
import { FlotillaError, shown } from "../../../lib/errors.ts";
import type { Append, LatestAppend } from "../../../store/log/store.ts";
import type { Sender } from "../../router/publisher.ts";

type Once = NonNullable<Append["once"]>;

/** Each sender has its own ids. All servers count as one, also when they publish as a user. */
export function onceOf(messageId: string, sender: Sender | undefined, payload: Uint8Array): Once {
  const checksum = new Checksum();
  checksum.update(payload);
  const client = sender?.connectionId ? sender.userId ?? sender.connectionId : "";
  return { key: `${client}\n${messageId}`, checksum: checksum.value };
}

/** Returns the offset of the earlier publication. Throws `conflict` if that had other data. */
export function offsetOfRepeated(earlier: LatestAppend, { key, checksum }: Once, action: string): string {
  if (earlier.checksum === checksum) return earlier.offset;
  const messageId = shown(key.slice(key.indexOf("\n") + 1));
  const why =
    `the messageId ${messageId} was used for other data, at ${earlier.offset}; give each message its own id`;
  throw new FlotillaError("conflict", `cannot ${action}: ${why}`);
}
