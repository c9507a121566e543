/**
 * Cloudflare Workers cannot listen on a port, but can still send messages to the clients of a cluster. The
 * Workers run in workerd, Cloudflare's runtime.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import { createCluster, type Listener, type ServableCluster, serve } from "../../mod.ts";
import { until } from "../support/until.ts";
import { type RunningWorker, startWorker } from "../support/workerd.ts";

/**
 * A copy of the secret in `edge_worker.ts`. That file cannot export the secret, because a Cloudflare Worker
 * may only export handlers.
 */
const SECRET = "only the nodes know";

describe("a Cloudflare Worker", () => {
  const heard: (string | number)[] = [];
  const left: string[] = [];
  let cluster: ServableCluster;
  let listener: Listener;
  let alice: WebSocket;
  let worker: RunningWorker | undefined;

  const ask = async (path: string): Promise<unknown> => {
    const response = await fetch(`${worker?.url}${path}?node=${listener.url.replace("http", "ws")}`);
    if (!response.ok) throw new Error(`${path} failed: ${worker?.output}`);
    return await response.json();
  };

  beforeAll(async () => {
    cluster = createCluster({ nodeId: "a", secret: SECRET });
    listener = await serve(cluster, {
      port: 0,
      authenticate: (request) => ({ connectionId: new URL(request.url).searchParams.get("id") ?? "" }),
      onMessage: (connectionId, data) => cluster.routeText(connectionId, `you said ${String(data)}`),
    });
    await cluster.start();
    cluster.on("nodedown", ({ reason }) => void left.push(reason));
    alice = new WebSocket(`${listener.url.replace("http", "ws")}/ws?id=alice`);
    alice.binaryType = "arraybuffer";
    alice.addEventListener("message", ({ data }) => {
      heard.push(typeof data === "string" ? data : (data as ArrayBuffer).byteLength);
    });
    await until("alice to connect", () => cluster.getConnectionNodeId("alice") === "a");
    worker = await startWorker(join(import.meta.dirname, "edge_worker.ts"));
  }, 60_000);
  afterAll(async () => {
    await worker?.[Symbol.asyncDispose]();
    alice.close();
    await cluster.shutdown({ force: true });
    await listener.close();
  });

  test("a Cloudflare Worker joins the cluster, sends a message and a stream, and leaves, all within one request", async () => {
    expect(await ask("/guest")).toEqual({ message: "delivered", stream: "delivered", bytes: 100_000 });
    await until("alice to hear both", () => heard.length === 3);
    expect(heard).toEqual(["from the edge", 65_536, 34_464]);
    expect(left).toEqual(["left"]);
  });

  test("a Cloudflare Worker connects to a node as a client, with the SDK", async () => {
    expect(await ask("/client")).toEqual({ answer: "you said hello" });
  });

  test("a Cloudflare Durable Object reuses its node across requests", async () => {
    const first = await ask("/room");
    expect(first).toMatchObject({ arrived: true });
    expect(await ask("/room")).toEqual(first);
  });

  test("a Cloudflare Worker gets the error `unsupported` when it calls serve(), because it cannot listen", async () => {
    expect(await ask("/listen")).toEqual({ code: "unsupported" });
  });
});
