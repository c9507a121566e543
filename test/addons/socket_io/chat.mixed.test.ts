import { expect, test } from "bun:test";
import { io as connect, type Socket } from "socket.io-client";
import { type Child, startChild } from "../../support/child.ts";
import { freePort } from "../../support/free_port.ts";
import { commandFor, ROOT, RUNTIMES } from "../../support/runtimes.ts";
import { until } from "../../support/until.ts";

const TIMEOUT_MS = 60_000;

test(
  "when one of three chat servers on different runtimes is killed, the other two still deliver each other's messages exactly once",
  async () => {
    await using started = new AsyncDisposableStack();
    const ports: number[] = [];
    const servers: Child[] = [];
    for (const runtime of RUNTIMES) {
      const port = await freePort();
      ports.push(port);
      const args = [runtime, `${port}`, `${ports[0]}`];
      servers.push(
        started.use(startChild(...commandFor(runtime, `${ROOT}/test/addons/socket_io/chat_server.ts`, args))),
      );
    }
    await Promise.all(servers.map((server) => server.waitFor(/nodes 3/, TIMEOUT_MS)));
    const heard: string[][] = [];
    const clients: Socket[] = [];
    // The clients start with HTTP long polling and upgrade to a WebSocket, as they do by default.
    for (const port of ports) {
      const client = connect(`http://127.0.0.1:${port}`, { forceNew: true });
      started.defer(() => void client.disconnect());
      const texts: string[] = [];
      client.on("chat", (text: string) => void texts.push(text));
      heard.push(texts);
      clients.push(client);
    }
    await until("all clients are connected", () => clients.every(({ connected }) => connected), TIMEOUT_MS);

    const said: string[][] = [[], [], []];
    const say = (index: number): void => {
      const text = `${index}: ${said[index]?.length}`;
      said[index]?.push(text);
      clients[index]?.emit("chat", text);
    };
    const talk = async (speakers: readonly number[], rounds: number): Promise<void> => {
      for (let round = 0; round < rounds; round++) {
        speakers.forEach(say);
        await new Promise((resolve) => setTimeout(resolve, 2));
      }
    };
    /**
     * Returns the messages that client `listener` has received from client `speaker`, in order of arrival.
     */
    const heardOf = (listener: number, speaker: number): string[] =>
      heard[listener]?.filter((text) => text.startsWith(`${speaker}:`)) ?? [];
    const haveHeardAll = (listeners: readonly number[], speakers: readonly number[]): boolean =>
      listeners.every((listener) =>
        speakers.every((speaker) => heardOf(listener, speaker).length >= (said[speaker]?.length ?? 0))
      );

    await talk([0, 1, 2], 100);
    await until("all have heard all", () => haveHeardAll([0, 1, 2], [0, 1, 2]), TIMEOUT_MS);
    const talking = talk([0, 1, 2], 200);
    await servers[2]?.kill();
    await talking;
    await talk([0, 1], 100);
    await until("the others have heard each other", () => haveHeardAll([0, 1], [0, 1]), TIMEOUT_MS);
    for (const listener of [0, 1]) {
      for (const speaker of [0, 1]) expect(heardOf(listener, speaker)).toEqual(said[speaker] ?? []);
      // Messages in flight from the killed server may be lost, but none arrives twice or out of order.
      const rest = heardOf(listener, 2);
      expect(rest).toEqual(said[2]?.slice(0, rest.length) ?? []);
    }

    // A server that shuts down gracefully can still tell the others that its clients have left.
    const left: string[] = [];
    clients[0]?.on("left", (nodeId: string) => void left.push(nodeId));
    servers[1]?.signal("SIGTERM");
    expect((await servers[1]?.ended(TIMEOUT_MS))?.code).toBe(0);
    await until("the first client knows", () => left.length > 0, TIMEOUT_MS);
    expect(left).toEqual([RUNTIMES[1] as string]);
  },
  2 * TIMEOUT_MS,
);
