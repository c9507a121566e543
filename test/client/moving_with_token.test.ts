/** Tests how clients with a credential in their URL move when their node shuts down. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { connect } from "../../mod.ts";
import { RawClient } from "../server/raw_client.ts";
import { type ServedNode, serveNode } from "../support/served_node.ts";
import { until } from "../support/until.ts";

const nodes: ServedNode[] = [];
/** The queries that `authenticate` has seen. */
const queries: string[] = [];

async function startNode(nodeId: string): Promise<ServedNode> {
  const node = await serveNode({
    nodeId,
    raft: false,
    secret: "only the nodes know",
    nodes: nodes.map(({ url }) => url),
  }, {
    authenticate: ({ url }) => {
      const { search, searchParams } = new URL(url);
      queries.push(search);
      const user = searchParams.get("token")?.replace(/^token-of-(\w+).*$/, "$1");
      return user === undefined ? null : { connectionId: user };
    },
  });
  nodes.push(node);
  return node;
}

beforeEach(async () => {
  const [a] = [await startNode("a"), await startNode("b")];
  const isUp = ({ status }: { status: string }): boolean => status === "up";
  await until("the nodes are connected", () => a.cluster.view().nodes.filter(isUp).length === 2);
});

afterEach(async () => {
  queries.length = 0;
  for (const node of nodes.splice(0)) await node[Symbol.asyncDispose]();
});

test("an SDK client keeps the query of its URL when it follows a redirect", async () => {
  const [a, b] = nodes as [ServedNode, ServedNode];
  await using client = await connect(`${a.url}/ws?token=token-of-alice`, { reconnectDelayMs: 50 });
  await a.cluster.shutdown({ deadlineMs: 5_000 });
  await until("it is at the other node", () => b.cluster.getConnectionNodeId("alice") === "b");
  await until("the client knows its new node", () => client.nodeId === "b");
});

test.each(["?token=token-of-alice&name=Ann%20Lee&bare", "?name=a%20b&id=alice&token=token-of-alice"])(
  "a redirect does not change how the query %s is spelled, because it may be signed",
  async (query) => {
    const [a] = nodes as [ServedNode];
    await using client = await connect(`${a.url}/ws${query}`);
    await a.cluster.shutdown({ deadlineMs: 5_000 });
    await until("the client has moved", () => client.nodeId === "b");
    expect(queries).toEqual([query, query]);
  },
);

test("after a redirect to another configured URL, the client sends that URL's query", async () => {
  const [a] = nodes as [ServedNode];
  await using client = await connect(
    nodes.map(({ url }, index) => `${url}/ws?token=token-of-alice-${index}`),
  );
  await a.cluster.shutdown({ deadlineMs: 5_000 });
  await until("the client has moved", () => client.nodeId === "b");
  expect(queries).toEqual(["?token=token-of-alice-0", "?token=token-of-alice-1"]);
});

test("after a redirect to a configured URL without a query, the client sends its previous query", async () => {
  const [a, b] = nodes as [ServedNode, ServedNode];
  await using client = await connect([`${a.url}/ws?token=token-of-alice`, `${b.url}/ws`]);
  await a.cluster.shutdown({ deadlineMs: 5_000 });
  await until("the client has moved", () => client.nodeId === "b");
  expect(queries).toEqual(["?token=token-of-alice", "?token=token-of-alice"]);
});

test('a client without the SDK gets a redirect that contains the query of its URL. If this redirect is too long, the client gets {"reconnect":true}', async () => {
  const [a, b] = nodes as [ServedNode, ServedNode];
  const long = `token-of-bob-${"x".repeat(100)}`;
  const clients = await Promise.all(
    ["token-of-alice", long].map((token) => RawClient.connect(a.listener.port, `/ws?token=${token}`)),
  );
  await until("both are connected", () => a.cluster.view().connections.total === 2);
  const leaving = a.cluster.shutdown({ deadlineMs: 1_000 });
  await until("both were redirected", () => clients.every((client) => client.closeFrame() !== undefined));
  expect(clients.map((client) => client.closeFrame())).toEqual([
    { code: 1001, reason: JSON.stringify({ redirect: `${b.url}/ws?token=token-of-alice` }) },
    { code: 1001, reason: '{"reconnect":true}' },
  ]);
  for (const client of clients) client.destroy();
  await leaving;
});
