/** Erases events from the backlogs. One search runs at a time, for all calls that have waited for it. */
import { FlotillaError } from "../../lib/errors.ts";
import { Scheduler } from "../../lib/load/scheduler.ts";
import { LEASE_TABLE, QUIETLY, shardOf } from "../log/backlogs.ts";
import { decodeEntry } from "../log/entry.ts";
import { decodeEvent, homeOf, isPresence, KINDS } from "../log/events.ts";
import { type Context, randomId } from "../leases/context.ts";
import { allOf } from "./context.ts";
import type { EventSummary } from "./contract.ts";
import { COMMAND, type Command, FAILURE, Notes } from "../leases/notes.ts";

const PAGE = { limit: 500, bytesMax: 262_144 };
const SEARCHES = 32;

/** All events of a user, or the messages of a channel, or one of them. */
export type Unwanted = { readonly userId: string } | {
  readonly channel: string;
  readonly offset?: string | undefined;
};

export class Redaction {
  readonly #context: Context;
  #latest: Promise<unknown> = Promise.resolve();
  #next: { readonly unwanted: Unwanted[]; readonly done: Promise<void> } | undefined;

  constructor(context: Context) {
    this.#context = context;
  }

  /** Rejects with the errors of the store. */
  erase(unwanted: Unwanted): Promise<void> {
    if (this.#next === undefined) {
      const all: Unwanted[] = [];
      const done = this.#latest.then(() => {
        this.#next = undefined;
        return this.#searchAll(all);
      });
      this.#latest = done.catch(() => {});
      this.#next = { unwanted: all, done };
    }
    this.#next.unwanted.push(unwanted);
    return this.#next.done;
  }

  async #searchAll(all: readonly Unwanted[]): Promise<void> {
    const { consumers, shards } = new Notes(await this.#context.views.leaseTable(true));
    const touched = [
      ...new Set(
        all.flatMap((each) =>
          "userId" in each
            ? allOf(shards)
            : shardOf(homeOf({ kind: KINDS.kept, channel: each.channel, text: "" }), shards)
        ),
      ),
    ];
    const keys = new Set(
      all.map((each) => "userId" in each ? each.userId : `${each.offset ?? ""}\0${each.channel}`),
    );
    const hasMessage = (channel: string, offset: string): boolean =>
      keys.has(`\0${channel}`) || keys.has(`${offset}\0${channel}`);
    const isUnwanted = (bytes: Uint8Array): boolean => {
      const { kind, channel, text, rest } = decodeEvent(bytes);
      if (isPresence(kind)) return keys.has(text);
      return (kind === KINDS.kept || kind === KINDS.passed) &&
        (hasMessage(channel, text) || keys.has(decodeEntry(rest).userId));
    };
    for (const consumer of consumers.keys()) {
      for (let at = 0; at < touched.length; at += SEARCHES) {
        await Promise.all(
          touched.slice(at, at + SEARCHES).map((shard) => this.#search(shard, consumer, isUnwanted)),
        );
      }
    }
    if (consumers.size === 0) return;
    await this.#forgetFailures(({ type, channel, userId, offset }) =>
      keys.has(userId ?? "") || (type === "message" && hasMessage(channel ?? "", offset ?? ""))
    );
  }

  /** A failure names its event, and may quote it. The command makes the runner look again, and forget it too. */
  async #forgetFailures(wasErased: (event: EventSummary) => boolean): Promise<void> {
    const { store, views } = this.#context, leaseTable = new Notes(await views.leaseTable(true));
    const notes = [...leaseTable.consumers.keys()].flatMap((name) => {
      const event = leaseTable.failureOf(name)?.event;
      if (!event || !wasErased(event)) return [];
      const command: Command = { ...leaseTable.commandOf(name), id: randomId(this.#context) };
      return [
        leaseTable.change(FAILURE + name, ""),
        leaseTable.change(COMMAND + name, JSON.stringify(command)),
      ];
    });
    if (notes.length > 0) await store.write(LEASE_TABLE, { kind: "post", notes });
  }

  /** Looks at as many events as the backlog has now, because later ones may come faster than they are read. */
  async #search(shard: number, consumer: string, isUnwanted: (event: Uint8Array) => boolean): Promise<void> {
    const { store, views, clock } = this.#context, scheduler = Scheduler.of(clock);
    const { backlogs } = await views.census({ shard, withHolders: false });
    for (let after = "", left = backlogs.find((each) => each.consumer === consumer)?.events ?? 0; left > 0;) {
      const { start, events, end } = await views.pending({ ...PAGE, shard, consumer, after });
      if (end === start) return;
      const cursors = events.filter(({ bytes }) => isUnwanted(bytes)).map(({ cursor }) => cursor);
      if (
        cursors.length > 0 &&
        (await store.write(QUIETLY, { kind: "redact", shard, consumer, cursors })).outcome !== "done"
      ) {
        throw new FlotillaError(
          "unavailable",
          "cannot erase from a backlog: the store has changed; repeat the call",
        );
      }
      [after, left] = [end, left - events.length];
      scheduler.spend(2 * events.length);
      await scheduler.pause();
    }
  }
}
