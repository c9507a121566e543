/** Clients that break the protocol get its own errors, and the node goes on. */
import { expect, test } from "bun:test";
import { until } from "../../support/until.ts";
import { connectCommand, rawClient, startSite } from "./site.ts";

test("what is no command closes the connection for good", async () => {
  await using site = await startSite(1);
  const connect = await connectCommand(),
    nested = `{"id":2,"publish":{"channel":"a","data":${"[".repeat(100_000)}${"]".repeat(100_000)}}}`;
  const flood = Array.from({ length: 3_000 }, () => "{}");
  for (
    const commands of [
      ["hello"],
      [{ id: 1, subscribe: { channel: "a" } }],
      [connect, connect],
      [connect, { subscribe: {} }],
      [connect, nested],
      [connect, ...flood],
    ]
  ) {
    using client = await rawClient(site.nodes[0]);
    client.send(...commands);
    expect((await client.closed).code).toBe(3501);
  }
  using binary = await rawClient(site.nodes[0], ["centrifuge-protobuf"]);
  binary.socket.send(Uint8Array.of(200, 200, 1, 8));
  expect((await binary.closed).code).toBe(3501);
});

test("what the node lacks or refuses is an error, and the client stays", async () => {
  await using site = await startSite(1, { connectionChannelsMax: 1 });
  using client = await rawClient(site.nodes[0]);
  const commands = [
    [{ subscribe: { channel: "a", tf: { key: "k" } } }, 108],
    [{ subscribe: { channel: "a", type: 1 } }, 108],
    [{ subscribe: { channel: "a", join_leave: true } }, 108],
    [{ subscribe: { channel: "x".repeat(1_000) } }, 107],
    [{ rpc: { method: "m" } }, 108],
    [{ dance: {} }, 104],
    [{ subscribe: { channel: "a", delta: "fossil", flag: 1 } }, undefined],
    [{ subscribe: { channel: "b" } }, 111],
  ];
  client.send(await connectCommand());
  for (const [at, [command, code]] of commands.entries()) {
    client.send({ id: at + 2, ...command }, "", "{}");
    expect([command, (await client.replyTo(at + 2)).error?.code]).toEqual([command, code]);
  }
});

test("a thousand subscriptions may share the frame of connect", async () => {
  await using site = await startSite(1);
  using client = await rawClient(site.nodes[0]);
  client.send(
    await connectCommand(),
    ...Array.from({ length: 1_000 }, (_, at) => ({ id: at + 2, subscribe: { channel: `room:${at}` } })),
  );
  await until("all replies", () => client.replies.length === 1_001);
  expect(client.replies.filter(({ error }) => error)).toEqual([]);
}, 30_000);

test(
  "a client that does not connect within ten seconds is closed, and one that sends too much at once",
  async () => {
    await using site = await startSite(1, { messageBytesMax: 1_000 });
    using silent = await rawClient(site.nodes[0]), long = await rawClient(site.nodes[0]);
    long.send(await connectCommand(), { id: 2, publish: { channel: "a", data: "x".repeat(1_000) } });
    expect([(await long.closed).code, await silent.closed]).toEqual([1009, {
      code: 3004,
      reason: "no token has arrived within 10000 ms",
    }]);
  },
  30_000,
);
