/** The table file in a member's SQLite database. Its tables are created by the first change. */
import { dirname } from "node:path";
import type { DatabaseSync, StatementSync } from "node:sqlite";
import { FlotillaError, reasonOf } from "../../lib/errors.ts";
import type { Logger } from "../../lib/logger.ts";
import type { TableFile } from "../state_machine.ts";
import { idleFiles } from "./folder.ts";
import { filesSetAside } from "./sqlite_file.ts";
import { TABLE_FILE_FORMAT, TRIM_FORMAT } from "./sqlite_tables.ts";
import { isWipeable, makeWipeable, pragmaOf, SqliteWiper } from "./sqlite_wiper.ts";

const TABLES = `
  CREATE TABLE shelf_record (key INTEGER PRIMARY KEY, bytes BLOB NOT NULL) STRICT;
  CREATE TABLE shelf_block (
    key INTEGER NOT NULL, number INTEGER NOT NULL, bytes BLOB NOT NULL, PRIMARY KEY (key, number)
  ) STRICT;
  PRAGMA user_version = ${TABLE_FILE_FORMAT};
`;

/** The transactions of the database, which the table file shares with Raft's log. */
export interface Transactions {
  /** Runs `change` in the open transaction, and opens one if there is none. Throws `storage-failed`. */
  add<Result>(change: () => Result): Result;
  commit(): void;
  /** Commits the open transaction, if any, and runs `work`. Throws `storage-failed`. */
  outside<Result>(work: () => Result): Result;
}

export class SqliteTableFile implements TableFile {
  readonly #path: string;
  readonly #db: DatabaseSync;
  readonly #transactions: Transactions;
  readonly #statements = new Map<string, StatementSync>();
  readonly #logger: Logger;
  readonly #wiper: SqliteWiper;
  #hasTables: boolean;
  #format: number;

  constructor(path: string, db: DatabaseSync, logger: Logger, transactions: Transactions) {
    this.#path = path;
    this.#db = db;
    this.#logger = logger;
    this.#transactions = transactions;
    this.#hasTables = pragmaOf(db, "user_version") >= TABLE_FILE_FORMAT;
    this.#format = pragmaOf(db, "user_version");
    this.#wiper = new SqliteWiper(path, db);
  }

  records(): { key: number; bytes: Uint8Array }[] {
    return this.#read("SELECT key, bytes FROM shelf_record");
  }

  ranges(): { key: number; low: number; high: number }[] {
    return this.#read("SELECT key, MIN(number) AS low, MAX(number) AS high FROM shelf_block GROUP BY key");
  }

  block(key: number, number: number): { number: number; bytes: Uint8Array } | undefined {
    const sql = "SELECT number, bytes FROM shelf_block WHERE key = ? AND number >= ? ORDER BY number LIMIT 1";
    return this.#read<{ number: number; bytes: Uint8Array }>(sql, key, number)[0];
  }

  putRecord(key: number, bytes: Uint8Array | null): void {
    if (bytes === null) this.#change("DELETE FROM shelf_record WHERE key = ?", key);
    else this.#change("INSERT OR REPLACE INTO shelf_record VALUES (?, ?)", key, bytes);
  }

  dropRecords(): void {
    if (this.#hasTables) this.#change("DELETE FROM shelf_record");
  }

  putBlock(key: number, number: number, bytes: Uint8Array): void {
    this.#change("INSERT INTO shelf_block VALUES (?, ?, ?)", key, number, bytes);
  }

  dropBlocks(key: number, low: number, high: number, limit: number): number {
    const rows = "SELECT rowid FROM shelf_block WHERE key = ? AND number BETWEEN ? AND ? LIMIT ?";
    return this.#change(`DELETE FROM shelf_block WHERE rowid IN (${rows})`, key, low, high, limit);
  }

  commit(): void {
    this.#transactions.commit();
  }

  migrate(): void {
    this.#transactions.outside(() => makeWipeable(this.#path, this.#db, this.#logger));
  }

  raiseFormat(): boolean {
    if (this.#format >= TRIM_FORMAT) return false;
    this.#change(`PRAGMA user_version = ${TRIM_FORMAT}`);
    this.#format = TRIM_FORMAT;
    return true;
  }

  shrink(): void {
    this.#transactions.outside(() => this.#wiper.shrink());
  }

  *wipe(): Iterable<void> {
    const steps = this.#wiper.wipe();
    while (this.#transactions.outside(() => steps.next()).done !== true) yield;
  }

  unwipedFiles(members: readonly string[]): string[] {
    return [
      ...filesSetAside(this.#path),
      ...idleFiles(dirname(this.#path), this.#path).filter(({ nodeId }) => !members.includes(nodeId))
        .map(({ path }) => path),
      ...isWipeable(this.#db) ? [] : [this.#path],
    ];
  }

  /** Must be called after the database was closed. */
  close(): void {
    this.#wiper.close();
  }

  #read<Row>(sql: string, ...values: number[]): Row[] {
    if (!this.#hasTables) return [];
    try {
      return this.#statement(sql).all(...values) as Row[];
    } catch (cause) {
      const message = `cannot read the logs in ${JSON.stringify(this.#path)}: ${reasonOf(cause)}`;
      throw new FlotillaError("storage-failed", message, { cause });
    }
  }

  #change(sql: string, ...values: (number | Uint8Array)[]): number {
    return this.#transactions.add(() => {
      if (!this.#hasTables) this.#db.exec(TABLES);
      this.#hasTables = true;
      return Number(this.#statement(sql).run(...values).changes);
    });
  }

  #statement(sql: string): StatementSync {
    const statement = this.#statements.get(sql) ?? this.#db.prepare(sql);
    this.#statements.set(sql, statement);
    return statement;
  }
}
