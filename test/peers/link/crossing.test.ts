import { describe, expect, test } from "bun:test";
import { type Bytes, setUint32 } from "../../../src/lib/bytes.ts";
import { silentLogger } from "../../../src/lib/logger.ts";
import { seededRandom } from "../../../src/lib/random.ts";
import { MESSAGES } from "../../../src/peers/link/contract.ts";
import { ClusterLinks } from "../../../src/peers/link/links.ts";
import { PACKET } from "../../../src/peers/link/packet.ts";
import type { TransportSink } from "../../../src/peers/transport.ts";
import { MemoryHub } from "../../../transports/memory.ts";
import { pendingCrypto } from "../../support/pending_crypto.ts";
import { scale } from "../../support/scale.ts";
import { SimClock } from "../../support/sim_clock.ts";
import { met, numbered, numberOf, SimLinks, TEST_PORT } from "../../support/sim_links.ts";

const LIMIT_MS = scale(20_000, 300_000);

/**
 * The maximum length of a handshake's `confirm` message, in bytes. The `hello` and `reply` messages are
 * longer, because they contain a public key.
 */
const CONFIRM_BYTES_MAX = 110;

type SimNode = ReturnType<SimLinks["node"]>;

/** Starts both nodes, makes node b send a hello, and expects that they get one session and keep it. */
async function expectOneSession(sim: SimLinks, a: SimNode, b: SimNode): Promise<void> {
  await sim.start(a, b);
  sim.hub.inject("a", "b", Uint8Array.of(PACKET.announce));
  await sim.clock.advance(6_000);
  expect({
    up: [a.count("up"), b.count("up")],
    down: a.count("down") + b.count("down"),
    met: met([a, b]),
  })
    .toEqual({ up: [1, 1], down: 0, met: true });
  await sim.stop();
}

