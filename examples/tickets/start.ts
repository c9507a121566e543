/** `npm run tickets -- [PORT]`: creates the tables, and serves the page with Vite, in front of three nodes. */
import { readFileSync } from "node:fs";
import process from "node:process";
import pg from "pg";
import { startPlayground } from "../playground/start.ts";

const { DATABASE_URL } = process.env;

try {
  if (!DATABASE_URL) throw new Error("the variable is not set");
  const database = await new pg.Client({ connectionString: DATABASE_URL }).connect();
  for (const file of ["../../sql/outbox.sql", "schema.sql"]) {
    await database.query(readFileSync(new URL(file, import.meta.url), "utf8"));
  }
  await database.end();
} catch (thrown) {
  const { message, code } = thrown as pg.DatabaseError;
  console.error(`cannot create the tables in DATABASE_URL: ${message || code}`);
  console.error("Name an empty database, such as postgres://ann:secret@127.0.0.1/tickets");
  process.exit(1);
}

await startPlayground(import.meta.url, "^/(ws|tickets)", "/flotilla/console");
