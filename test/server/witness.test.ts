/** The HTTP and WebSocket server of a witness process. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { createCluster, type ServableCluster } from "../../src/create.ts";
import type { Listener } from "../../src/server/sockets/contract.ts";
import { serve } from "../../src/server/serve.ts";
import { until } from "../support/until.ts";
import { RawClient } from "./raw_client.ts";

describe("a witness", () => {
  let cluster: ServableCluster, listener: Listener;
  beforeAll(async () => {
    cluster = createCluster({ nodeId: "w", witness: "w", dev: true });
    listener = await serve(cluster, { port: 0 });
    await cluster.start();
  });
  afterAll(async () => {
    await cluster.shutdown({ force: true });
    await listener.close();
  });

  test("a witness answers 200 at /healthz, and 503 at /readyz because it accepts no clients", async () => {
    expect((await fetch(`${listener.url}/healthz`)).status).toBe(200);
    const ready = await fetch(`${listener.url}/readyz`);
    expect([ready.status, await ready.json()]).toEqual([
      503,
      { status: "unready", reasons: ["the node is a witness, which accepts no clients"] },
    ]);
  });

  test("a witness closes client connections with code 1001", async () => {
    const client = await RawClient.connect(listener.port, "/ws?id=alice");
    await until("the client is closed", () => client.closeFrame() !== undefined);
    expect(client.closeFrame()?.code).toBe(1001);
    expect(cluster.view().connections.total).toBe(0);
  });

  test("a witness has the role `witness`, and provides no replicated state", () => {
    expect(cluster.view()).toMatchObject({ role: "witness", leaderId: null, raft: { members: [] } });
    expect(() => cluster.state).toThrow('state of node "w": it is a witness');
  });
});