describe("handshakes", () => {
  test(
    "a handshake leads to one session, even if the reply arrives just before the attempt times out",
    async () => {
      for (let seed = 1; seed <= scale(12, 200); seed++) {
        const sim = new SimLinks(seed, { faults: { latencyMs: 200 } });
        const [a, b] = [sim.node("a"), sim.node("b")];
        sim.hub.block("a", "b");
        await sim.start(a, b);
        await sim.clock.advance(4_400);
        sim.hub.heal();
        await sim.clock.advance(6_000);
        expect({ seed, up: [a.count("up"), b.count("up")] }).toEqual({ seed, up: [1, 1] });
        await sim.stop();
      }
    },
    LIMIT_MS,
  );

  test(
    "handshakes between two nodes lead to one session at each node, no matter when each node starts",
    async () => {
      for (let seed = 1; seed <= scale(8, 2_000); seed++) {
        const random = seededRandom(seed);
        const sim = new SimLinks(seed, {
          faults: { latencyMs: random.float() * 120, jitterMs: random.float() * 120 },
        });
        const [a, b] = [sim.node("a"), sim.node("b")];
        const [first, second] = random.float() < 0.5 ? [a, b] : [b, a];
        await sim.start(first);
        await sim.clock.advance(random.float() * 400);
        await sim.start(second);
        await sim.clock.advance(8_000);
        expect({ seed, up: [a.count("up"), b.count("up")], down: a.count("down") + b.count("down") })
          .toEqual({ seed, up: [1, 1], down: 0 });
        await sim.stop();
        expect({ seed, timers: sim.clock.timers }).toEqual({ seed, timers: 0 });
      }
    },
    LIMIT_MS,
  );

  test(
    "two nodes resume their session after both have lost the path between them",
    async () => {
      for (let seed = 1; seed <= scale(8, 2_000); seed++) {
        const random = seededRandom(seed);
        const sim = new SimLinks(seed, {
          features: ["lossless"],
          faults: { latencyMs: random.float() * 120, jitterMs: random.float() * 120 },
        });
        const [a, b] = [sim.node("a"), sim.node("b")];
        await sim.meet(a, b);
        await sim.clock.advance(1_000);
        const session = a.links.session("b");
        for (let cut = 0; cut < 3; cut++) {
          sim.hub.cut("a", "b");
          session?.send(MESSAGES, TEST_PORT, numbered(cut));
          await sim.clock.advance(random.float() * 300);
          sim.hub.heal();
          await sim.clock.advance(random.float() * 300);
        }
        await sim.clock.advance(4_000);
        expect({
          seed,
          down: a.count("down") + b.count("down"),
          met: met([a, b]),
          got: b.frames().map(numberOf),
        })
          .toEqual({ seed, down: 0, met: true, got: [0, 1, 2] });
        await sim.stop();
      }
    },
    LIMIT_MS,
  );

  test.each([0, 15, 35, 55])(
    "handshakes between two nodes lead to one session if a node sends a hello %i ms after it answered a hello",
    async (lateMs) => {
      const sim = new SimLinks(7, { faults: { latencyMs: 20 }, hints: false });
      const [a, b] = [sim.node("a"), sim.node("b")];
      let answered = false;
      sim.hub.tap(({ from, packet }) => {
        if (packet[0] === PACKET.announce) return false;
        if (from !== "a" || answered) return true;
        answered = true;
        sim.clock.timer(lateMs, () => sim.hub.inject("b", "a", Uint8Array.of(PACKET.announce)));
        return true;
      });
      await expectOneSession(sim, a, b);
    },
  );

  test.each([55, 500])(
    "two nodes get one session if each has confirmed a different handshake, and one confirm is %i ms late",
    async (lateMs) => {
      const sim = new SimLinks(9, { faults: { latencyMs: 20 }, hints: false });
      const [a, b] = [sim.node("a"), sim.node("b")];
      let fromA = 0;
      sim.hub.tap(({ from, to, packet }) => {
        if (packet[0] === PACKET.announce) return false;
        if (packet[0] !== PACKET.handshake) return true;
        // Injects an `announce` packet from node b just after node a has answered b's hello. The packet makes
        // node a send a hello of its own.
        if (from === "a" && fromA++ === 0) sim.hub.inject("b", "a", Uint8Array.of(PACKET.announce));
        // Delays node b's `confirm` messages, which are the shortest handshake messages.
        if (from !== "b" || packet.byteLength > CONFIRM_BYTES_MAX) return true;
        const confirm = packet.slice();
        sim.clock.timer(lateMs, () => sim.hub.inject(from, to, confirm));
        return false;
      });
      await expectOneSession(sim, a, b);
    },
  );

  test("a late confirm of an abandoned handshake does not interrupt a session that has been resumed", async () => {
    const sim = new SimLinks(9, { faults: { latencyMs: 20 } });
    const [a, b] = [sim.node("a"), sim.node("b")];
    await sim.meet(a, b);
    // Node b suspects node a, and starts a handshake.
    sim.hub.block("a", "b");
    await sim.clock.runUntil(() => b.count("suspect") === 1);
    sim.hub.heal();
    // Holds back b's `confirm`, and drops b's data until node a has started a handshake of its own.
    let confirm: Bytes = new Uint8Array(0);
    sim.hub.tap(({ from, packet }) => {
      if (from !== "b") return true;
      if (packet[0] !== PACKET.handshake) return b.links.stats().sessionsResumed > 0;
      if (packet.byteLength > CONFIRM_BYTES_MAX) return true;
      confirm = packet.slice();
      return false;
    });
    await sim.clock.runUntil(() => a.links.stats().sessionsResumed === 1);
    expect(confirm.byteLength).toBeGreaterThan(0);
    sim.hub.inject("b", "a", confirm);
    await sim.clock.advance(1);
    a.links.session("b")?.send(MESSAGES, TEST_PORT, numbered(1));
    await sim.clock.advance(100);
    expect(b.frames().map(numberOf)).toEqual([1]);
    await sim.stop();
  });

  test("two nodes soon complete a handshake, even if `announce` packets keep arriving", async () => {
    const sim = new SimLinks(8, { faults: { latencyMs: 5 }, hints: false });
    const [a, b] = [sim.node("a"), sim.node("b")];
    sim.hub.tap(({ packet }) => packet[0] !== PACKET.announce);
    await sim.start(a, b);
    for (let round = 0; round < 40 && !met([a, b]); round++) {
      sim.hub.inject("a", "b", Uint8Array.of(PACKET.announce));
      await sim.clock.advance(50);
    }
    expect(met([a, b])).toBe(true);
    await sim.stop();
  });

  test("a node pauses between handshake attempts, even if the broker at once reports every packet as undeliverable", async () => {
    const clock = new SimClock({ pending: pendingCrypto });
    const random = seededRandom(1);
    const transport = new MemoryHub({ clock, random, faults: {} }).transport("a");
    let sent = 0;
    let sink: TransportSink | undefined;
    const start = transport.start.bind(transport);
    transport.start = (own) => {
      sink = own;
      return start(own);
    };
    transport.send = (nodeId) => {
      sent++;
      clock.timer(1, () => sink?.peerGone(nodeId));
    };
    const links = new ClusterLinks(transport, { clusterName: "test" }, {
      nodeId: "a",
      clock,
      random,
      logger: silentLogger,
    });
    const started = links.start();
    await clock.advance(0);
    await started;
    sink?.peerSeen("b");
    await clock.advance(4_000);
    expect(sent).toBeGreaterThan(1);
    expect(sent).toBeLessThan(20);
    await links.stop();
    // The transport above reports the goodbye as undeliverable, too.
    await clock.advance(1);
    expect(clock.timers).toBe(0);
  });

  test("handshakes between two nodes succeed even if any single packet is lost, late or duplicated", async () => {
    for (const fault of ["lost", "late", "doubled"] as const) {
      for (let victim = 0; victim < 8; victim++) {
        const sim = new SimLinks(1_000 + victim, { faults: { latencyMs: 5 } });
        const [a, b] = [sim.node("a", { seal: "never" }), sim.node("b", { seal: "never" })];
        let seen = 0;
        sim.hub.tap(({ from, to, packet, broadcast }) => {
          if (broadcast || packet[0] === PACKET.announce || seen++ !== victim) return;
          const copy: Bytes = packet.slice();
          if (fault !== "lost") sim.clock.timer(300, () => sim.hub.inject(from, to, copy));
          return fault === "doubled";
        });
        await sim.start(a, b);
        await sim.clock.advance(4_000);
        const context = { fault, victim };
        expect({ ...context, met: met([a, b]), down: a.count("down") + b.count("down") })
          .toEqual({ ...context, met: true, down: 0 });
        await sim.stop();
      }
    }
  });
});

