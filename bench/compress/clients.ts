/** The clients of the benchmark, in a process that `main.ts` starts on Bun as `clients.ts PORT`. */
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { until } from "../../test/support/until.ts";
import { HOST, roomNamed } from "../chat/contract.ts";
import { clientFrame, FrameReader, OPCODE, openRawSocket } from "../support/raw_socket.ts";
import { serveCommands } from "../support/worker.ts";
import { CLIENTS, PUBLICATIONS_PER_SECOND, type Traffic } from "./contract.ts";

const ROOM = roomNamed(0);
const STATES = ["open", "paid", "packed", "shipped"];

let deliveries = 0, wireBytes = 0;
const sockets = await Promise.all(Array.from({ length: CLIENTS }, (_, number) => {
  const reader = new FrameReader(({ opcode }) => void (deliveries += opcode === OPCODE.text ? 1 : 0));
  return openRawSocket({
    clientUrl: `ws://${HOST}:${process.argv[2]}/ws?room=${ROOM}`,
    id: `c${number}`,
    extensions: "permessage-deflate; client_max_window_bits",
    received(bytes) {
      wireBytes += bytes.byteLength;
      reader.take(bytes);
    },
    closed() {},
  });
}));
await serveCommands({}, { chat }, async () => sockets.forEach((socket) => socket.end()));

/** Publishes at a steady pace. Rejects if a delivery is missing. */
async function chat(ms: number): Promise<Traffic> {
  deliveries = wireBytes = 0;
  const start = performance.now();
  let publications = 0, messageBytes = 0;
  for (; publications < ms * PUBLICATIONS_PER_SECOND / 1_000; publications++) {
    await sleep(Math.max(start + publications * 1_000 / PUBLICATIONS_PER_SECOND - performance.now(), 0));
    const message = ROOM + JSON.stringify(Array.from({ length: 10 }, order));
    messageBytes += message.length;
    sockets[publications % CLIENTS]?.write(clientFrame(message));
  }
  await until("the last deliveries", () => deliveries === publications * CLIENTS);
  return { deliveries, messageBytes: messageBytes / publications, wireBytes: wireBytes / deliveries };
}

/** A row of a dashboard. */
function order(): object {
  const below = (limit: number): number => Math.floor(Math.random() * limit);
  return {
    id: crypto.randomUUID(),
    customer: `customer-${below(100_000)}`,
    state: STATES[below(STATES.length)],
    total: { cents: below(50_000), currency: "EUR" },
    updatedAt: new Date(Date.now() - below(1e8)).toISOString(),
  };
}
