/**
 * The demonstration that `npm start` runs: a cluster of three nodes on this machine, one on each runtime.
 *
 * 1. Every node sends a message to every client, then a batch, then one to a room, then a long stream.
 * 2. The nodes elect a leader and write to the replicated state.
 * 3. The leader is killed while clients write. Another node takes over, and no write is lost.
 * 4. A client of the killed node returns, and gets the messages that it has missed.
 * 5. A node shuts down, and its clients move to the other nodes.
 */
import process from "node:process";
import { parseArgs } from "node:util";
import { Demo, type DemoNode, RUNTIMES } from "./start_nodes.ts";
import { Reader } from "./start_away.ts";
import { Visitors } from "./start_leaving.ts";
import { mebibytes, streamAcross } from "./start_stream.ts";
import { Writes } from "./start_writes.ts";

const USAGE = `Usage:
  npm start                                       keeps the cluster running until Ctrl-C
  npm start -- --once                             exits at the end, with 0 if everything worked
  npm start -- --stream-mib 1024                  sends longer streams than the usual 64 MiB
  npm start -- --once --block deno,node           blocks the link between two nodes, to show a failure`;

/**
 * How long nodes may take to notice a killed node and forget its connections: three seconds more than the
 * default of `peerTimeoutMs`.
 */
const NOTICE_MS = 8_000;
/** The timeout for nodes to discover each other or elect a leader. */
const MEET_MS = 10_000;
const MESSAGE_MS = 5_000;
const VISITORS = 300;

const values = readFlags();
if (values.help) {
  console.log(USAGE);
  process.exit(0);
}
const STREAM_BYTES = Math.ceil(Number(values["stream-mib"]) * 1_048_576);
if (!Number.isSafeInteger(STREAM_BYTES) || STREAM_BYTES < 1) {
  console.error(`cannot start: --stream-mib must be a number above 0, not ${values["stream-mib"]}`);
  process.exit(2);
}
const blocked = values.block?.split(",") ?? [];
const isPair = blocked.length === 2 && RUNTIMES.filter((name) => blocked.includes(name)).length === 2;
if (values.block !== undefined && !isPair) {
  console.error(`cannot start: --block must name two of the nodes ${RUNTIMES}, not "${values.block}"`);
  process.exit(2);
}
const demo = new Demo(blocked);
let isInterrupted = false;
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) {
  process.on(signal, () => {
    isInterrupted = true;
    void demo.stop().then(() => process.exit(0));
  });
}

try {
  await show();
  console.log("\nAll of it held.");
  if (!values.once) {
    console.log("\nServing until Ctrl-C. Try, from another terminal:");
    const [first, last] = [demo.nodes[0] as DemoNode, demo.nodes[2] as DemoNode];
    console.log(`  curl ${first.url}/api/cluster`);
    console.log(
      `  curl -d 'hello' -H 'content-type: text/plain' ${first.url}/api/messages/client-on-${last.name}`,
    );
    console.log(`\nWatch the cluster at ${first.url}/console`);
    await new Promise(() => {});
  }
} catch (thrown) {
  // After a signal, the current check fails only because the nodes are stopping.
  if (!isInterrupted) {
    console.error(`\nThis did not hold: ${thrown instanceof Error ? thrown.message : thrown}`);
    process.exitCode = 1;
  }
} finally {
  if (values.once || process.exitCode === 1) await demo.stop();
}

function readFlags() {
  try {
    return parseArgs({
      options: {
        help: { type: "boolean", short: "h" },
        once: { type: "boolean", default: false },
        block: { type: "string" },
        "stream-mib": { type: "string", default: "64" },
      },
    }).values;
  } catch (thrown) {
    console.error(`cannot start: ${(thrown as Error).message}\n\n${USAGE}`);
    process.exit(2);
  }
}

