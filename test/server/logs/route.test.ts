/** Logs over HTTP: what the conformance tests of Durable Streams leave out (see conformance.verify.ts). */
import { describe, expect, test } from "bun:test";
import { createServer } from "node:http";
import net from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import {
  attach,
  type ClusterOptions,
  createCluster,
  flotillaRoutes,
  type ServeOptions,
} from "../../../mod.ts";
import { silentLogger } from "../../../src/lib/logger.ts";
import { offsetOf } from "../../../src/lib/offset.ts";
import { serveNode } from "../../support/served_node.ts";
import { until, within } from "../../support/until.ts";
import { EVERYBODY } from "../../support/identity.ts";

const apiTokens = { reader: "read", sender: "send", admin: "all" } as const;
const JSON_TYPE = { "content-type": "application/json" };

interface Asking {
  readonly token?: string;
  readonly headers?: Record<string, string>;
  readonly body?: string | Uint8Array<ArrayBuffer>;
}

async function start(logs: ClusterOptions["logs"] = {}, options: Partial<ServeOptions> = {}) {
  const node = await serveNode({ nodeId: "a", logger: silentLogger, logs }, { apiTokens, ...options });
  /** `request` is a method and a path. A path without a slash at its beginning is that of a log. */
  const ask = (request: string, { token = "admin", headers, body }: Asking = {}): Promise<Response> => {
    const [method = "", path = ""] = request.split(" ");
    return fetch(`${node.listener.url}${path.startsWith("/") ? "" : "/logs/"}${path}`, {
      method,
      headers: { authorization: `Bearer ${token}`, "content-type": "text/plain", ...headers },
      body: body ?? (method === "POST" ? "x" : null),
    });
  };
  const statusOf = async (request: string, asking?: Asking): Promise<number> => {
    const response = await ask(request, asking);
    await response.arrayBuffer();
    return response.status;
  };
  /** Returns the statuses of creating, appending, reading, stopping and deleting. */
  const rightsOf = async (name: string, asking: Asking): Promise<number[]> => {
    const statuses: number[] = [];
    await statusOf(`PUT ${name}`);
    for (
      const request of [`PUT ${name}`, `POST ${name}`, `GET ${name}`, `POST ${name}?stop`, `DELETE ${name}`]
    ) {
      statuses.push(await statusOf(request, asking));
    }
    return statuses;
  };
  return { ...node, ask, statusOf, rightsOf };
}

/** The user is the bearer token. Ann may do everything in her own logs, and Bob may read them. */
const CLIENTS: Partial<ServeOptions> = {
  authenticate(request) {
    const [, userId, lifeMs] = /^Bearer (ann|bob)(\d+)?$/.exec(request.headers.get("authorization") ?? "") ??
      [];
    return userId === undefined ? null : { userId, expiresAt: Date.now() + Number(lifeMs ?? 60_000) };
  },
  authorize: ({ identity, kind, name, action }) =>
    kind === "log" && name.startsWith("ann/") && (identity.userId === "ann" || action === "read"),
};

describe("access to logs over HTTP", () => {
  test("each API token has its rights, and clients have none without logs.clients", async () => {
    await using node = await start({}, CLIENTS);
    expect(await node.rightsOf("ann/1", { token: "admin" })).toEqual([200, 204, 200, 202, 204]);
    expect(await node.rightsOf("api/messages", { token: "sender" })).toEqual([200, 204, 403, 202, 403]);
    expect(await node.rightsOf("ann/1", { token: "reader" })).toEqual([403, 403, 200, 403, 403]);
    expect(await node.rightsOf("ann/1", { token: "ann" })).toEqual([401, 401, 401, 401, 401]);
  });

  test("a node without tokens refuses everybody", async () => {
    await using node = await start({}, { apiTokens: {} });
    expect(await node.rightsOf("a", {})).toEqual([403, 403, 403, 403, 403]);
  });

  test("clients may do what authorize allows, but never delete", async () => {
    await using node = await start({ clients: true }, CLIENTS);
    expect(await node.rightsOf("ann/1", { token: "ann" })).toEqual([200, 204, 200, 202, 401]);
    expect(await node.rightsOf("ann/1", { token: "bob" })).toEqual([403, 403, 200, 403, 401]);
    expect(await node.rightsOf("other", { token: "ann" })).toEqual([403, 403, 403, 403, 401]);
    expect(await node.rightsOf("ann/1", { token: "eve" })).toEqual([401, 401, 401, 401, 401]);
    expect(await node.statusOf("GET /api/logs", { token: "ann" })).toBe(401);
  });

  test("clients may do nothing without authorize", async () => {
    await using node = await start({ clients: true });
    expect(await node.rightsOf("a", { token: "anybody" })).toEqual([403, 403, 403, 403, 401]);
  });

  test("only pages from the allowed origins can use logs", async () => {
    await using node = await start({ clients: true }, { ...CLIENTS, origins: ["https://app.example"] });
    await node.statusOf("PUT ann/1");
    const answers = [];
    for (const origin of ["https://app.example", "https://evil.example"]) {
      for (const method of ["OPTIONS", "POST"]) {
        const response = await node.ask(`${method} ann/1`, { token: "ann", headers: { origin } });
        await response.arrayBuffer();
        answers.push([response.status, response.headers.get("access-control-allow-origin")]);
      }
    }
    expect(answers).toEqual([[204, "https://app.example"], [204, "https://app.example"], [204, null], [
      403,
      null,
    ]]);
  });

  test("live reads end when the client's credentials expire", async () => {
    await using node = await start({ clients: true }, CLIENTS);
    await node.statusOf("PUT ann/1");
    const statuses = ["sse", "long-poll"].map((mode) =>
      node.statusOf(`GET ann/1?offset=now&live=${mode}`, { token: "bob200" })
    );
    expect(await within("the reads to end", Promise.all(statuses))).toEqual([200, 204]);
  });

  test("a log cannot run as a page of the node", async () => {
    await using node = await start();
    await node.statusOf("PUT page", { headers: { "content-type": "text/html" }, body: "<script>1</script>" });
    const response = await node.ask("GET page");
    expect(await response.text()).toBe("<script>1</script>");
    expect(response.headers.get("content-security-policy")).toBe("sandbox; default-src 'none'");
  });
});

