/** A node that reads the outbox, and sends itself a signal while it has the lock for its first batch. */
import process from "node:process";
import pg from "pg";
import { outbox } from "../../../src/addons/postgres/mod.ts";
import { serveNode } from "../../support/served_node.ts";
import { until } from "../../support/until.ts";

const { url, signal, moment, options } = JSON.parse(process.argv[2] ?? "");
const { cluster } = await serveNode(options);
await until("the node to be ready", () => cluster.ready);

const pool = new pg.Pool({ connectionString: url });
let isDoomed = true;
function strike(): void {
  isDoomed = false;
  process.kill(process.pid, signal);
}
pool.on("connect", (client) => {
  const query = client.query.bind(client) as (text: string, values?: unknown[]) => Promise<unknown>;
  client.query = ((text: string, values?: unknown[]) => {
    if (isDoomed && moment === "after publishing" && /DELETE[^]*COMMIT/.test(text)) strike();
    const answer = query(text, values);
    if (!isDoomed || moment === "after publishing" || !text.includes("advisory")) return answer;
    return answer.finally(strike);
  }) as never;
});
cluster.channel("room").on("message", (data) => console.log(`heard ${data}`));
await outbox(cluster, pool).ready;
console.log("ready");
