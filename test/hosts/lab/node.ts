/** One node of the lab, with default options: a chat, an actor and a consumer. It also writes, and competes for a lease. */
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { z } from "zod";
import { createCluster, serve } from "../../../mod.ts";
import { Actor, actors } from "../../../src/addons/actors/mod.ts";
import { defineEvents } from "../../../src/addons/events/mod.ts";
import { obey, tell } from "./control.ts";

const { name, address, port, options } = JSON.parse(process.argv[2]);
const ENTRIES_MAX = 5_000, WRITE_MS = 200;
const LEASE = { ttlMs: 3_000, heldMs: 600, pauseMs: 500 };

/** Counts how often it was called with each text. */
class Tally extends Actor {
  static events = defineEvents({
    calls: { add: { input: z.string() } },
    serverCalls: { read: { output: z.record(z.string(), z.int()) } },
  });
  calls = {
    add: (text) => void this.storage.set("all", { ...this.#all, [text]: (this.#all[text] ?? 0) + 1 }),
  };
  serverCalls = { read: () => this.#all };
  view() {
    return null;
  }
  get #all() {
    return this.storage.get("all") ?? {};
  }
}

const log = (text, fields) => tell("log", { text: `${text} ${JSON.stringify(fields ?? {})}` });
const cluster = createCluster({
  secret: "s".repeat(32),
  channels: { "room:*": { presence: true, history: { entries: ENTRIES_MAX, ageMs: 3_600_000 } } },
  logger: { debug() {}, info: log, warn: log, error: log },
  ...options,
});
const tallies = actors(cluster, { tally: Tally });
cluster.consume("archive", { events: ["message"], channels: ["room:*"] }, (events) => {
  tell("consumed", { texts: events.map(({ data }) => data) });
});
await serve(cluster, {
  hostname: address,
  port,
  trustProxy: 1,
  protocols: [tallies],
  authenticate: ({ url }) => ({ userId: new URL(url).searchParams.get("token") }),
  authorize: () => true,
  onRequest: () => name,
});

/** A holder trusts its lease until `ttlMs` after it has asked for it. */
async function holdLease() {
  const askedAt = Date.now(), lease = await cluster.state.acquireLease("job", { ttlMs: LEASE.ttlMs });
  if (!lease) return;
  const from = Date.now();
  await sleep(LEASE.heldMs);
  tell("lease", { from, to: Math.min(Date.now(), askedAt + LEASE.ttlMs), token: lease.token });
  await lease.release();
}

obey({
  health: async () => ({
    isReady: (await fetch(`http://${address}:${port}/readyz`, { method: "HEAD" })).ok,
    isLeader: cluster.isLeader,
    up: cluster.view().nodes.filter(({ status }) => status === "up").length,
    warnings: cluster.warnings,
  }),
  history: async (room) =>
    (await cluster.channel(room).history({ last: ENTRIES_MAX })).map(({ data }) => data),
  tally: (tally) => tallies.get("tally", tally).call("read"),
});
await cluster.start();
// These writes do not wait for each other, so they show at once when the store is back.
setInterval(() => cluster.state.set(name, `${Date.now()}`).then(() => tell("wrote"), () => {}), WRITE_MS);
while (true) await holdLease().catch(() => {}).then(() => sleep(LEASE.pauseMs));
