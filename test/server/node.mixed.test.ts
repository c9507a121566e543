/** Tests the program `examples/node.ts` on each runtime. */
import { createServer, type Server } from "node:http";
import net from "node:net";
import { PassThrough } from "node:stream";
import { afterEach, describe, expect, test } from "bun:test";
import { connect } from "../../mod.ts";
import { attach, type HttpServer } from "../../src/server/attach.ts";
import { type Child, runChild, startChild } from "../support/child.ts";
import { codeOf } from "../support/code_of.ts";
import { FakeCluster } from "../support/fake_cluster.ts";
import { CLEAN_ENV, portOf } from "../support/node_process.ts";
import { commandFor, nodeCommand, programOf, ROOT, type Runtime, RUNTIMES } from "../support/runtimes.ts";
import { someRedis, withoutBrokers } from "../support/redis.ts";
import { RawClient } from "./raw_client.ts";
import { share } from "../support/scale.ts";
import { TcpProxy } from "../support/tcp_proxy.ts";
import { until } from "../support/until.ts";

const PATIENCE_MS = 30_000;

const started: Child[] = [];
afterEach(async () => {
  await Promise.all(started.splice(0).map((child) => child.kill()));
});

async function startNode(runtime: Runtime, args: readonly string[]): Promise<{ node: Child; port: number }> {
  const node = startChild(...nodeCommand(runtime, args), { cwd: ROOT, env: CLEAN_ENV });
  started.push(node);
  return { node, port: await portOf(node) };
}

/** Delays the node's shutdown by a second, by sending a request whose body never arrives. */
function holdUp(port: number): net.Socket {
  const unfinished = net.connect(port, "127.0.0.1");
  unfinished.on("error", () => undefined);
  unfinished.write("POST /api/messages/a HTTP/1.1\r\nhost: localhost\r\ncontent-length: 5\r\n\r\n");
  return unfinished;
}

async function json(url: string, init: RequestInit = {}): Promise<unknown> {
  return await (await fetch(url, init)).json();
}

