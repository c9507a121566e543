import type { ByteBudget } from "../../lib/byte_budget.ts";
import { utf8 } from "../../lib/bytes.ts";
import type { Clock, Timer } from "../../lib/clock.ts";
import { FlotillaError } from "../../lib/errors.ts";
import { Scheduler } from "../../lib/load/scheduler.ts";
import { memberJson, type StoredMember } from "../../protocol/members.ts";

/** How many members are encoded at a time. */
const CHUNK_MEMBERS = 128;
/** The memory of a listed member in bytes, without its `info`. */
const MEMBER_BYTES = 200;
/** A reader that takes no chunk for this many ms loses its list. */
const STALL_MS = 30_000;

/**
 * Returns `members` as a JSON array between two texts. Encodes only as fast as the reader reads, and counts the
 * list in `account` until then. Throws `backpressure` if the account is full.
 */
export function listStream(
  members: readonly StoredMember[],
  { before, after }: { readonly before: string; readonly after: string },
  account: ByteBudget,
  clock: Clock,
): ReadableStream<Uint8Array> {
  let heldBytes = members.reduce((sum, { info }) => sum + MEMBER_BYTES + info.length, 0);
  if (!account.take(heldBytes)) {
    const why = "other callers are still reading long lists; try again later";
    throw new FlotillaError("backpressure", `cannot list the members: ${why}`);
  }
  let at = 0, stall: Timer | undefined;
  const end = (): void => {
    stall?.cancel();
    account.give(heldBytes);
    heldBytes = 0;
    members = [];
  };
  const watch = (controller: ReadableStreamDefaultController): void => {
    stall?.cancel();
    stall = clock.timer(STALL_MS, () => {
      end();
      controller.error(
        new FlotillaError("timeout", "cannot send the members: the caller does not read them"),
      );
    });
    stall.unref?.();
  };
  return new ReadableStream({
    start: watch,
    async pull(controller): Promise<void> {
      await Scheduler.of(clock).admit("request", controller, CHUNK_MEMBERS);
      const chunk = members.slice(at, at + CHUNK_MEMBERS).map(memberJson).join(",");
      const isLast = at + CHUNK_MEMBERS >= members.length;
      controller.enqueue(utf8(`${at === 0 ? `${before}[` : ","}${chunk}${isLast ? `]${after}` : ""}`));
      at += CHUNK_MEMBERS;
      if (!isLast) return watch(controller);
      end();
      controller.close();
    },
    cancel: end,
  });
}
