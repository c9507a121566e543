/** Tells the node that runs a consumer to end its pause, and perhaps to skip the event that fails alone. */
import { FlotillaError, shown } from "../../lib/errors.ts";
import { LEASE_TABLE } from "../log/backlogs.ts";
import { type Context, randomId } from "../leases/context.ts";
import { COMMAND, type Command, Notes } from "../leases/notes.ts";

/** Resolves when the lease table has the command. Rejects with `not-found`, `conflict` or `unsupported`. */
export async function giveCommand(context: Context, consumer: string, skipped?: string): Promise<void> {
  const { store, views } = context, id = randomId(context);
  const action = skipped === undefined ? "retry" : `skip the event ${shown(skipped)} of`;
  const refuse = (code: "not-found" | "conflict", why: string): never => {
    throw new FlotillaError(code, `cannot ${action} the consumer ${shown(consumer)}: ${why}`);
  };
  for (;;) {
    const notes = new Notes(await views.leaseTable(true)), before = notes.commandOf(consumer);
    if (before.id === id || (skipped !== undefined && before.skipped === skipped)) return;
    if (!notes.consumers.has(consumer)) refuse("not-found", "there is none; flotilla consumers lists them");
    const event = notes.failureOf(consumer)?.event;
    if (skipped !== undefined && event?.id !== skipped) {
      const instead = event ? `now, that is ${shown(event.id)}` : "now, none does";
      refuse("not-found", `only the event that fails alone can be skipped; ${instead}`);
    }
    if (skipped !== undefined && event?.type === "gap") {
      refuse("conflict", "a gap cannot be skipped; let the handler accept it");
    }
    const value = JSON.stringify({ id, skipped: skipped ?? before.skipped } satisfies Command);
    await store.write(LEASE_TABLE, { kind: "post", notes: [notes.change(COMMAND + consumer, value)] });
  }
}
