/** Saves an announcement and publishes it, both or neither. Needs no node. Usage: node announce.ts TEXT */
import process from "node:process";
import { openPool, transaction } from "./database.ts";

const [text = "hello"] = process.argv.slice(2);
const pool = openPool(process.env["DATABASE_URL"] ?? "");

await transaction(pool, async (db) => {
  await db.query("INSERT INTO announcements (room, text) VALUES ($1, $2)", ["room:1", text]);
  await db.query("SELECT flotilla_publish($1, $2)", ["room:1", text]);
});
await pool.end();
