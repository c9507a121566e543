/** All clients, which `trial.ts` starts as `clients.ts URL`. */
import process from "node:process";
import { connect, type FlotillaClient } from "../../src/client/mod.ts";
import { median } from "../support/numbers.ts";
import { serveCommands } from "../support/worker.ts";
import { CROWDS, type Kind, MESSAGE_BYTES, PAIRS, type RoundOrder, type Sent } from "./contract.ts";

/** Sends a message, and resolves with the one that comes back. */
type Exchange = (text: string) => Promise<unknown>;

const url = (process.argv[2] ?? "").replace("http", "ws"), opened: FlotillaClient[] = [];

async function open(kind: Kind, number: number): Promise<Exchange> {
  const isPlain = kind === "request" || kind === "publication";
  const client = await connect(isPlain ? `${url}/ws` : `${url}/parties/${kind}/${number}`);
  opened.push(client);
  if (kind === "request") return (text) => client.request(text);
  let hear = (_data: unknown): void => {};
  if (!isPlain) {
    client.on("message", (data) => hear(data));
    return (text) => new Promise((resolve) => (hear = resolve, client.send(text)));
  }
  const room = client.channel(`room:${number}`);
  room.on("message", (data) => hear(data));
  await room.subscribe();
  return (text) => new Promise((resolve, reject) => (hear = resolve, room.publish(text).catch(reject)));
}

const exchanges = new Map<Kind, Exchange[]>();
for (const kind of PAIRS.flat()) {
  exchanges.set(
    kind,
    await Promise.all(Array.from({ length: Math.max(...CROWDS) }, (_, at) => open(kind, at))),
  );
}

async function round({ kind, clients, ms }: RoundOrder): Promise<Sent> {
  const timesMs: number[] = [], end = performance.now() + ms;
  await Promise.all(
    (exchanges.get(kind) ?? []).slice(0, clients).map(async (exchange) => {
      for (let start = performance.now(); start < end; start = performance.now()) {
        const text = `${timesMs.length}`.padEnd(MESSAGE_BYTES);
        if (await exchange(text) !== text) throw new Error(`a client has got a wrong answer to its ${kind}`);
        timesMs.push(performance.now() - start);
      }
    }),
  );
  return { messages: timesMs.length, p50Us: 1_000 * median(timesMs) };
}

await serveCommands(
  {},
  { round },
  async () => void await Promise.all(opened.map((client) => client.close())),
);