describe("logs over HTTP", () => {
  test("cluster.log() and HTTP read each other's entries", async () => {
    await using node = await start();
    const name = "a/ü %2F?", path = name.split("/").map(encodeURIComponent).join("/");
    await node.cluster.log(name).append("one\n");
    await node.statusOf(`POST ${path}`, { body: " two" });
    await node.statusOf(`POST ${path}`, { body: Uint8Array.of(255), headers: { "stream-closed": "true" } });
    expect((await node.cluster.log(name).last(9)).map(({ data }) => data)).toEqual([
      "one\n",
      " two",
      Uint8Array.of(255),
    ]);
    expect(await (await node.ask(`GET ${path}?offset=-1&live=sse`)).text()).toMatch(
      /data:one\ndata:\n.*data: {2}two\n/s,
    );
  });

  test("each JSON message is one entry, as it was written", async () => {
    await using node = await start();
    const messages = ['{"a":[1,2],"b":"],\\"\\\\"}', "12345678901234567890", "[[]]"];
    await node.statusOf("PUT json", { headers: JSON_TYPE, body: ` [ ${messages.join(" ,\n")} ] ` });
    await node.cluster.log("json").append("1,2");
    expect((await node.cluster.log("json").last(9)).map(({ data }) => data)).toEqual([...messages, "1,2"]);
    expect(await (await node.ask("GET json")).text()).toBe(`[${messages.join()},"1,2"]`);
  });

  test("readers learn why a log has failed", async () => {
    await using node = await start();
    await node.statusOf("PUT answer");
    const events = await node.ask("GET answer?offset=-1&live=sse");
    await node.statusOf("POST answer", { headers: { "flotilla-failure": encodeURIComponent("kaputt ü\n") } });
    expect(await events.text()).toContain('"streamClosed":true,"failure":"kaputt ü\\n"');
    const { headers } = await node.ask("HEAD answer");
    expect([headers.get("stream-closed"), headers.get("flotilla-failure")]).toEqual([
      "true",
      "kaputt%20%C3%BC%0A",
    ]);
    expect(await node.cluster.log("answer").info()).toMatchObject({ state: "failed", entries: 1 });
  });

  test("a request to stop reaches the producer", async () => {
    await using node = await start();
    const { stopped } = node.cluster.log("answer");
    await node.statusOf("PUT answer");
    await node.statusOf("POST answer?stop");
    await until("the signal to fire", () => stopped.aborted);
    expect((await node.ask("HEAD answer")).headers.get("flotilla-stop-requested")).toBe("true");
  });

  test("GET /api/logs lists logs in pages", async () => {
    await using node = await start();
    for (const name of ["a/1", "a/2", "a/3", "b"]) await node.statusOf(`PUT ${name}`);
    const page = async (query: string) =>
      await (await node.ask(`GET /api/logs?prefix=a/&limit=2${query}`)).json();
    expect(await page("")).toEqual({ logs: [{ name: "a/1" }, { name: "a/2" }], next: "a/2" });
    expect(await page("&after=a/2")).toEqual({ logs: [{ name: "a/3" }], next: null });
  });

  test("bad requests get their status, and change nothing", async () => {
    await using node = await start({ appendBytesMax: 30_000, bytesMax: 50_000 });
    const long = "x".repeat(30_000);
    await node.statusOf("PUT log", { body: long });
    const cases: [string, Asking, number][] = [
      ["PUT ..%2F..%2Fx", {}, 400],
      ["PUT %2Fhistory", {}, 400],
      [`PUT ${"n".repeat(513)}`, {}, 400],
      ["PUT new", { headers: { "content-type": "nonsense" } }, 400],
      ["PUT new", { headers: { "stream-ttl": "9".repeat(30) } }, 400],
      ["PUT new", { headers: { "stream-forked-from": "/logs/log" } }, 501],
      ["PUT new", { headers: JSON_TYPE, body: Uint8Array.of(34, 255, 34) }, 400],
      ["PUT new", { headers: JSON_TYPE, body: JSON.stringify(Array(10_001).fill(0)) }, 413],
      ["POST log", { body: `${long}x` }, 413],
      ["POST log", { body: long }, 507],
      ["POST log", { headers: { "stream-seq": "1".repeat(257) } }, 400],
      ["PATCH log", {}, 405],
      ["GET log?offset=12", {}, 400],
      ["GET log?offset=-1&live=yes", {}, 400],
      [`GET log?offset=${offsetOf(1, 1)}`, {}, 410],
      [`GET log?offset=${offsetOf(1, 1)}&live=sse`, {}, 410],
    ];
    for (const [request, asking, status] of cases) {
      expect([request, await node.statusOf(request, asking)]).toEqual([request, status]);
    }
    expect(await node.cluster.logs()).toEqual(["log"]);
    expect((await node.cluster.log("log").info())?.entries).toBe(1);
  });

  test("live reads end when the node shuts down", async () => {
    await using node = await start();
    await node.statusOf("PUT log");
    const poll = node.statusOf("GET log?offset=now&live=long-poll");
    const events = await node.ask("GET log?offset=now&live=sse");
    await within("the shutdown", node.cluster.shutdown());
    await within("the events to end", events.text());
    expect([204, 503]).toContain(await within("the long-poll to end", poll));
    expect(await node.statusOf("GET log?offset=now&live=sse")).toBe(503);
  });

  test("the node does not read a long log for a reader that has stopped reading", async () => {
    await using node = await start();
    const { store } = node.cluster.node.logs, { read } = store, log = node.cluster.log("long");
    await Promise.all(Array.from({ length: 400 }, () => log.append("x".repeat(100_000))));
    let entries = 0;
    store.read = async (name, query) => {
      const slice = await read(name, query);
      entries += slice.entries.length;
      return slice;
    };
    const socket = net.connect(node.listener.port, "127.0.0.1").pause();
    try {
      socket.write(
        "GET /logs/long?offset=-1&live=sse HTTP/1.1\r\nhost: a\r\nauthorization: Bearer reader\r\n\r\n",
      );
      await until("the node to stop reading", async () => {
        const before = entries;
        await sleep(200);
        return entries > 0 && entries === before;
      });
      // The kernel takes some megabytes.
      expect(entries).toBeLessThan(200);
    } finally {
      socket.destroy();
    }
  });
});

