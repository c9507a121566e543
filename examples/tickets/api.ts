/** An ordinary REST API, which knows nothing of Flotilla. Anybody may read and write. */
import { Hono } from "hono";
import { csrf } from "hono/csrf";
import pg from "pg";

export interface Ticket {
  readonly id: number;
  readonly title: string;
  readonly status: "open" | "waiting" | "done";
}

/** PostgreSQL's codes for a wrong value and for a broken constraint begin like this. */
const BAD_INPUT = /^2[23]/;

export function ticketsApi(pool: pg.Pool, origin: string): Hono {
  return new Hono()
    .use(csrf({ origin }))
    .get("/tickets", async (c) => {
      const { rows } = await pool.query("SELECT id, title, status FROM tickets ORDER BY id DESC LIMIT 100");
      return c.json(rows);
    })
    .post("/tickets", async (c) => {
      await pool.query("INSERT INTO tickets (title) VALUES ($1)", [await c.req.text()]);
      return c.body(null, 201);
    })
    .put("/tickets/:id/status", async (c) => {
      const values = [c.req.param("id"), await c.req.text()];
      const { rowCount } = await pool.query("UPDATE tickets SET status = $2 WHERE id = $1", values);
      return rowCount === 0 ? c.text("This ticket no longer exists.", 404) : c.body(null, 204);
    })
    .onError((error, c) => {
      if ("getResponse" in error) return error.getResponse();
      if (error instanceof pg.DatabaseError && BAD_INPUT.test(error.code ?? "")) {
        return c.text("A title has 1 to 200 characters, and a status is open, waiting or done.", 400);
      }
      console.error(error.message);
      return c.text("The database does not answer.", 503);
    });
}
