/** Who can take a moving client's connection over, and with which rights. The clients speak the protocol by hand. */
import { expect, test } from "bun:test";
import {
  decodeToClient,
  encodeCapabilities,
  encodeRequest,
  encodeSubscribe,
  encodeTicket,
  MOVE,
  MOVE_SUBPROTOCOL,
  SENDER_BYTES,
  SUBPROTOCOL,
  type ToClient,
  TOPIC,
} from "../../src/protocol/sdk/frames.ts";
import { TICKET_MS } from "../../src/node/tickets.ts";
import { type Clock, systemClock } from "../../src/lib/clock.ts";
import { MoveCluster } from "../support/move_cluster.ts";
import type { ServedNode } from "../support/served_node.ts";
import { until } from "../support/until.ts";

class Speaker {
  readonly frames: ToClient[] = [];
  readonly socket: WebSocket;
  closeCode: number | undefined;

  constructor(url: string, subprotocols: string[]) {
    this.socket = new WebSocket(url, subprotocols);
    this.socket.binaryType = "arraybuffer";
    this.socket.onmessage = ({ data }) => this.frames.push(decodeToClient(new Uint8Array(data)));
    this.socket.onclose = ({ code }) => this.closeCode = code;
  }

  has(kind: string): boolean {
    return this.frames.some((frame) => frame.kind === kind);
  }

  async frame(kind: string): Promise<ToClient> {
    await until(`a frame "${kind}" has arrived`, () => this.has(kind));
    return this.frames.find((frame) => frame.kind === kind);
  }

  async closed(): Promise<number> {
    await until("the socket has closed", () => this.closeCode !== undefined);
    return this.closeCode;
  }
}

/** Connects a client that subscribes to `room`, and drains its node. Returns the client's ticket. */
async function ticketFrom(node: ServedNode, query: string) {
  const old = new Speaker(`${node.url}/ws?${query}`, [SUBPROTOCOL]);
  const { connectionId } = await old.frame("hello"), sender = new Uint8Array(SENDER_BYTES);
  old.socket.send(encodeCapabilities([MOVE]));
  old.socket.send(
    encodeRequest({ number: 1, ageMs: 0, sender, topic: TOPIC.subscribe, data: encodeSubscribe("room") }),
  );
  await old.frame("reply");
  void node.cluster.drain();
  return { old, connectionId, ticket: (await old.frame("move")).ticket };
}

async function show(ticket: string, node: ServedNode, query: string): Promise<Speaker> {
  const speaker = new Speaker(`${node.url}/ws?${query}`, [SUBPROTOCOL, MOVE_SUBPROTOCOL]);
  await speaker.frame("hello");
  speaker.socket.send(encodeTicket(ticket));
  return speaker;
}

/** Expects that the node refuses the ticket, and has sent nothing but its hello. */
async function expectRefusal(speaker: Speaker, hasSucceeded: () => boolean): Promise<void> {
  await until("the node has decided", () => speaker.closeCode !== undefined || hasSucceeded());
  expect([speaker.closeCode, speaker.frames.length]).toEqual([4001, 1]);
}

const authenticate = ({ url }: Request) => Object.fromEntries(new URL(url).searchParams);

test("a stolen ticket is useless to another user, and its owner can still use it", async () => {
  for (const owner of ["userId=ann", "connectionId=ann"]) {
    await using world = new MoveCluster({}, { authenticate });
    const [a, b] = [await world.start("a"), await world.start("b")];
    const { old, connectionId, ticket } = await ticketFrom(a, owner);
    for (const thief of ["userId=eve", "connectionId=eve", "userId=eve&connectionId=ann", ""]) {
      await expectRefusal(await show(ticket, b, thief), () => old.has("moved"));
    }
    expect(b.cluster.connectionCounts).toEqual({ a: 1, b: 0 });
    await show(ticket, b, owner);
    await old.frame("moved");
    expect(b.cluster.getConnectionNodeId(connectionId)).toBe("b");
  }
});