describe.each(RUNTIMES)("a node on %s", (runtime) => {
  test("a node prints its address, serves clients, and exits with 0 after SIGTERM", async () => {
    const { node, port } = await startNode(runtime, ["--port", "0", "--id", "alone"]);
    expect(node.output).toContain("as alone");
    expect((await fetch(`http://127.0.0.1:${port}/readyz`)).status).toBe(200);
    expect(await json(`http://127.0.0.1:${port}/api/cluster`)).toMatchObject({ nodeId: "alone" });
    const client = await RawClient.connect(port, "/ws?id=alice");
    await until("the client is connected", () => client.status === 101);
    expect(await json(`http://127.0.0.1:${port}/api/messages/alice`, { method: "POST", body: "hello" }))
      .toEqual({
        delivered: true,
        outcome: "delivered",
        nodeId: "alone",
      });
    await until("the message is there", () => client.frames.length === 1);
    node.signal("SIGTERM");
    await until("the node is leaving", () => client.closeFrame() !== undefined);
    client.destroy();
    expect((await node.ended()).code).toBe(0);
    expect(client.closeFrame()?.code).toBe(1001);
  }, PATIENCE_MS);

  test("with --notice-ms, a node is unready after SIGTERM, but still accepts clients", async () => {
    const { node, port } = await startNode(runtime, ["--port", "0", "--notice-ms", "600000"]);
    node.signal("SIGTERM");
    await until("the node is unready", async () => {
      const { status } = await json(`http://127.0.0.1:${port}/readyz`) as { status: string };
      return status === "unready";
    });
    const client = await RawClient.connect(port, "/ws?id=alice");
    await until("the client is connected", () => client.status === 101);
    expect(await json(`http://127.0.0.1:${port}/api/messages/alice`, { method: "POST", body: "hello" }))
      .toMatchObject({ delivered: true });
    client.destroy();
  }, PATIENCE_MS);

  test("a second signal makes a node exit immediately", async () => {
    const { node, port } = await startNode(runtime, ["--port", "0"]);
    const unfinished = holdUp(port);
    const client = await RawClient.connect(port, "/ws");
    await until("the client is connected", () => client.status === 101);
    node.signal("SIGTERM");
    await until("the node is leaving", () => client.closeFrame() !== undefined);
    node.signal("SIGINT");
    expect((await node.ended()).code).toBe(1);
    unfinished.destroy();
  }, PATIENCE_MS);

  test(
    "a node completes its shutdown if SIGTERM follows POST /api/shutdown, as happens with a Kubernetes preStop hook",
    async () => {
      const { node, port } = await startNode(runtime, ["--port", "0"]);
      const unfinished = holdUp(port);
      const client = await RawClient.connect(port, "/ws");
      await until("the client is connected", () => client.status === 101);
      await (await fetch(`http://127.0.0.1:${port}/api/shutdown`, { method: "POST" })).text();
      await until("the node is leaving", () => client.closeFrame() !== undefined);
      node.signal("SIGTERM");
      client.destroy();
      const { code, output } = await node.ended();
      expect([code, output.match(/left after/g)?.length]).toEqual([0, 1]);
      unfinished.destroy();
    },
    PATIENCE_MS,
  );

  test(
    "a node that runs out of file descriptors keeps its clients and later accepts new ones",
    async () => {
      const [command, args] = nodeCommand(runtime, ["--port", "0"]);
      const node = startChild("sh", ["-c", 'ulimit -n 64 && exec "$0" "$@"', command, ...args], {
        cwd: ROOT,
        env: CLEAN_ENV,
      });
      started.push(node);
      const port = await portOf(node);
      const client = await RawClient.connect(port, "/ws?id=alice");
      await until("the client is connected", () => client.status === 101);
      const crowd = Array.from(
        { length: 150 },
        () => net.connect(port, "127.0.0.1").on("error", () => undefined),
      );
      await until("all have connected or were refused", () => crowd.every(({ connecting }) => !connecting));
      // On Node and Deno, the server closes idle connections to make room for new ones. On Bun, that takes
      // several seconds, so the test closes the connections from the client side.
      if (runtime === "bun") { for (const socket of crowd) socket.destroy(); }
      const send = (): Promise<unknown> =>
        json(`http://127.0.0.1:${port}/api/messages/alice`, {
          method: "POST",
          body: "still there?",
          signal: AbortSignal.timeout(500),
        });
      await until("a new connection is served", () => send().then(() => true, () => false), PATIENCE_MS / 2);
      await until("the old client has received the message", () => client.frames.length > 0);
      for (const socket of crowd) socket.destroy();
    },
    PATIENCE_MS,
  );

  test("a node exits with 0 after POST /api/shutdown", async () => {
    const { node, port } = await startNode(runtime, ["--port", "0"]);
    const answer = await fetch(`http://127.0.0.1:${port}/api/shutdown`, {
      method: "POST",
      body: '{"force":true}',
    });
    expect(answer.status).toBe(202);
    expect((await node.ended()).code).toBe(0);
  }, PATIENCE_MS);

  test(
    "a node without --dev requires authentication, even for requests from a local proxy",
    async () => {
      const { node, port } = await startNode(runtime, ["--dev=false", "--port", "0"]);
      await using proxy = await TcpProxy.start(port);
      const url = `http://127.0.0.1:${proxy.port}`;
      for (const [method, path] of [["GET", "cluster"], ["PUT", "state/k"], ["POST", "shutdown"]] as const) {
        expect([path, (await fetch(`${url}/api/${path}`, { method })).status]).toEqual([path, 401]);
      }
      const thief = await RawClient.connect(proxy.port, "/ws?id=alice");
      await until("the thief is closed", () => thief.closeFrame()?.code === 4001);
      const stranger = await RawClient.connect(proxy.port, "/cluster");
      await until("the stranger is refused as a node", () => stranger.closeFrame()?.code === 4001);
      await node.waitFor(/refused another node: set the option secret/);
      const [, authorization = ""] = await node.waitFor(/curl -H 'authorization: ([^']+)' http:/);
      expect((await fetch(`${url}/api/cluster`, { headers: { authorization } })).status).toBe(200);
      expect((await fetch(`${url}/readyz`)).status).toBe(200);
      for (const client of [thief, stranger]) client.destroy();
    },
    PATIENCE_MS,
  );

  test(
    "a node exits with 2 and prints one line if a flag or an option is wrong, or the port is in use",
    async () => {
      const { port } = await startNode(runtime, ["--port", "0"]);
      const wrong: [string[], string][] = [
        [["--prot", "1"], '"--prot"'],
        [["--port", "0", "--nodes", "no address"], "no address"],
        [["--dev", "--host", "0.0.0.0", "--port", "0"], "0.0.0.0"],
      ];
      const cases: [string[], string][] = [
        ...share(wrong, RUNTIMES.indexOf(runtime), 3),
        [["--port", String(port)], `cannot listen on 127.0.0.1:${port}: the port is in use`],
      ];
      await Promise.all(cases.map(async ([args, named]) => {
        const ran = await runChild(...commandFor(runtime, "examples/node.ts", args), {
          cwd: ROOT,
          env: CLEAN_ENV,
        });
        expect([args, ran.code, ran.output.trim().split("\n").length]).toEqual([args, 2, 1]);
        expect(ran.output).toContain(named);
      }));
    },
    PATIENCE_MS,
  );

  test("a node prints its flags with --help", async () => {
    const ran = await runChild(...commandFor(runtime, "examples/node.ts", ["--help"]), {
      cwd: ROOT,
      env: CLEAN_ENV,
    });
    expect(ran.code).toBe(0);
    expect(ran.output).toContain("--bootstrap-expect");
  }, PATIENCE_MS);
});

