/**
 * Real nodes get unusual ids and close reasons: rare Unicode, control characters, and ten megabytes of text.
 */
import net from "node:net";
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { type Child, startChild } from "../support/child.ts";
import { BAD_NAMES, HUGE_NAMES, ODD_NAMES } from "../support/names.ts";
import { CLEAN_ENV, portOf } from "../support/node_process.ts";
import { nodeCommand, ROOT, type Runtime, RUNTIMES } from "../support/runtimes.ts";
import { share } from "../support/scale.ts";
import { until } from "../support/until.ts";

const PATIENCE_MS = 60_000;

interface Node {
  readonly runtime: Runtime;
  readonly child: Child;
  readonly port: number;
}

const nodes: Node[] = [];

/** Starts one node on each runtime. Each node dials those that were started before it. */
beforeAll(async () => {
  for (const runtime of RUNTIMES) {
    const known = nodes.map(({ port }) => `ws://127.0.0.1:${port}`).join(",");
    const flags = [
      "--port",
      "0",
      "--id",
      runtime,
      "--secret",
      "only the nodes know",
      ...(known === "" ? [] : ["--nodes", known]),
    ];
    const child = startChild(...nodeCommand(runtime, flags), { cwd: ROOT, env: CLEAN_ENV });
    nodes.push({ runtime, child, port: await portOf(child) });
  }
  for (const node of nodes) {
    await until("the nodes have met", async () => {
      const answer = await request(node, "GET", "/api/cluster");
      const { nodes: seen } = answer.body as { nodes: { status: string }[] };
      return seen.filter(({ status }) => status === "up").length === RUNTIMES.length;
    });
  }
}, PATIENCE_MS);
afterAll(async () => {
  await Promise.all(nodes.map(({ child }) => child.kill()));
});

async function request(
  node: Node,
  method: string,
  path: string,
  body?: string,
): Promise<{ status: number; body: unknown }> {
  const headers = { "content-type": "application/json" };
  const init = body === undefined ? { method } : { method, headers, body };
  const answer = await fetch(`http://127.0.0.1:${node.port}${path}`, init);
  return { status: answer.status, body: await answer.json() };
}

/** Sends one message to all of `ids` through `node`. Returns the outcome for each id. */
async function messageAll(node: Node, ids: readonly string[], text: string): Promise<Record<string, string>> {
  const { body } = await request(node, "POST", "/api/messages", JSON.stringify({ connectionIds: ids, text }));
  return (body as { results: Record<string, string> }).results;
}

interface Client {
  readonly socket: WebSocket;
  readonly messages: unknown[];
  closed: { code: number; reason: string } | undefined;
}

async function connect(node: Node, id: string): Promise<Client> {
  const socket = new WebSocket(`ws://127.0.0.1:${node.port}/ws?id=${encodeURIComponent(id)}`);
  const client: Client = { socket, messages: [], closed: undefined };
  socket.addEventListener("message", ({ data }) => void client.messages.push(data));
  socket.addEventListener("close", ({ code, reason }) => void (client.closed = { code, reason }));
  await new Promise((resolve, reject) => {
    socket.addEventListener("open", resolve);
    socket.addEventListener(
      "error",
      () => reject(new Error(`could not connect with the id ${JSON.stringify(id)}`)),
    );
  });
  return client;
}

/**
 * Requests `target` over raw TCP to bypass client-side validation. Returns the response's status line, if
 * any.
 */
async function raw(node: Node, target: string): Promise<string> {
  const connection = net.connect(node.port, "127.0.0.1");
  let answer = "";
  let over = false;
  connection.on("data", (data) => void (answer += String(data)));
  connection.on("error", () => over = true);
  connection.on("close", () => over = true);
  connection.write(
    `GET ${target} HTTP/1.1\r\nhost: x\r\nconnection: upgrade\r\nupgrade: websocket\r\n` +
      "sec-websocket-version: 13\r\nsec-websocket-key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n",
  );
  await until(`an answer to ${target.slice(0, 40)}`, () => answer !== "" || over);
  connection.destroy();
  return answer.split("\r\n")[0] ?? "";
}