describe("a node that has restarted", () => {
  type Node = ReturnType<SimLinks["node"]>;

  /** Restarts node b on a fast network. Resolves with the new node once node a has accepted or refused it. */
  async function restart(sim: SimLinks, a: Node, b: Node): Promise<Node> {
    await b.kill();
    sim.hub.setFaults({ latencyMs: 1 }, "b", "a");
    const again = sim.node("b");
    await sim.start(again);
    await sim.clock.runUntil(() => a.count("up") === 2 || again.fatal !== undefined, 3_000);
    return again;
  }

  test("a restarted node gets a session, even if packets that it sent before the restart still arrive", async () => {
    const sim = new SimLinks(5, { faults: { latencyMs: 1 } });
    const [a, b] = [sim.node("a"), sim.node("b")];
    await sim.meet(a, b);
    // Delays node b's last packets by up to a few seconds, so that they arrive after b has restarted.
    sim.hub.setFaults({ latencyMs: 200, jitterMs: 3_000 }, "b", "a");
    const session = b.links.session("a");
    for (let index = 0; index < 60; index++) {
      session?.datagram(TEST_PORT, numbered(index));
      await sim.clock.advance(1);
    }
    const again = await restart(sim, a, b);
    expect(again.fatal).toBeUndefined();
    expect(a.links.peer("b")?.incarnation).toBe(again.links.incarnation);
    await sim.stop();
  });

  test("a restarted node is not refused because it answered a ping before the restart", async () => {
    const sim = new SimLinks(5, { faults: { latencyMs: 1 } });
    const [a, b] = [sim.node("a"), sim.node("b")];
    await sim.meet(a, b);
    await sim.clock.advance(100);
    // After a `reset` packet, node "a" pings node "b". The answer arrives only after "b" has restarted.
    const reset = Uint8Array.of(PACKET.reset, 0, 0, 0, 0);
    setUint32(reset, 1, a.links.session("b")?.space?.tagOut ?? 0);
    sim.hub.setFaults({ latencyMs: 500 }, "b", "a");
    sim.hub.inject("b", "a", reset);
    await sim.clock.advance(10);
    const again = await restart(sim, a, b);
    expect(again.fatal).toBeUndefined();
    await sim.stop();
  });
});

