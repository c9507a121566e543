/** Tests how the replies that wait for a slow SDK client count towards the limits of unhandled messages. */
import { expect, test } from "bun:test";
import { encodeRequest, TOPIC } from "../../src/protocol/sdk/frames.ts";
import { silentLogger } from "../../src/lib/logger.ts";
import { copyIdentity } from "../../src/server/gateway/admission.ts";
import { opener } from "../../src/server/gateway/opener.ts";
import { resolveLimits } from "../../src/server/sockets/limits.ts";
import { Pace } from "../../src/server/sockets/pace.ts";
import { HEARTBEAT_CHECKS, ServerSocket } from "../../src/server/sockets/server_socket.ts";
import { SDK } from "../../src/protocol/sdk/protocol.ts";
import { SimCluster } from "../support/sim_cluster.ts";
import { longTest } from "../support/long_test.ts";

/** Connects a client that sends 18,000 requests and reads none of the replies. */
async function clientWithUnreadReplies() {
  const sim = new SimCluster(3);
  const { cluster } = await sim.node("a", {
    slowConsumer: "drop",
    outboxBytesMax: 1_000,
    clientBytesMax: 2 ** 28,
  });
  const { clock } = sim;
  await clock.runUntil(() => cluster.ready);
  const [yes, nothing] = [() => true, () => {}];
  const raw = {
    bufferedBytes: Infinity,
    send: yes,
    ping: yes,
    pause: yes,
    close: nothing,
    terminate: nothing,
    resume: nothing,
  };
  const messageBytesMax = 1_000;
  const open = opener(
    cluster,
    { onRequest: () => "" },
    { admitted: true, connectionId: "eve", ownId: false, identity: copyIdentity({}) },
    {
      url: "ws://a/ws",
      headers: new Headers(),
      protocol: SDK,
      remote: undefined,
      messageBytesMax,
      startedAt: Infinity,
    },
  );
  const pace = new Pace(clock, resolveLimits({ unhandledBytes: 2 ** 27 }));
  const upgrade = { open, messageBytesMax, visit: undefined };
  const socket = new ServerSocket(raw, upgrade, { clock, logger: silentLogger }, pace, nothing);
  socket.start();
  const request = { sender: new Uint8Array(12), ageMs: 0, topic: TOPIC.application, data: "" };
  for (let number = 1; number <= 18_000; number++) {
    socket.received(encodeRequest({ ...request, number }));
    if (number % 500 === 0) await clock.advance(1_100);
  }
  return { sim, socket, raw, pace };
}

test("a client that is paused for its unread replies times out, unless it keeps reading", async () => {
  const { sim, socket } = await clientWithUnreadReplies();
  socket.send("x".repeat(100_000));
  for (let checks = 0; checks < 3 * HEARTBEAT_CHECKS; checks++) {
    socket.check();
    socket.drained();
  }
  expect(socket.send("")).toBe(true);
  for (let checks = 0; checks < HEARTBEAT_CHECKS; checks++) socket.check();
  expect(socket.send("")).toBe(false);
  await sim.stop();
});

longTest("a paused client counts as alive while it reads its backlog", async () => {
  const { sim, socket, raw } = await clientWithUnreadReplies();
  // Node and Deno report no progress until a whole batch is written. The outbox then refills the buffer.
  raw.send = () => (raw.bufferedBytes = Infinity, true);
  for (let checks = 0; checks < 3 * HEARTBEAT_CHECKS; checks++) {
    expect(socket.send("x".repeat(100_000))).toBe(true);
    socket.check();
    raw.bufferedBytes = 0;
    socket.drained();
  }
  socket.terminate();
  await sim.stop();
});

test("replies that a client does not read pause that client, but do not use up limits.unhandledBytes", async () => {
  const { sim, socket, raw, pace } = await clientWithUnreadReplies();
  expect([socket.isPaused, pace.unhandledMemory.used]).toEqual([true, 0]);
  raw.bufferedBytes = 0;
  socket.drained();
  await sim.clock.advance(1);
  expect(socket.isPaused).toBe(false);
  socket.terminate();
  await sim.stop();
});
