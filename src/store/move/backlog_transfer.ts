/** Copies what the frozen embedded store has besides its logs: the consumers, and the `once` keys of the histories. */
import { LEASE_TABLE, QUIETLY, type StoredEvent } from "../log/backlogs.ts";
import { bucketOf, BUCKETS } from "../log/buckets.ts";
import { arrivalOf, consumerOf, holdersOf, presenceIn } from "../embedded/backlog_heads.ts";
import { leaseTableOf, pendingOf } from "../embedded/backlog_views.ts";
import { type Head, ONCE_PREFIX } from "../embedded/head.ts";
import { decodeRemembered } from "../embedded/once_index.ts";
import { decodeEvent, encodeEvent, homeOf, KINDS } from "../log/events.ts";
import type { OnceKey } from "../redis/logs/move_target.ts";
import type { RedisLogStore } from "../redis/logs/store.ts";
import type { TransferContext } from "./transfer.ts";

/** How many events, presence records or keys are on their way at once, and about how many bytes. */
const ROUND_ITEMS = 4_000;
const ROUND_BYTES = 4_194_304;

type Context = Pick<TransferContext, "table" | "confirm"> & { readonly redisLogs: RedisLogStore };

/** Can be repeated, also by another leader. */
export async function copyConsumers(context: Context): Promise<void> {
  const { table, redisLogs, confirm } = context, target = redisLogs.moveTarget;
  if (table.backlogs.length === 0) return;
  const found = await Promise.all(Array.from({ length: BUCKETS }, (_, shard) => target.tokenOf(shard)));
  const old = new Map(
    (await redisLogs.archive.backlogs.leaseTable(true)).notes.map(({ key, value }) => [key, value]),
  );
  // A leader that is replaced after this point finds other tokens, so it cannot empty a shard that is in use.
  await confirm();
  const token = String(Math.max(...found.map(Number)) + 1);
  await Promise.all(found.map((expected, shard) => target.fill(shard, expected, { token })));
  for (const backlog of table.backlogs) await copyBacklog(context, backlog, token);
  const records = presenceIn(table);
  for (let at = 0; at < records.length; at += ROUND_ITEMS) {
    const round = records.slice(at, at + ROUND_ITEMS)
      .flatMap((presence) => holdersOf(presence).map((holder) => ({ holder, arrival: arrivalOf(presence) })));
    const parts = [...Map.groupBy(round, ({ holder }) => holder)].flatMap(([holder, held]) =>
      Array.from(
        Map.groupBy(held.map(({ arrival }) => arrival), (arrival) => bucketOf(homeOf(arrival))),
        ([shard, arrivals]) => target.fill(shard, token, { holder, arrivals: arrivals.map(encodeEvent) }),
      )
    );
    await Promise.all(parts);
  }
  const notes = leaseTableOf(table).notes.map((note) => ({ ...note, expected: old.get(note.key) ?? "" }));
  await redisLogs.write(LEASE_TABLE, { kind: "post", notes });
}

async function copyBacklog({ table, redisLogs }: Context, backlog: Head, token: string): Promise<void> {
  const consumer = consumerOf(backlog),
    query = { shard: 0, consumer, limit: ROUND_ITEMS, bytesMax: ROUND_BYTES };
  await redisLogs.write(QUIETLY, { kind: "enrol", consumer, terms: backlog.order as string });
  for (let after = "";;) {
    const { dropped, start, events, end } = pendingOf(table, { ...query, after });
    const gap = { kind: KINDS.gap, channel: consumer, text: `gap_${start}` };
    const all: Omit<StoredEvent, "cursor">[] = dropped === 0
      ? [...events]
      : [{ id: "", time: backlog.oldestAt, bytes: encodeEvent(gap) }, ...events];
    const byShard = Map.groupBy(all, ({ bytes }) => bucketOf(homeOf(decodeEvent(bytes))));
    await Promise.all(
      Array.from(byShard, ([shard, events]) => redisLogs.moveTarget.fill(shard, token, { consumer, events })),
    );
    if (end === start) return;
    after = end;
  }
}

export async function copyOnceKeys({ table, redisLogs }: Context): Promise<void> {
  let round: Promise<void>[] = [], count = 0;
  for (const head of table.all().filter(({ role }) => role === "once")) {
    const keys: OnceKey[] = [];
    table.blocks.visit(head, head.dropped + 1, head.count, (_, time, bytes) => {
      keys.push({ ...decodeRemembered(bytes), time });
      return true;
    });
    round.push(redisLogs.moveTarget.remember(head.name.slice(ONCE_PREFIX.length), keys));
    count += keys.length + 1;
    if (count < ROUND_ITEMS) continue;
    await Promise.all(round);
    [round, count] = [[], 0];
  }
  await Promise.all(round);
}
