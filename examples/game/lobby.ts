/** Lists the tables at which somebody plays. Only they can tell it, because clients cannot make `serverCalls`. */
import { Actor, type ActorServerCalls } from "flotilla/actors";
import { defineEvents } from "flotilla/events";
import { z } from "zod";

const TABLES_SHOWN = 50;
export const CHECK_MS = 5_000;

const events = defineEvents({
  serverCalls: { report: { input: z.object({ table: z.string(), players: z.int() }) } },
});

export class Lobby extends Actor<typeof events> {
  static events = events;
  override readonly kind = "lobby";

  serverCalls: ActorServerCalls<typeof events> = {
    report: ({ table, players }) => {
      if (players > 0) this.storage.set(table, players);
      else this.storage.delete(table);
    },
  };

  /** Without a parameter, it is computed once for all visitors. */
  view() {
    const tables = this.storage.keys().slice(0, TABLES_SHOWN);
    return tables.map((table) => ({ table, players: this.storage.get<number>(table) ?? 0 }));
  }

  override onConnect(): void {
    this.setAlarm(this.now());
  }

  /** A table that is erased cannot report that. So the lobby looks for itself while it has visitors, which starts no table. */
  override async onAlarm(): Promise<void> {
    for (const { table } of this.view()) {
      if (await this.actors.get("game", table).storage() === undefined) this.storage.delete(table);
    }
    if (this.getConnections().length > 0) this.setAlarm(this.now() + CHECK_MS);
  }
}
