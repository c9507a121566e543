/** All clients, which `trial.ts` starts as `clients.ts URL URL_OF_WORKERD`. */
import process from "node:process";
import { typedClient } from "../../src/addons/events/on_client.ts";
import { ViewReader } from "../../src/addons/events/views.ts";
import { connect, type FlotillaClient } from "../../src/client/mod.ts";
import { median } from "../support/numbers.ts";
import { serveCommands } from "../support/worker.ts";
import { CROWDS, type Kind, KINDS, MESSAGE_BYTES, type RoundOrder, type Sent } from "./contract.ts";

/** Sends a message, and resolves with the one that comes back. */
type Exchange = (text: string) => Promise<unknown>;

const [url, workerdUrl] = process.argv.slice(2).map((each) => each.replace("http", "ws"));
const opened: Pick<FlotillaClient, "close">[] = [];

async function openDurableObject(number: number): Promise<Exchange> {
  const socket = new WebSocket(`${workerdUrl}/${number}`);
  opened.push(socket);
  await new Promise((resolve) => socket.onopen = resolve);
  return (text) =>
    new Promise((resolve) => {
      socket.onmessage = ({ data }) => resolve(data);
      socket.send(text);
    });
}

function calling(client: FlotillaClient): Exchange {
  const reader = new ViewReader();
  const call = typedClient(client).call as (name: string, input: string) => Promise<unknown>;
  client.on("message", (data) => reader.read(data));
  return async (text) => {
    await call("write", text);
    return (reader.view as { latest: string }).latest;
  };
}

async function open(kind: Kind, number: number): Promise<Exchange> {
  if (kind === "workerd") return await openDurableObject(number);
  const client = await connect(`${url}/parties/${kind}/${number}`);
  opened.push(client);
  if (kind === "call") return calling(client);
  let hear = (_data: unknown): void => {};
  client.on("message", (data) => hear(data));
  return (text) => new Promise((resolve) => (hear = resolve, client.send(text)));
}

const exchanges = new Map<Kind, Exchange[]>();
for (const kind of KINDS) {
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