test("attach() closes an unwanted upgrade on a server without shouldUpgradeCallback, instead of replaying it", async () => {
  const urls: unknown[] = [];
  const server: Server & Pick<HttpServer, "shouldUpgradeCallback"> = createServer(({ url }) =>
    urls.push(url)
  );
  const { shouldUpgradeCallback } = server;
  Object.assign(server, { shouldUpgradeCallback: undefined });
  attach(new FakeCluster(), server);
  Object.assign(server, { shouldUpgradeCallback });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const client = await RawClient.connect((server.address() as net.AddressInfo).port, "/", { upgrade: "h2c" });
  await until("the request is refused or handled", () => client.ended || urls.length > 0);
  client.destroy();
  server.close();
  expect(urls).toEqual([]);
});

test("a handshake is refused if its stream is not the socket, as on Node 26 for a handshake with a body", async () => {
  const server = createServer();
  const attachment = attach(new FakeCluster(), server);
  const wrapper = new PassThrough();
  const { emit } = server;
  server.emit = (event: string, ...args: unknown[]) =>
    Reflect.apply(emit, server, event === "upgrade" ? [event, args[0], wrapper, args[2]] : [event, ...args]);
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const client = await RawClient.connect((server.address() as net.AddressInfo).port, "/ws");
  await until("the node has refused the client", () => client.ended).finally(async () => {
    client.destroy();
    await attachment.close();
    server.close();
  });
  expect(wrapper.readableLength).toBe(0);
});

test("a listener on Node keeps running when it cannot accept some connections", async () => {
  const child = commandFor("node", "test/server/accept_errors_child.ts");
  const { code, output } = await runChild(...child, { cwd: ROOT, timeoutMs: PATIENCE_MS });
  expect([code, output.trim()]).toEqual([0, "still here, 3 logged"]);
}, PATIENCE_MS);