describe.each(RUNTIMES)("a node on %s", (runtime) => {
  const others = (): Node[] => nodes.filter((node) => node.runtime !== runtime);
  const own = (): Node => nodes.find((node) => node.runtime === runtime) as Node;

  test(
    "a node distinguishes clients with unusual ids, and every node can send messages to each of them",
    async () => {
      const clients = await Promise.all(ODD_NAMES.map((id) => connect(own(), id)));
      for (const [at, node] of nodes.entries()) {
        const text = `all, from ${node.runtime}`;
        await until(`${node.runtime} knows all`, async () => {
          const { body } = await request(node, "GET", "/api/connections?limit=1000");
          return (body as { connections: unknown[] }).connections.length === ODD_NAMES.length;
        });
        const results = await messageAll(node, ODD_NAMES, text);
        expect(ODD_NAMES.filter((id) => results[id] !== "delivered")).toEqual([]);
        for (const [index, id] of ODD_NAMES.entries()) {
          if (index % nodes.length !== at) continue;
          const path = encodeURIComponent(id);
          const { body: one } = await request(node, "POST", `/api/messages/${path}`, `"${index} ${text}"`);
          expect({ id, ...one as object }).toMatchObject({ id, delivered: true, nodeId: runtime });
          const { body: found } = await request(node, "GET", `/api/connections/${path}`);
          expect(found).toMatchObject({ connectionId: id, nodeId: runtime, endpoint: "/ws" });
        }
      }
      const expected = (index: number): string[] =>
        nodes.flatMap(({ runtime: from }, at) => {
          const text = `all, from ${from}`;
          return index % nodes.length === at ? [text, `"${index} ${text}"`] : [text];
        });
      await until(
        "all clients have received all messages",
        () => clients.every(({ messages }, index) => messages.length >= expected(index).length),
      );
      for (const [index, { messages }] of clients.entries()) {
        expect(messages).toEqual(expected(index));
      }
      for (const { socket } of clients) socket.close();
      await until("no node knows any of the clients", async () => {
        for (const node of nodes) {
          const { body } = await request(node, "GET", "/api/connections");
          if ((body as { connections: unknown[] }).connections.length > 0) return false;
        }
        return true;
      });
    },
    PATIENCE_MS,
  );

  test("a node refuses invalid ids in WebSocket handshakes, URL paths and JSON", async () => {
    for (const id of BAD_NAMES) {
      // A URL cannot contain lone surrogates: `encodeURIComponent()` throws for them.
      if (!id.isWellFormed()) continue;
      const client = await connect(own(), id);
      await until(`${JSON.stringify(id)} is refused`, () => client.closed !== undefined);
      expect(client.closed?.code).toBe(4001);
      // The ids "", "." and ".." cannot be used as a path segment of a URL.
      if (!["", ".", ".."].includes(id)) {
        const answer = await request(own(), "POST", `/api/messages/${encodeURIComponent(id)}`, '"x"');
        expect({ id, status: answer.status }).toEqual({ id, status: 400 });
      }
    }
    for (const id of [...BAD_NAMES, ...share(HUGE_NAMES, RUNTIMES.indexOf(runtime), 3)]) {
      const list = JSON.stringify({ connectionIds: [id], text: "x" });
      const { status } = await request(own(), "POST", "/api/messages", list);
      expect({ start: id.slice(0, 20), refused: status === 400 || status === 413 })
        .toEqual({ start: id.slice(0, 20), refused: true });
    }
  }, PATIENCE_MS);

  test(
    "a node still serves its clients after requests with invalid UTF-8 or ten megabytes in the URL",
    async () => {
      const client = await connect(own(), "honest");
      for (const id of ["%", "%zz", "%ff%fe", "%ed%a0%80", "%c0%80", "%f4%90%80%80", "a%0d%0ab"]) {
        expect(await raw(own(), `/ws?id=${id}`)).toMatch(/^HTTP\/1\.1 (101|400) /);
        expect(await raw(own(), `/api/connections/${id}`)).toMatch(/^HTTP\/1\.1 4\d\d /);
      }
      for (const path of ["/ws?id=", "/cluster?x=", "/api/messages/", "/api/connections/a?reason=", "/"]) {
        expect(await raw(own(), path + "x".repeat(10_000_000))).toMatch(/^(HTTP\/1\.1 4\d\d .*)?$/);
      }
      const [other] = others();
      expect(await messageAll(other as Node, ["honest"], "still here")).toEqual({ honest: "delivered" });
      await until("the honest client has its message", () => client.messages.includes("still here"));
      client.socket.close();
    },
    PATIENCE_MS,
  );

  test(
    "a close reason of up to 123 bytes reaches a client of another node unchanged",
    async () => {
      const [other] = others();
      // A close reason must not start with a byte order mark, because the test's WebSocket client would strip
      // the mark.
      const names = share(ODD_NAMES, RUNTIMES.indexOf(runtime), 3);
      const reasons = names.map((name) => [...name].slice(0, 30).join("").replace(/^\ufeff/, "after it"));
      for (const reason of reasons) {
        const client = await connect(own(), "leaver");
        const path = `/api/connections/leaver?code=4321&reason=${encodeURIComponent(reason)}`;
        await until(
          "the other node knows the client",
          async () => (await request(other as Node, "DELETE", path)).status === 200,
        );
        await until("the client is disconnected", () => client.closed !== undefined);
        expect(client.closed).toEqual({ code: 4321, reason });
      }
      const client = await connect(own(), "stayer");
      for (const reason of ["x".repeat(124), "\u{1f600}".repeat(31), "x".repeat(10_000)]) {
        const path = `/api/connections/stayer?reason=${encodeURIComponent(reason)}`;
        expect((await request(own(), "DELETE", path)).status).toBe(400);
      }
      expect(client.closed).toBe(undefined);
      client.socket.close();
    },
    PATIENCE_MS,
  );
});
