/** The node of examples/postgres, with a second consumer that posts to a webhook. */
import process from "node:process";
import { cluster } from "../../../../examples/postgres/node.ts";
import { webhook } from "../../../../src/addons/backend/mod.ts";

await cluster.consume(
  "webhook",
  { events: ["message", "deleted", "online", "offline"], channels: ["room:*"] },
  webhook({ url: process.env.WEBHOOK_URL, secret: process.env.WEBHOOK_SECRET, timeoutMs: 3_000 }),
).ready;
console.log("both consumers are registered");