test("a ticket that is shown to two nodes at once holds at only one, and never again", async () => {
  await using world = new MoveCluster();
  const [a, b, c] = [await world.start("a"), await world.start("b"), await world.start("c")];
  const { old, ticket } = await ticketFrom(a, "user=ann");
  const both = [b, c].map(({ url }) => new Speaker(`${url}/ws?user=ann`, [SUBPROTOCOL, MOVE_SUBPROTOCOL]));
  for (const speaker of both) await speaker.frame("hello");
  let opened = 0;
  for (const { cluster } of [b, c]) cluster.on("connectionopen", () => opened++);
  for (const { socket } of both) socket.send(encodeTicket(ticket));
  const hasBothClaims = (): boolean => opened === 2;
  await until(
    "the nodes have decided",
    () => both.some(({ closeCode }) => closeCode !== undefined) || hasBothClaims(),
  );
  expect(both.map(({ closeCode }) => closeCode).sort()).toEqual([4001, undefined]);
  await until("the old connection has an answer", () => old.has("moved") || old.closeCode !== undefined);
  expect([old.has("moved"), opened]).toEqual([true, 1]);
  expect(await (await show(ticket, c, "user=ann")).closed()).toBe(4001);
});

test("an expired ticket is refused, and the client gets a new one", async () => {
  const timers: (() => void)[] = [];
  const clock: Clock = {
    ...systemClock,
    timer: (ms, fire) => (ms === TICKET_MS && timers.push(fire), systemClock.timer(ms, fire)),
  };
  await using world = new MoveCluster();
  const [a, b] = [await world.start("a", { clock }), await world.start("b")];
  const { old, ticket } = await ticketFrom(a, "user=ann");
  old.frames.length = 0;
  timers.at(-1)();
  await expectRefusal(await show(ticket, b, "user=ann"), () => old.has("moved"));
  await show((await old.frame("move")).ticket, b, "user=ann");
  await old.frame("moved");
});

test("a made-up ticket is refused, and a client without a ticket is not registered", async () => {
  await using world = new MoveCluster();
  const [a, b] = [await world.start("a"), await world.start("b")];
  await ticketFrom(a, "user=ann");
  expect(await (await show(`${"0".repeat(32)} a`, b, "user=ann")).closed()).toBe(4001);
  expect(await (await show("nonsense", b, "user=ann")).closed()).toBe(1013);
  const speaker = new Speaker(`${b.url}/ws?user=ann`, [SUBPROTOCOL, MOVE_SUBPROTOCOL]);
  await speaker.frame("hello");
  expect(b.cluster.connectionCounts.b).toBe(0);
  speaker.socket.send("a message");
  expect([await speaker.closed(), world.heard.size]).toEqual([1002, 0]);
});

test("the new node ends a subscription that authorize refuses, even if the client does not subscribe again", async () => {
  await using world = new MoveCluster();
  const [a, b] = [await world.start("a"), await world.start("b", {}, { authorize: () => false })];
  const { old, ticket } = await ticketFrom(a, "user=ann");
  const next = await show(ticket, b, "user=ann");
  await old.frame("moved");
  await until("the client has left", async () => (await b.cluster.channel("room").members()).length === 0);
  expect((await b.cluster.channel("room").publish("secret")).connections).toBe(0);
  expect(await next.frame("removed")).toMatchObject({ channel: "room" });
});

test("a new connection that closes before the handover leaves nothing behind", async () => {
  await using world = new MoveCluster();
  const [a, b] = [await world.start("a"), await world.start("b")];
  const { old, ticket } = await ticketFrom(a, "user=ann"), { node: parts } = b.cluster;
  const takeOver = parts.arrivals.takeOver.bind(parts.arrivals), ended = Promise.withResolvers<void>();
  parts.arrivals.takeOver = (...args) => {
    const taken = takeOver(...args);
    args[3].terminate();
    return taken.finally(ended.resolve);
  };
  await show(ticket, b, "user=ann");
  await ended.promise;
  expect(await b.cluster.channel("room").members()).toMatchObject([{ nodeId: "a" }]);
  expect((await b.cluster.channel("room").publish("hello")).connections).toBe(1);
  expect((await b.cluster.broadcast("hello")).connections).toBe(1);
  expect([old.closeCode, old.has("moved")]).toEqual([undefined, false]);
});
