/** SDK clients that return to their rooms, in a process that `main.ts` starts on Bun. */
import { connect, type FlotillaClient } from "../../src/client/mod.ts";
import { serveCommands } from "../support/worker.ts";

export interface Wave {
  readonly urls: readonly string[];
  readonly clients: number;
  /** The clients are divided equally among the rooms. */
  readonly rooms: readonly { readonly name: string; readonly after: string }[];
  /** The rooms have the messages with the numbers from 1 to this one after the offset `after`. */
  readonly messages: number;
}

/** Longer than any wave takes, because a client's first connection is not tried again. */
const CONNECT_MS_MAX = 50_000;

const open: FlotillaClient[] = [];

await serveCommands({}, { comeBack }, () => Promise.resolve(open.forEach((client) => client.close())));

/** Returns the time until all clients have their messages, in ms. Rejects if one is missing or out of order. */
async function comeBack({ urls, clients, rooms, messages }: Wave): Promise<number> {
  const began = performance.now();
  await Promise.all(Array.from({ length: clients }, async (_, number) => {
    const { name, after } = rooms[Math.floor(number * rooms.length / clients)] as Wave["rooms"][number];
    const url = `${urls[number % urls.length]}?id=${name}.${number}`;
    const client = await connect(url, { connectTimeoutMs: CONNECT_MS_MAX }), room = client.channel(name);
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    let received = 0;
    open.push(client);
    room.on("message", (data) => {
      if (parseInt(data as string) !== ++received) {
        reject(new Error(`${url} got ${data} as number ${received}`));
      }
    });
    room.on("subscribed", ({ recovered }) => {
      if (recovered && received === messages) resolve();
      else reject(new Error(`${url} got ${received} of ${messages} messages, with recovered: ${recovered}`));
    });
    await Promise.all([room.subscribe({ after }), promise]);
  }));
  return performance.now() - began;
}
