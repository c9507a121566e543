/** A row that a transaction commits, until both members of its room have it. PostgreSQL's own time does not count. */
import { readFileSync } from "node:fs";
import pg from "pg";
import { Postgres } from "../../../test/support/postgres.ts";
import { ROOT } from "../../../test/support/runtimes.ts";
import { several, textOf } from "../contract.ts";
import { relay } from "../floors.ts";
import { sdk } from "../members.ts";
import { openRoom } from "../rooms.ts";
import { LANES, type Row, row, type SetUp, TIMES } from "../row.ts";
import type { Sizes } from "../sizes.ts";

const COMMIT = "SELECT flotilla_publish(name, $2::text) FROM unnest($1::text[]) name, generate_series(1, $3)";

/** Each transaction has `times` rows for each of `width` rooms. */
function commit(bytes: number, width: number, times: number): SetUp {
  return async (site) => {
    const { url } = site.held.use(await Postgres.create());
    const pool = site.held.adopt(new pg.Pool({ connectionString: url }), (each) => each.end());
    await pool.query(readFileSync(`${ROOT}/sql/outbox.sql`, "utf8"));
    await site.askAll("startOutbox", url);
    site.held.defer(() => site.askAll("stopOutbox"));
    const rooms = await several(width, () => openRoom(site, { join: sdk(), prefix: "kept:", bytes }));
    const values = [rooms.map(({ name }) => name), textOf(bytes), times];
    return async () => {
      const committed = pool.query(COMMIT, values);
      await Promise.all(rooms.map(({ after }) => after(committed, times)));
      return width * times;
    };
  };
}

export function outboxRows({ small }: Sizes): Row[] {
  return [
    row("outbox-single", commit(small, 1, 1), relay("server", "XADD+PUBLISH", small, 2, 1)),
    row("outbox-batch", commit(small, LANES, TIMES), relay("server", "XADD+PUBLISH", small)),
  ];
}
