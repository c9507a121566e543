import { describe, expect, test } from "bun:test";
import type { Bytes } from "../../../src/lib/bytes.ts";
import { silentLogger } from "../../../src/lib/logger.ts";
import { randomBelow, seededRandom } from "../../../src/lib/random.ts";
import { ClusterKeys } from "../../../src/peers/link/cluster_keys.ts";
import type { DownReason } from "../../../src/peers/link/contract.ts";
import { MESSAGES } from "../../../src/peers/link/contract.ts";
import { ClusterLinks } from "../../../src/peers/link/links.ts";
import { encodePacket, PACKET, PROTOCOL_VERSION } from "../../../src/peers/link/packet.ts";
import type { TransportSink } from "../../../src/peers/transport.ts";
import { firstSeed } from "../../support/measure.ts";
import { PathNetwork, PathTransport, type TestPath } from "../../support/path_network.ts";
import { pendingCrypto } from "../../support/pending_crypto.ts";
import { scale } from "../../support/scale.ts";
import { SimClock } from "../../support/sim_clock.ts";
import { numbered, numberOf, TEST_PORT } from "../../support/sim_links.ts";

interface Node {
  readonly end: readonly [string, PathTransport];
  readonly links: ClusterLinks;
  readonly got: number[];
  readonly ups: string[];
  readonly downs: DownReason[];
}

class World {
  readonly clock: SimClock = new SimClock({ pending: pendingCrypto });
  readonly network: PathNetwork = new PathNetwork(this.clock);
  readonly #nodes: Node[] = [];