describe("a node that restarts in the middle of a handshake", () => {
  test.each(["a", "c"])(
    "a node that restarts during a handshake gets a session with node %s within 1.5 s, without waiting for a timeout",
    async (nodeId) => {
      for (let seed = 1; seed <= scale(10, 1_000); seed++) {
        const random = seededRandom(seed);
        const sim = new SimLinks(seed, { faults: { latencyMs: random.float() * 20 } });
        const [other, b] = [sim.node(nodeId), sim.node("b")];
        await sim.start(other, b);
        await sim.clock.advance(random.float() * 60);
        await b.kill();
        const again = sim.node("b");
        await sim.start(again);
        await sim.clock.advance(1_500);
        expect({ seed, met: met([other, again]) }).toEqual({ seed, met: true });
        await sim.stop();
      }
    },
    LIMIT_MS,
  );
});

describe("a node that starts again after a shutdown", () => {
  test.each(["a", "c"])(
    "node %s connects at once, even if its peer was about to forget it during the handshake",
    async (nodeId) => {
      // A node forgets a peer 10 seconds after the peer has left.
      for (let awayMs = 9_800; awayMs <= 10_600; awayMs += 100) {
        const sim = new SimLinks(1, { faults: { latencyMs: 100 } });
        const [peer, first, second] = [sim.node("b"), sim.node(nodeId), sim.node(nodeId)];
        await sim.meet(peer, first);
        await sim.settle(first.links.stop());
        await sim.clock.advance(awayMs);
        await sim.start(second);
        await sim.clock.advance(1_000);
        expect({ awayMs, met: met([peer, second]), downs: second.count("down") })
          .toEqual({ awayMs, met: true, downs: 0 });
        await sim.stop();
      }
    },
  );
});

describe("two nodes with the same nodeId", () => {
  test(
    "if two nodes with the same nodeId start at the same time, one gets a session and the other fails with `id-in-use`",
    async () => {
      for (let seed = 1; seed <= scale(4, 300); seed++) {
        const random = seededRandom(seed);
        const faults = { latencyMs: random.float() * 30, jitterMs: random.float() * 30 };
        const sim = new SimLinks(seed, { faults: random.float() < 0.3 ? { latencyMs: 0 } : faults });
        const [a, one, two] = [sim.node(seed % 2 === 0 ? "a" : "c"), sim.node("b"), sim.node("b")];
        for (const twin of [one, two]) {
          twin.links.onFatal = (error) => {
            twin.fatal = error;
            void twin.links.stop();
          };
        }
        await sim.start(a, one, two);
        await sim.clock.advance(20_000);
        const fatal = [one, two].filter((twin) => twin.fatal !== undefined);
        expect({
          seed,
          fatal: fatal.map((twin) => twin.fatal?.code),
          ups: a.count("up"),
          downs: a.count("down"),
        })
          .toEqual({ seed, fatal: ["id-in-use"], ups: 1, downs: 0 });
        expect(a.links.peer("b")?.incarnation).toBe((fatal[0] === one ? two : one).links.incarnation);
        await sim.stop();
      }
    },
    LIMIT_MS,
  );
});