test("a listener on Deno needs no permission to connect to its own port", async () => {
  const permissions = ["--no-prompt", "--allow-read", "--allow-env", "--allow-net=0.0.0.0"];
  // Without --quiet, Deno names the packages that it downloads on a fresh machine.
  const args = ["run", "--quiet", "--no-check", ...permissions, "test/server/deno_permissions_child.ts"];
  const { code, output } = await runChild(programOf("deno"), args, { cwd: ROOT, timeoutMs: PATIENCE_MS });
  expect([code, output.trim()]).toEqual([0, "0 logged"]);
}, PATIENCE_MS);

describe("the history of a node", () => {
  async function publish(port: number, channel: string, texts: readonly string[]): Promise<void> {
    for (const body of texts) {
      await json(`http://127.0.0.1:${port}/api/channels/${channel}`, { method: "POST", body });
    }
  }

  async function historyOf(port: number, channel: string): Promise<unknown[]> {
    await using client = await connect(`ws://127.0.0.1:${port}/ws`);
    return (await client.channel(channel).history()).map(({ data }) => data);
  }

  test("with --history, the channels of each pattern keep their last messages", async () => {
    const { port } = await startNode("bun", [
      "--dev",
      "--port=0",
      "--history",
      "room:*=2",
      "--history",
      "news=1",
    ]);
    for (const channel of ["room:1", "news"]) await publish(port, channel, ["a", "b", "c"]);
    expect(await historyOf(port, "room:1")).toEqual(["b", "c"]);
    expect(await historyOf(port, "news")).toEqual(["c"]);
    expect(await codeOf(historyOf(port, "other"))).toBe("unsupported");
  }, PATIENCE_MS);

  test.each(["redis://:hunter2@127.0.0.1:port", "redsi://:hunter2@127.0.0.1"])(
    "a node refuses --logs %s in one line, without showing the password",
    async (url) => {
      const command = nodeCommand("bun", ["--dev", "--port=0", "--logs", url]);
      const { code, output } = await runChild(...command, { cwd: ROOT, env: CLEAN_ENV });
      expect(output).toMatch(/^logs.*redis:\/\/host:port.*\n$/);
      expect(output).not.toContain("hunter2");
      expect(code).toBe(2);
    },
    PATIENCE_MS,
  );

  describe.skipIf(withoutBrokers)("in Redis", () => {
    test("with --logs, the history survives the death of the only node", async () => {
      await using redis = await someRedis();
      const name = `--cluster-name=${crypto.randomUUID()}`;
      const flags = ["--dev", "--port=0", name, "--history=news=10", "--logs", redis.url];
      const first = await startNode("bun", flags);
      await publish(first.port, "news", ["a", "b"]);
      await first.node.kill();
      expect(await historyOf((await startNode("node", flags)).port, "news")).toEqual(["a", "b"]);
    }, PATIENCE_MS);
  });
});

describe("nodes on different runtimes", () => {
  test("nodes on different runtimes deliver messages to each other's clients", async () => {
    const deno = await startNode("deno", [
      "--port",
      "0",
      "--id",
      "on-deno",
      "--secret",
      "only the nodes know",
    ]);
    const first = `ws://127.0.0.1:${deno.port}`;
    const others = ["--port", "0", "--secret", "only the nodes know", "--nodes", first];
    const [bun, node] = await Promise.all([
      startNode("bun", [...others, "--id", "on-bun"]),
      startNode("node", [...others, "--id", "on-node"]),
    ]);
    const client = await RawClient.connect(bun.port, "/ws?id=alice");
    await until("the client is connected", () => client.status === 101);
    for (const { port } of [deno, node]) {
      const api = `http://127.0.0.1:${port}/api`;
      await until("the node knows the client", async () => {
        const { connections } = await json(`${api}/connections`) as { connections: unknown[] };
        return connections.length === 1;
      }, PATIENCE_MS / 3);
      expect(await json(`${api}/messages/alice`, { method: "POST", body: `from ${port}` }))
        .toEqual({ delivered: true, outcome: "delivered", nodeId: "on-bun" });
    }
    await until("both messages are there", () => client.frames.length === 2);
  }, PATIENCE_MS);
});
