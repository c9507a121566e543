/** Outsiders and clients send invalid data to a real node. Another client must still get its messages. */
import net from "node:net";
import { afterEach, describe, expect, test } from "bun:test";
import type { ClusterStats } from "../../src/node/contract.ts";
import { type Child, startChild } from "../support/child.ts";
import { CLEAN_ENV, portOf } from "../support/node_process.ts";
import { nodeCommand, ROOT, type Runtime, RUNTIMES } from "../support/runtimes.ts";
import { share } from "../support/scale.ts";
import { until } from "../support/until.ts";
import { subprotocolsOf } from "../../transports/ws_subprotocol.ts";

const PATIENCE_MS = 30_000;
const SECRET = "only the nodes know";
/**
 * The subprotocols by which nodes recognize each other. The attackers in these tests replay them to open
 * sockets at `/cluster` without knowing the secret.
 */
const SUBPROTOCOLS = [...await subprotocolsOf(SECRET)];

const started: Child[] = [];
const sockets: WebSocket[] = [];
afterEach(async () => {
  for (const socket of sockets.splice(0)) socket.close();
  await Promise.all(started.splice(0).map((child) => child.kill()));
});

interface RealNode {
  readonly child: Child;
  readonly port: number;
}

async function startNode(runtime: Runtime, ...flags: string[]): Promise<RealNode> {
  const child = startChild(...nodeCommand(runtime, ["--port", "0", ...flags]), {
    cwd: ROOT,
    env: CLEAN_ENV,
  });
  started.push(child);
  return { child, port: await portOf(child) };
}

interface Open {
  readonly socket: WebSocket;
  readonly messages: unknown[];
  closed: { code: number; reason: string } | undefined;
}

async function open(node: RealNode, path: string): Promise<Open> {
  const socket = new WebSocket(`ws://127.0.0.1:${node.port}${path}`, SUBPROTOCOLS);
  socket.binaryType = "arraybuffer";
  sockets.push(socket);
  const self: Open = { socket, messages: [], closed: undefined };
  socket.addEventListener("message", ({ data }) => void self.messages.push(data));
  socket.addEventListener("close", ({ code, reason }) => void (self.closed = { code, reason }));
  await new Promise((resolve, reject) => {
    socket.addEventListener("open", resolve);
    socket.addEventListener("error", reject);
  });
  return self;
}

/** Returns the HTTP request that opens a WebSocket. */
function handshake(node: RealNode, id: string): string {
  return `GET /ws?id=${id} HTTP/1.1\r\nhost: 127.0.0.1:${node.port}\r\nupgrade: websocket\r\nconnection: upgrade\r\n` +
    "sec-websocket-version: 13\r\nsec-websocket-key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n";
}

async function stats(node: RealNode): Promise<ClusterStats> {
  return await (await fetch(`http://127.0.0.1:${node.port}/api/stats`)).json() as ClusterStats;
}

async function post(node: RealNode, id: string, body: string | Uint8Array<ArrayBuffer>): Promise<string> {
  const answer = await fetch(`http://127.0.0.1:${node.port}/api/messages/${id}`, { method: "POST", body });
  return (await answer.json() as { outcome: string }).outcome;
}

