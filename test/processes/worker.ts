/**
 * A node that sends numbered messages until it receives SIGTERM, and logs their outcomes. Runs on every
 * runtime. The environment variable FLOTILLA_WORKER contains its settings, a `WorkerJob` as JSON.
 */
import { CountedSignal, heldNow } from "./held.ts";
import { appendFileSync } from "node:fs";
import process from "node:process";
import timers from "node:timers";
import { createCluster, serve } from "../../mod.ts";
import type { WorkerJob } from "./fleet_worker.ts";

const job = JSON.parse(process.env["FLOTILLA_WORKER"] ?? "") as WorkerJob;
const note = (line: string): void => appendFileSync(job.log, `${line}\n`);

const cluster = createCluster({
  nodeId: job.nodeId,
  nodePort: job.reachedAt,
  nodes: job.nodes,
  secret: "only the nodes know",
  dev: true,
  ...job.options,
});
cluster.on("nodeup", ({ nodeId }) => note(`up ${nodeId}`));
cluster.on("nodedown", ({ nodeId, reason }) => note(`down ${nodeId} ${reason}`));
cluster.on("fatal", ({ code }) => note(`fatal ${code}`));
const shared = new CountedSignal();
const listener = await serve(cluster, {
  port: job.port,
  // Any message from a client asks this process to log the resources that it holds.
  onMessage: async () => note(`held ${JSON.stringify(await heldNow(shared))}`),
});
await cluster.start();
process.stdout.write("ready\n");

let number = job.firstNumber;
let calls = 0;
let ended: string[] = [];
let inFlight = 0;
let lastTurnAt = performance.now();
/** How long this process has run, excluding pauses. Call durations are measured with this clock. */
let awakeMs = 0;
/** The grace period for a Deno process to exit before `endAnyway()` forces the exit. */
const DENO_ENDS_MS = 5_000;
/** A gap of at least this length between two timer ticks means that the process was paused. */
const PAUSED_MS = 500;

function writeDown(): void {
  if (ended.length > 0) note(`calls ${calls}\n${ended.join("\n")}`);
  ended = [];
}

const timer = setInterval(() => {
  const turnAt = performance.now();
  if (turnAt - lastTurnAt < PAUSED_MS) awakeMs += turnAt - lastTurnAt;
  lastTurnAt = turnAt;
  for (let turn = 0; turn < job.perTurn && inFlight < 2_000; turn++) {
    for (const to of job.to) {
      const own = number;
      const callAt = awakeMs;
      inFlight++;
      calls++;
      void cluster.deliver([to], `${job.nodeId} ${own}`, { signal: shared.signal }).then((outcomes) => {
        inFlight--;
        const tookMs = awakeMs - callAt;
        if (tookMs > job.deadlineMs) ended.push(`late ${to} ${own} ${tookMs.toFixed(0)}`);
        ended.push(`end ${to} ${own} ${outcomes.get(to)}`);
      });
    }
    number++;
  }
  writeDown();
}, job.turnMs);

/**
 * Forces the process to exit if it does not exit on its own. Deno never releases a connection that was reset
 * before its upgrade request was answered, and such a connection keeps the process alive.
 */
function endAnyway(): void {
  const end = (): void => {
    note("kept alive by a connection that Deno does not release");
    process.exit(0);
  };
  timers.setTimeout(end, DENO_ENDS_MS).unref();
}

process.once("SIGTERM", () => {
  clearInterval(timer);
  void (async () => {
    while (inFlight > 0) await new Promise((resolve) => setTimeout(resolve, 5));
    writeDown();
    await cluster.shutdown();
    await listener.close();
    // Do not call `process.exit()` here: the tests check that the process exits on its own once it has
    // released all resources.
    note(`stopped ${JSON.stringify(await heldNow(shared))}`);
    if ("Deno" in globalThis) endAnyway();
  })();
});