  async node(nodeId: string): Promise<Node> {
    const transport = new PathTransport();
    const random = seededRandom(this.#nodes.length + 1);
    const links = new ClusterLinks(transport, { clusterName: "test", secret: "only the nodes know" }, {
      nodeId,
      clock: this.clock,
      random,
      logger: silentLogger,
    });
    const node: Node = { end: [nodeId, transport], links, got: [], ups: [], downs: [] };
    links.register(TEST_PORT, {
      up: (session) => void node.ups.push(session.nodeId),
      down: (_session, reason) => void node.downs.push(reason),
      frame: (_session, _lane, payload) => void node.got.push(numberOf(payload)),
    });
    this.#nodes.push(node);
    const started = links.start();
    await this.clock.advance(0);
    await started;
    return node;
  }

  async stop(): Promise<void> {
    for (const { links } of this.#nodes) {
      const stopped = links.stop();
      await this.clock.advance(10);
      await stopped;
    }
    expect(this.clock.timers).toBe(0);
  }
}

function send(from: Node, to: string, number: number): void {
  from.links.session(to)?.send(MESSAGES, TEST_PORT, numbered(number));
}

const resumed = ({ links }: Node): boolean => [...links.sessions()].every(({ space }) => space !== undefined);

describe("paths between two nodes", () => {
  test("when the path of a session closes, the session continues on the next path that opens", async () => {
    const world = new World();
    const [a, b] = [await world.node("a"), await world.node("b")];
    let path = world.network.connect(a.end, b.end);
    await world.clock.runUntil(() => a.ups.length === 1 && b.ups.length === 1, 1_000);
    for (let round = 0; round < 5; round++) {
      send(a, "b", 2 * round);
      path.close("cut");
      send(a, "b", 2 * round + 1);
      await world.clock.advance(200);
      path = round % 2 === 0 ? world.network.connect(b.end, a.end) : world.network.connect(a.end, b.end);
      await world.clock.advance(500);
    }
    expect(b.got).toEqual([0, 1, 2, 3, 4, 5, 6, 7, 8, 9]);
    expect([a.ups, b.ups, a.downs, b.downs]).toEqual([["b"], ["a"], [], []]);
    await world.stop();
  });

  test("both nodes choose the same path if two paths open at about the same time", async () => {
    for (let gapMs = 0; gapMs < 12; gapMs++) {
      const world = new World();
      const [a, b] = [await world.node("a"), await world.node("b")];
      world.network.connect(a.end, b.end);
      await world.clock.advance(gapMs);
      world.network.connect(b.end, a.end);
      await world.clock.advance(2_000);
      send(a, "b", 1);
      send(b, "a", 2);
      await world.clock.advance(100);
      expect({ gapMs, got: [b.got, a.got], ups: [a.ups, b.ups], downs: [...a.downs, ...b.downs] })
        .toEqual({ gapMs, got: [[1], [2]], ups: [["b"], ["a"]], downs: [] });
      await world.stop();
    }
  });

  test("a silent path is closed when the session times out", async () => {
    const world = new World();
    const [a, b] = [await world.node("a"), await world.node("b")];
    const path = world.network.connect(a.end, b.end);
    await world.clock.runUntil(() => a.ups.length === 1 && b.ups.length === 1, 1_000);
    path.silent = true;
    if (path.other !== undefined) path.other.silent = true;
    await world.clock.advance(7_000);
    expect([a.downs, b.downs]).toEqual([["timeout"], ["timeout"]]);
    expect(path.open).toBe(false);
    world.network.connect(a.end, b.end);
    await world.clock.advance(2_000);
    expect([a.ups, b.ups]).toEqual([["b", "b"], ["a", "a"]]);
    await world.stop();
  });
});

describe("a path that closes during a handshake", () => {
  test.each([["reply", "a", 1], ["confirm", "b", 2]] as const)(
    "a path that closes during a handshake is not used for the session, even if it closes while the %s is being verified",
    async (_message, at, count) => {
      const world = new World();
      const [a, b] = [await world.node("a"), await world.node("b")];
      const path = world.network.connect(a.end, b.end);
      world.network.connect(a.end, b.end);
      const receiver = at === "a" ? a.end[1] : b.end[1];
      const sink = receiver.sink as TransportSink;
      let handshakes = 0;
      receiver.sink = {
        ...sink,
        packet: (from, packet, by) => {
          sink.packet(from, packet, by);
          if (packet[0] !== PACKET.handshake || (by !== path && by !== path.other)) return;
          if (++handshakes === count) path.closeNow();
        },
      };
      await world.clock.advance(1_000);
      expect(path.open).toBe(false);
      send(a, "b", 1);
      await world.clock.advance(10);
      expect([b.got, a.ups, b.ups, a.downs, b.downs]).toEqual([[1], ["b"], ["a"], [], []]);
      await world.stop();
    },
  );

  test(
    "two nodes connect without waiting for a timeout, even if paths open and close at random during the handshake",
    async () => {
      const first = firstSeed(1);
      for (let seed = first; seed < first + scale(40, 3_000); seed++) {
        const random = seededRandom(seed);
        const world = new World();
        const [a, b] = [await world.node("a"), await world.node("b")];
        const paths: TestPath[] = [];
        const connect = (): void => {
          const [from, to] = random.float() < 0.5 ? [a, b] : [b, a];
          paths.push(world.network.connect(from.end, to.end));
        };
        const close = (): void => {
          const open = paths.filter((path) => path.open);
          if (open.length > 0) open[randomBelow(random, open.length)]?.closeNow();
        };
        for (let step = 0; step < 15; step++) {
          if (random.float() < 0.5) connect();
          const moved = world.clock.advance(
            random.float() < 0.5 ? randomBelow(random, 8) : random.float() * 150,
          );
          // Waits a random number of event loop turns, so that `close()` sometimes runs between two
          // cryptographic operations of a handshake.
          for (let turns = randomBelow(random, 12); turns > 0; turns--) {
            await new Promise((resolve) => void setImmediate(resolve));
          }
          if (random.float() < 0.5) close();
          await moved;
        }
        for (let round = 0; round < 10; round++) {
          if (!paths.some((path) => path.open)) connect();
          await world.clock.advance(100);
        }
        send(a, "b", seed);
        await world.clock.advance(100);
        expect({ seed, got: b.got, timeouts: [...a.downs, ...b.downs].includes("timeout") })
          .toEqual({ seed, got: [seed], timeouts: false });
        await world.stop();
      }
    },
    scale(20_000, 600_000),
  );
});

describe("an outsider with a path to a node", () => {
  test("an outsider cannot prevent or end a session by claiming the peer's nodeId again and again", async () => {
    const world = new World();
    const [a, b] = [await world.node("a"), await world.node("b")];
    for (let round = 0; round < 60; round++) {
      world.network.intrude(a.end[1], "b");
      world.network.intrude(b.end[1], "a");
      if (round === 20) world.network.connect(a.end, b.end);
      await world.clock.advance(100);
      if (round > 40) send(a, "b", round);
    }
    await world.clock.advance(100);
    expect([a.ups, b.ups, a.downs, b.downs]).toEqual([["b"], ["a"], [], []]);
    expect(b.got).toEqual(Array.from({ length: 19 }, (_, index) => 41 + index));
    await world.stop();
  });

  test("an outsider cannot prevent two nodes from reconnecting by flooding one of them with handshake packets", async () => {
    const world = new World();
    const [a, b] = [await world.node("a"), await world.node("b")];
    const path = world.network.connect(a.end, b.end);
    await world.clock.runUntil(() => a.ups.length === 1 && b.ups.length === 1, 1_000);
    const outsider = world.network.intrude(a.end[1], "c");
    const garbage = new Uint8Array(250).fill(7);
    garbage.set([
      PACKET.handshake,
      PROTOCOL_VERSION,
      ...(await ClusterKeys.derive("test", "only the nodes know")).tag,
    ]);
    for (let ms = 0; ms < 700; ms++) {
      for (let copy = 0; copy < 10; copy++) world.clock.timer(copy / 10 + 0.05, () => outsider.send(garbage));
      if (ms === 400) path.close("cut");
      if (ms === 410) world.network.connect(b.end, a.end);
      await world.clock.advance(1);
    }
    send(a, "b", 1);
    await world.clock.advance(100);
    expect([b.got, a.downs, b.downs, resumed(a)]).toEqual([[1], [], [], true]);
    await world.stop();
  });

  test.each([["opened both paths", false], ["accepted both paths", true]])(
    "an outsider who relays the packets of two nodes does not become the path between them, if the outsider has %s",
    async (_how, lured) => {
      const world = new World();
      const [a, b] = [await world.node("a"), await world.node("b")];
      let [toA, toB] = [
        world.network.intrude(a.end[1], "b", lured),
        world.network.intrude(b.end[1], "a", lured),
      ];
      let relayed = 0;
      const relay = async (rounds: number): Promise<void> => {
        for (let round = 0; round < rounds; round++) {
          if (!toA.open) toA = world.network.intrude(a.end[1], "b", lured);
          if (!toB.open) toB = world.network.intrude(b.end[1], "a", lured);
          for (const [from, to] of [[toA, toB], [toB, toA]] as const) {
            for (const packet of from.inbox.splice(0)) {
              relayed++;
              to.send(packet);
            }
          }
          await world.clock.advance(5);
        }
      };
      await relay(200);
      expect([a.ups, b.ups]).toEqual([[], []]);
      expect(relayed).toBeGreaterThan(3);
      expect(a.links.stats().dropped.relayed + b.links.stats().dropped.relayed).toBeGreaterThan(0);
      world.network.connect(a.end, b.end);
      await relay(40);
      send(a, "b", 7);
      await relay(40);
      expect([b.got, a.ups, b.ups, a.downs, b.downs]).toEqual([[7], ["b"], ["a"], [], []]);
      await world.stop();
    },
  );

  test("an outsider cannot send frames in an unencrypted session, even if the outsider knows the tag of the session", async () => {
    const world = new World();
    const [a, b] = [await world.node("a"), await world.node("b")];
    const heard: Bytes[] = [];
    const path = world.network.connect(a.end, b.end);
    const passed = path.send.bind(path);
    path.send = (packet) => {
      heard.push(packet.slice());
      passed(packet);
    };
    await world.clock.runUntil(() => a.ups.length === 1 && b.ups.length === 1, 1_000);
    await world.clock.advance(10);
    expect(b.links.session("a")?.space?.sealed).toBe(false);
    const tag = heard.findLast((packet) => packet[0] === PACKET.plain)?.subarray(2, 6) as Bytes;
    const outsider = world.network.intrude(b.end[1], "a");
    for (let number = 0; number < 50; number++) {
      const payload = numbered(666);
      const fragment = {
        lane: MESSAGES,
        sequence: number % 5,
        port: TEST_PORT,
        total: 8,
        first: true,
        last: true,
        payload,
      };
      const plan = {
        ack: undefined,
        ping: true,
        end: number % 7 === 0 ? [0, 0, 0] : undefined,
        datagrams: [],
        fragments: [fragment],
      };
      outsider.send(
        encodePacket(PACKET.plain, 0, new DataView(tag.buffer, tag.byteOffset).getUint32(0), number, plan),
      );
    }
    await world.clock.advance(100);
    send(a, "b", 1);
    await world.clock.advance(100);
    expect(b.got).toEqual([1]);
    expect([a.downs, b.downs, resumed(b)]).toEqual([[], [], true]);
    await world.stop();
  });
});
