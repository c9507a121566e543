/** Applies the events of a consumer to the tables `messages`, `presence` and `gaps`. */
import type { Pool, PoolClient } from "pg";
import type { ConsumerEvent } from "../../mod.ts";
import { transaction } from "./database.ts";

type ChatEvent = ConsumerEvent<"message" | "deleted" | "online" | "offline">;

/**
 * Applies each event once. The ids commit together with the changes, so a batch that comes again, or late from a node
 * that was slow, can neither bring back a deleted message nor undo a newer `offline`.
 */
export function archive(pool: Pool, events: readonly ChatEvent[]): Promise<void> {
  return transaction(pool, async (db) => {
    const { rows } = await db.query<{ id: string }>(
      "INSERT INTO handled_events (id) SELECT unnest($1::text[]) ON CONFLICT DO NOTHING RETURNING id",
      [events.map(({ id }) => id)],
    );
    const fresh = new Set(rows.map(({ id }) => id));
    for (const event of events) if (fresh.delete(event.id)) await apply(db, event);
  });
}

function apply(db: PoolClient, event: ChatEvent): Promise<unknown> {
  const room = storable(event.channel), user = storable(event.userId), time = new Date(event.time);
  switch (event.type) {
    case "message": {
      const [text, bytes] = typeof event.data === "string"
        ? [storable(event.data), null]
        : [null, event.data];
      return db.query(
        `INSERT INTO messages (event_id, room, "offset", user_id, sent_at, text, bytes)
         VALUES ($1, $2, $3, $4, $5, $6, $7) ON CONFLICT DO NOTHING`,
        [event.id, room, event.offset, user, time, text, bytes],
      );
    }
    case "deleted":
      return event.offset === null
        ? db.query("DELETE FROM messages WHERE room = $1", [room])
        : db.query(`DELETE FROM messages WHERE room = $1 AND "offset" = $2`, [room, event.offset]);
    case "online":
    case "offline":
      return db.query(
        `INSERT INTO presence (user_id, is_online, since) VALUES ($1, $2, $3)
         ON CONFLICT (user_id) DO UPDATE SET is_online = $2, since = $3`,
        [user, event.type === "online", time],
      );
    case "gap":
      console.error(
        "events are missing, so the tables messages and presence may be wrong: see the table gaps",
      );
      return db.query("INSERT INTO gaps (noticed_at, dropped) VALUES ($1, $2)", [time, event.dropped]);
  }
}

/** PostgreSQL refuses NUL in text. One such message would fail its batch again and again, and block all later events. */
function storable(text: string | null): string | null {
  return text?.replaceAll("\0", "\uFFFD") ?? null;
}