describe("the path of logs", () => {
  const headers = { authorization: "Bearer admin" };

  test("flotillaRoutes() serves logs only with logsPath, and attach() below apiPath", async () => {
    const cluster = createCluster({ nodeId: "a", allowInMemory: true, logger: silentLogger }),
      server = createServer();
    const attachment = attach(cluster, server, { ...EVERYBODY, apiTokens, apiPath: "/flotilla" });
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    await cluster.start();
    try {
      const { port } = server.address() as net.AddressInfo;
      const created = await fetch(`http://127.0.0.1:${port}/flotilla/logs/a/b`, { method: "PUT", headers });
      await created.arrayBuffer();
      expect([created.status, await cluster.logs()]).toEqual([201, ["a/b"]]);
      for (const [logsPath, status] of [[undefined, 404], ["/logs", 200]] as const) {
        const routes = flotillaRoutes(cluster, { ...EVERYBODY, apiTokens, logsPath });
        expect((await routes.request("/logs/a/b", { headers })).status).toBe(status);
      }
    } finally {
      await cluster.shutdown({ force: true });
      await attachment.close();
      server.closeAllConnections();
      server.close();
    }
  });

  test("serve() has no logs with logsPath: false", async () => {
    await using node = await start({}, { logsPath: false });
    expect(await node.statusOf("PUT a")).toBe(404);
  });
});
