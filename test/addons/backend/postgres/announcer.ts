/** An application that writes rows together with their publications. Some transactions commit late, and some roll back. */
import { setTimeout as sleep } from "node:timers/promises";
import { transaction } from "../../../../examples/postgres/database.ts";
import { ROOMS } from "./users.ts";

export class Announcer {
  /** The texts of the transactions with a known outcome. One that has lost its connection may have either. */
  committed = new Set();
  rolledBack = new Set();
  late = 0;
  #count = 0;
  #pool;

  constructor(pool) {
    this.#pool = pool;
  }

  /** A late transaction takes its id in the outbox, and commits after the reader has published higher ones. */
  async announce(dice, { isLate }) {
    const room = dice.pick(ROOMS), text = `announced ${this.#count++}`, rollsBack = dice.below(5) === 0;
    const delayMs = isLate ? 500 + dice.below(2_500) : 0;
    await transaction(this.#pool, async (db) => {
      await db.query("INSERT INTO announcements (room, text) VALUES ($1, $2)", [room, text]);
      await db.query("SELECT flotilla_publish($1, $2)", [room, text]);
      await sleep(delayMs);
      if (!rollsBack) return;
      this.rolledBack.add(text);
      throw new Error("the application rolls back");
    }).then(() => {
      this.committed.add(text);
      if (isLate) this.late++;
    }, () => {});
  }
}
