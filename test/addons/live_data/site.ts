/** Three replicas of an application with their database, and the ways in which pages reach them. */
import { once } from "node:events";
import { connect, createServer } from "node:net";
import pg from "pg";
import { startChild } from "../../support/child.ts";
import { freePort } from "../../support/free_port.ts";
import { emptyFolder } from "../../support/getting.ts";
import { Postgres } from "../../support/postgres.ts";
import { startRedis } from "../../support/redis.ts";
import { commandFor, ROOT, RUNTIMES } from "../../support/runtimes.ts";
import { textOf } from "../../support/source.ts";
import { until } from "../../support/until.ts";

export const TICKETS = [1, 2, 3];

/** The list's channel has no history, and that of a ticket a short one. */
const SCHEMA = `
  CREATE TABLE tickets (id int PRIMARY KEY, version int NOT NULL DEFAULT 0);
  CREATE TABLE said (room text, text text);
  INSERT INTO tickets VALUES ${TICKETS.map((id) => `(${id})`)};
  CREATE FUNCTION announce() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
    PERFORM flotilla_publish('tickets', ''), flotilla_publish('ticket:' || NEW.id, to_json(NEW));
    RETURN NULL;
  END $$;
  CREATE TRIGGER announce AFTER UPDATE ON tickets FOR EACH ROW EXECUTE FUNCTION announce();
`;

export class Site {
  replicas = [];
  #stack = new AsyncDisposableStack();
  #optionsOf;

  /** `store` is `engine` or `dataDir`. */
  async start(store) {
    this.postgres = this.#stack.use(await Postgres.create());
    this.pool = new pg.Pool({ connectionString: this.postgres.url }).on("error", () => {});
    this.pool.on("connect", (client) => client.on("error", () => {}));
    this.#stack.defer(() => this.pool.end());
    await this.pool.query(textOf("sql/outbox.sql") + SCHEMA);
    for (const runtime of RUNTIMES) this.replicas.push({ runtime, port: await freePort() });
    if (store === "engine") {
      const { url } = this.#stack.use(await startRedis());
      this.#optionsOf = () => ({ engine: url });
    } else {
      const { path } = this.#stack.use(emptyFolder());
      const nodes = this.replicas.map(({ port }) => `ws://127.0.0.1:${port}`);
      this.#optionsOf = (runtime) => ({ dataDir: `${path}/${runtime}`, nodes, bootstrapExpect: 3 });
    }
    this.#stack.defer(() => Promise.all(this.replicas.map(({ child }) => child?.kill())));
    await Promise.all(this.replicas.map((replica) => this.#run(replica)));
  }

  async #run(replica) {
    const { runtime, port } = replica;
    const settings = JSON.stringify({ port, database: this.postgres.url, options: this.#optionsOf(runtime) });
    const command = commandFor(runtime, "test/addons/live_data/replica.ts", [settings]);
    replica.child = startChild(...command, { cwd: ROOT });
    await replica.child.waitFor(/^started/m, 120_000);
    await until("a ready replica", async () => (await fetch(`http://127.0.0.1:${port}/flotilla/readyz`)).ok);
    replica.isUp = true;
  }

  /** Resolves with the exit code of the old process, once the new one is ready. */
  async replace(replica, signal) {
    replica.isUp = false;
    replica.child.signal(signal);
    const { code } = await replica.child.ended(60_000);
    await this.#run(replica);
    return code;
  }

  /** Starts a balancer for one page, whose network can go away. `pick` chooses among replicas. */
  async network(pick) {
    const sockets = new Set();
    let isOnline = true;
    const server = createServer((near) => {
      if (!isOnline) return near.destroy();
      const far = connect(pick(this.replicas.filter(({ isUp }) => isUp)).port, "127.0.0.1");
      for (const [from, to] of [[near, far], [far, near]]) {
        sockets.add(from);
        from.on("error", () => {}).on("close", () => (sockets.delete(from), to.destroy())).pipe(to);
      }
    }).listen(0, "127.0.0.1");
    await once(server, "listening");
    function setOnline(value) {
      isOnline = value;
      if (!value) sockets.forEach((each) => each.destroy());
    }
    this.#stack.defer(() => (setOnline(false), server.close()));
    return { host: `127.0.0.1:${server.address().port}`, setOnline };
  }

  defer(stop) {
    this.#stack.defer(stop);
  }

  [Symbol.asyncDispose]() {
    return this.#stack.disposeAsync();
  }
}
