/** The results of commands. A command has the same result on every node, and that result never changes. */
import { type Codec, oneOf, union, whole } from "../../lib/codec/codec.ts";
import { HOLDER, TOKEN, TTL_MS } from "./fields.ts";

/** The quantities that have a limit. `members` and `leases` are counts; the rest are sizes in bytes. */
const LIMITED = ["key", "value", "lease name", "lease holder", "whole state", "leases", "members"] as const;

export type Result =
  /** The command succeeded. `revision` is the map's revision afterwards. */
  | { readonly kind: "done"; readonly revision: number }
  /**
   * There was nothing to change: the key to delete does not exist; the lease is not held, has another token
   * or was renewed in the meantime; or `set-member` names a removed member.
   */
  | { readonly kind: "not-found" }
  /** Compare-and-set failed. `revision` is that of the key's last change; 0 if the key does not exist. */
  | { readonly kind: "conflict"; readonly revision: number }
  /** The lease was acquired, or renewed with the same token. */
  | { readonly kind: "leased"; readonly token: number; readonly ttlMs: number }
  /** Another holder has the lease. */
  | { readonly kind: "held"; readonly holder: string; readonly token: number }
  /** The command would have exceeded a limit, so nothing changed. */
  | {
    readonly kind: "too-large";
    readonly what: (typeof LIMITED)[number];
    readonly size: number;
    readonly max: number;
  }
  /** The command's session was never opened, or was evicted as the least recently used. */
  | { readonly kind: "session-expired" }
  /** A restore holds back the writes to the map. */
  | { readonly kind: "restoring" };

const REVISION = whole("a revision", 0);
const SIZE = whole("a size", 0);

export const RESULT: Codec<Result> = union("kind", {
  done: { revision: REVISION },
  "not-found": {},
  conflict: { revision: REVISION },
  leased: { token: TOKEN, ttlMs: TTL_MS },
  held: { holder: HOLDER, token: TOKEN },
  "too-large": { what: oneOf("limit", LIMITED), size: SIZE, max: SIZE },
  "session-expired": {},
  restoring: {},
});

/** Formats a `too-large` result as an error message. */
export function explainTooLarge({ what, size, max }: Result & { kind: "too-large" }): string {
  return what === "leases" || what === "members"
    ? `there would be ${size} ${what}, but at most ${max} are allowed`
    : `the ${what} would take ${size} bytes, but at most ${max} are allowed`;
}
