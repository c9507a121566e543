/**
 * Persists a witness process's records in a table in the same file as Raft's log. A node can therefore switch
 * between witness and full member without a new data folder.
 */
import type { DatabaseSync } from "node:sqlite";
import { RecordTable } from "./record_table.ts";
import { openSqlite, type SqliteOptions } from "../storage/sqlite.ts";
import { RECORD_TABLE } from "../storage/sqlite_tables.ts";

/** Opens the table of records. Rejects in the same cases as `openSqlite()`. */
export async function openSqliteRecords(options: SqliteOptions): Promise<RecordTable> {
  return await openSqlite(options, ({ db }) => tableOf(db));
}

function tableOf(db: DatabaseSync): RecordTable {
  db.exec(RECORD_TABLE);
  const put = db.prepare(
    "INSERT INTO record VALUES (?, ?) ON CONFLICT DO UPDATE SET content = excluded.content",
  );
  const drop = db.prepare("DELETE FROM record WHERE name = ?");
  const rows = db.prepare("SELECT name, content FROM record ORDER BY rowid").all();
  return new RecordTable(new Map(rows.map(({ name, content }) => [String(name), String(content)])), {
    put: (name, content) => void put.run(name, content),
    drop: (name) => void drop.run(name),
    close: () => db.close(),
  });
}