async function show(): Promise<void> {
  heading("Three nodes, one on each runtime");
  for (const runtime of RUNTIMES) await demo.startNode(runtime);
  const meetMs = await demo.until("every node is up for every other", MEET_MS, () => demo.isWhole());
  for (const node of demo.nodes) console.log(`  ${node.name.padEnd(5)} ${node.url}   process ${node.pid}`);
  console.log(`  one cluster after ${meetMs.toFixed(0)} ms`);

  heading("A client on each node, and a message from every node to every client (ms to arrive)");
  for (const node of demo.nodes) await demo.connect(node);
  await demo.until("every node knows every connection", MEET_MS, () => demo.knowsAll(demo.nodes));
  await everyPair(demo.nodes);

  heading("One batch for all clients and for a connection that does not exist");
  const first = demo.nodes[0] as DemoNode;
  const ids = [...demo.nodes.map((node) => node.clientId), "nobody"];
  const results = await first.sendBatch(ids, "to all of you");
  for (const [id, outcome] of Object.entries(results)) console.log(`  ${id.padEnd(16)} ${outcome}`);
  expect(
    ids.every((id) => results[id] === (id === "nobody" ? "not-found" : "delivered")),
    "the batch reaches every client",
  );

  heading("A room in which the clients of all nodes are");
  await meet(demo.nodes);

  heading(`${mebibytes(STREAM_BYTES)} from each node to the client of the next, in chunks`);
  for (const [index, from] of demo.nodes.entries()) {
    await stream(from, demo.nodes[(index + 1) % demo.nodes.length] as DemoNode);
  }

  heading("The nodes elect a leader, and a write to any node is on all of them");
  const electMs = await demo.until(
    "all know one leader",
    MEET_MS,
    async () => await demo.leader() !== undefined,
  );
  const victim = await demo.leader() as DemoNode;
  console.log(`  the node on ${victim.name} leads (all nodes knew it after ${electMs.toFixed(0)} ms)`);
  const writes = new Writes(demo);
  for (const node of demo.nodes) await writes.write(node);
  await writes.check(demo.nodes);
  console.log(`  ${writes.acknowledged} writes, one through each node; every node reads all of them`);

  heading(`The leader, the node on ${victim.name}, is killed while clients write`);
  const others = demo.nodes.filter((node) => node !== victim);
  const reader = new Reader();
  await reader.come(victim, others);
  await reader.publish(demo.nodes, 10);
  const going = writes.goOn(others);
  await demo.pause(200);
  victim.kill();
  const gapMs = await demo.until("a write is acknowledged again", MEET_MS, writes.watchLater());
  await demo.until(
    "the others know one leader",
    MEET_MS,
    async () => await demo.leader(others) !== undefined,
  );
  await writes.stop(going);
  console.log(
    `  the next write succeeded after ${gapMs.toFixed(0)} ms; the new leader is ${
      (await demo.leader(others))?.name
    }`,
  );
  await writes.check(others);
  console.log(`  ${writes.acknowledged} writes were acknowledged so far, and none was lost`);

  heading(
    "An SDK client of the killed node stays away while a channel with history goes on, and then returns",
  );
  await reader.publish(others, 90);
  for (const line of await reader.comeBack(demo)) console.log(line);

  heading(`The other nodes forget the clients of the node on ${victim.name}`);
  const noticeMs = await demo.until(
    "the others notice and forget its connections",
    NOTICE_MS,
    () => demo.forgot(victim, others),
  );
  console.log(`  they noticed after ${noticeMs.toFixed(0)} ms`);
  const { outcome } = await (others[0] as DemoNode).send(victim.clientId, "are you there?");
  console.log(`  a message to its client: ${outcome}`);
  expect(outcome === "not-found", "a message to a client that is gone ends in not-found");
  await meet(others);
  await everyPair(others);

  heading(`The node on ${victim.name} is started again`);
  await demo.restart(victim);
  await demo.connect(victim);
  const healedMs = await demo.until(
    "all nodes are connected and know all clients",
    MEET_MS,
    async () => await demo.isWhole() && await demo.knowsAll(demo.nodes),
  );
  console.log(`  all nodes were connected again after ${healedMs.toFixed(0)} ms`);
  await everyPair(demo.nodes);
  await demo.until("all know one leader", MEET_MS, async () => await demo.leader() !== undefined);
  await writes.check(demo.nodes);
  console.log(`  the restarted node reads all ${writes.acknowledged} writes as well`);

  heading(`The node on ${victim.name} shuts down, as in a deployment, and its ${VISITORS} SDK clients move`);
  const visitors = new Visitors();
  const leaving = demo.nodes.find(({ name }) => name === victim.name) as DemoNode;
  leaving.disconnect();
  await visitors.come(leaving, VISITORS);
  const { lines } = await visitors.watch(demo, leaving);
  for (const line of lines) console.log(line);
  visitors.leave();
  await demo.restart(leaving);
  await demo.connect(leaving);
}