describe.each(RUNTIMES)("a real node on %s", (runtime) => {
  test("a node keeps serving clients while outsiders send invalid data to /cluster", async () => {
    const node = await startNode(runtime, "--id", "a", "--secret", SECRET);
    const honest = await open(node, "/ws?id=honest");
    for (const hello of ["", "{", "[]", '{"nodeId":"a"}', "x".repeat(100_000), "null", '{"nodeId":5}']) {
      const outsider = await open(node, "/cluster");
      outsider.socket.send(hello);
      outsider.socket.send(new Uint8Array(1_000).fill(1));
    }
    for (const bytes of [0, 1, 20, 300_000, 2_000_000]) {
      const outsider = await open(node, "/cluster");
      for (let type = 0; type < 8; type++) outsider.socket.send(new Uint8Array(bytes).fill(type));
    }
    const stalled = await open(node, "/cluster");
    await until("the outsiders are counted", async () => {
      const { transport } = (await stats(node)).links;
      return (transport["malformed"] ?? 0) + (transport["too-large"] ?? 0) >= 10;
    });
    expect(await post(node, "honest", "still here")).toBe("delivered");
    await until("the honest client has its message", () => honest.messages.includes("still here"));
    expect(stalled.closed?.code ?? 4009).toBe(4009);
  }, PATIENCE_MS);

  test(
    "a node counts the clients that it disconnects, separately for each reason",
    async () => {
      const node = await startNode(runtime, "--id", "a");
      const honest = await open(node, "/ws?id=honest");
      const sender = await open(node, "/ws?id=sender");
      sender.socket.send(new Uint8Array(17 * 1_048_576));
      await until("the sender of 17 MiB is closed", () => sender.closed !== undefined);
      expect([1009, 1006]).toContain(sender.closed?.code as number);

      const first = await open(node, "/ws?id=twice");
      const second = await open(node, "/ws?id=twice");
      await until("the first of two is closed", () => first.closed !== undefined);
      expect(first.closed?.code).toBe(4409);
      expect(await post(node, "twice", "to the second")).toBe("delivered");
      await until("the second has it", () => second.messages.length === 1);

      const silent = net.connect(node.port, "127.0.0.1");
      silent.on("error", () => undefined);
      silent.write(handshake(node, "silent"));
      await until(
        "the client that will not read is connected",
        async () => (await post(node, "silent", "first")) === "delivered",
      );
      silent.pause();
      const outcomes = new Set<string>();
      const payload = new Uint8Array(1_000_000);
      for (let sent = 0; sent < 40 && !outcomes.has("not-found"); sent++) {
        const pending = post(node, "silent", payload);
        outcomes.add(
          await Promise.race([pending, new Promise<string>((resolve) => setTimeout(resolve, 100, "waits"))]),
        );
      }
      await until(
        "the client that does not read is disconnected",
        async () => (await post(node, "silent", "x")) === "not-found",
      );
      silent.destroy();

      const gone = net.connect(node.port, "127.0.0.1");
      gone.on("error", () => undefined);
      gone.write(handshake(node, "gone"));
      await until(
        "the client that will disappear is connected",
        async () => (await post(node, "gone", "x")) === "delivered",
      );
      const { vanished } = (await stats(node)).rejected;
      gone.resetAndDestroy();
      await until(
        "the client that disappeared is counted",
        async () => (await stats(node)).rejected.vanished > vanished,
      );

      // The node may see the socket close later than the client does, and only then updates its statistics.
      await until(
        "the sender of 17 MiB is counted",
        async () => (await stats(node)).rejected["too-large"] > 0,
      );
      const { rejected } = await stats(node);
      expect({ ...rejected }).toMatchObject({ "too-large": 1, "replaced": 1, "slow-consumer": 1 });
      expect(await post(node, "honest", "still here")).toBe("delivered");
      await until("the honest client has its message", () => honest.messages.includes("still here"));
    },
    PATIENCE_MS,
  );
});

describe.each([...share(RUNTIMES, 2, 3)])("a real node on %s", (runtime) => {
  test(
    "a node refuses a peer with a wrong secret, a wrong cluster name or a nodeId that is already in use",
    async () => {
      const node = await startNode(runtime, "--id", "a", "--secret", SECRET);
      const nodes = ["--nodes", `ws://127.0.0.1:${node.port}`];
      const [peer, stranger, foreigner] = await Promise.all([
        startNode(runtime, "--id", "b", "--secret", SECRET, ...nodes),
        startNode(runtime, "--id", "c", "--secret", "another secret of nodes", ...nodes),
        startNode(runtime, "--id", "d", "--secret", SECRET, "--cluster-name", "other", ...nodes),
      ]);
      await stranger.child.waitFor(/cannot reach.*this node has another secret/);
      await node.child.waitFor(/refused another node: set the option secret/);
      for (const each of [foreigner, node]) await each.child.waitFor(/refuse.*wrong-cluster/);
      await node.child.waitFor(/node up.*"b"/);
      const twin = startChild(
        ...nodeCommand(runtime, ["--port", "0", "--id", "b", "--secret", SECRET, ...nodes]),
        { cwd: ROOT, env: CLEAN_ENV },
      );
      started.push(twin);
      const { code, output } = await twin.ended();
      expect(code).toBe(1);
      expect(output).toContain("another node with this nodeId");
      const { links } = await stats(node);
      expect(links.refused["id-in-use"]).toBeGreaterThan(0);
      expect(links.refused["wrong-cluster"]).toBeGreaterThan(0);
      expect((await stats(peer)).links.sessionsEnded).toBe(0);
    },
    PATIENCE_MS,
  );
});