async function everyPair(nodes: readonly DemoNode[]): Promise<void> {
  console.log(`  ${"from \\ to".padEnd(10)}${nodes.map(({ name }) => name.padStart(8)).join("")}`);
  for (const from of nodes) {
    const times: string[] = [];
    for (const to of nodes) {
      const text = `${from.name} to ${to.name} at ${performance.now()}`;
      const sentAt = performance.now();
      const arrived = to.awaitMessage(text, MESSAGE_MS);
      const { outcome } = await from.send(to.clientId, text);
      expect(
        outcome === "delivered",
        `a message from ${from.name} to the client on ${to.name} is delivered, not ${outcome}`,
      );
      times.push((await arrived - sentAt).toFixed(1).padStart(8));
    }
    console.log(`  ${from.name.padEnd(10)}${times.join("")}`);
  }
}

/**
 * Checks that the room's members are exactly the clients of `nodes`, and that each member receives a
 * publication from every node.
 */
async function meet(nodes: readonly DemoNode[]): Promise<void> {
  const clients = nodes.map(({ clientId }) => clientId).sort();
  for (const from of nodes) {
    await demo.until(
      `${from.name} finds ${clients.join(", ")} in the room`,
      MEET_MS,
      async () => String(await from.members()) === String(clients),
    );
    const text = `${from.name} to the room at ${performance.now()}`;
    const arrived = Promise.all(nodes.map((to) => to.awaitMessage(text, MESSAGE_MS)));
    const count = await from.publish(text);
    expect(count === clients.length, `a message to the room reaches ${clients.length} clients, not ${count}`);
    await arrived;
  }
  console.log(`  members of the room: ${clients.join(", ")}; they get what each node publishes there`);
}

async function stream(from: DemoNode, to: DemoNode): Promise<void> {
  const { outcome, sentBytes, receivedBytes, ms, grownBytes } = await streamAcross(from, to, STREAM_BYTES);
  const [sender, owner] = grownBytes.map(mebibytes);
  console.log(
    `  ${from.name.padEnd(5)} to ${to.name.padEnd(5)}${outcome}, ${mebibytes(receivedBytes)} in ` +
      `${(ms / 1_000).toFixed(1)} s (${(receivedBytes / 1e3 / ms).toFixed(0)} MB/s); ` +
      `memory grew by ${sender} and ${owner}`,
  );
  expect(outcome === "delivered", `the stream from ${from.name} to ${to.name} is delivered, not ${outcome}`);
  expect(
    sentBytes === STREAM_BYTES && receivedBytes === STREAM_BYTES,
    `all ${STREAM_BYTES} bytes of the stream from ${from.name} to ${to.name} arrive, not ${receivedBytes}`,
  );
}

function heading(text: string): void {
  console.log(`\n${text}`);
}

function expect(held: boolean, what: string): void {
  if (!held) throw new Error(what);
}
