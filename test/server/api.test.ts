/** The routes `/api`, `/healthz` and `/readyz`. The tests call them as functions, without a network. */
import { beforeEach, describe, expect, test } from "bun:test";
import { FlotillaError } from "../../src/lib/errors.ts";
import { flotillaRoutes } from "../../src/server/routes.ts";
import type { RouteOptions } from "../../src/server/gateway/options.ts";
import { ACCEPTS_ALL, FakeCluster } from "../support/fake_cluster.ts";
import { until } from "../support/until.ts";
import { ask, connected, errorOf } from "./api_fixture.ts";

let cluster: FakeCluster;
beforeEach(() => {
  cluster = new FakeCluster();
});

describe("health", () => {
  test("/healthz answers 200 even if the node is not running", async () => {
    cluster.running = false;
    expect(await ask(cluster, "GET /healthz", { from: "10.9.9.9" })).toMatchObject({
      status: 200,
      body: { status: "ok" },
    });
  });

  test.each(["/healthz", "/readyz", "/api/cluster", "/api/connections/nobody"])(
    "HEAD %s has the same content-length as GET",
    async (path) => {
      const remote = { address: "127.0.0.1", port: 1, loopback: true };
      const flotilla = { remote, loopbackOnly: true, upgrade: () => new Response() };
      const [got, head] = await Promise.all(
        ["GET", "HEAD"].map(async (method) =>
          await flotillaRoutes(cluster).fetch(
            new Request(`http://127.0.0.1${path}`, { method, headers: { host: "127.0.0.1" } }),
            { flotilla },
          )
        ),
      ) as [Response, Response];
      const { byteLength } = await got.arrayBuffer();
      expect([head.status, head.headers.get("content-length")]).toEqual([got.status, String(byteLength)]);
    },
  );

  test("/readyz answers 200 while the node accepts clients", async () => {
    expect(await ask(cluster, "GET /readyz", { from: "10.9.9.9" })).toMatchObject({
      status: 200,
      body: { status: "ready" },
    });
  });

  test.each(["/healthz", "/readyz"])(
    "%s reports that the node cannot use its disk, but not the path of the file",
    async (path) => {
      cluster.storageFault = 'write to "/data/raft-a.db": the disk is full';
      const { status, body } = await ask(cluster, `GET ${path}`, { from: "10.9.9.9" });
      expect(status).toBe(200);
      expect(JSON.stringify(body)).toContain("this node cannot use its disk");
      expect(JSON.stringify(body)).not.toContain("/data");
    },
  );

  test("/readyz answers 503 while a leaving node still accepts clients", async () => {
    cluster.draining = true;
    expect(await ask(cluster, "GET /readyz")).toMatchObject({
      status: 503,
      body: { reasons: ["the node will soon send its clients to other nodes"] },
    });
  });

  test("/readyz answers 503 with the reason if the node is not running, is leaving or has just started", async () => {
    cluster.goodbye = "";
    expect(await ask(cluster, "GET /readyz")).toMatchObject({
      status: 503,
      body: { status: "unready", reasons: ["the node sends its clients to other nodes"] },
    });
    cluster.goodbye = null;
    cluster.ready = false;
    expect(await ask(cluster, "GET /readyz")).toMatchObject({
      status: 503,
      body: {
        reasons: [
          "the node does not know the connections of the other nodes yet, or is still copying their logs",
        ],
      },
    });
    cluster.running = false;
    expect(await ask(cluster, "GET /readyz")).toMatchObject({
      status: 503,
      body: { status: "unready", reasons: ["the node is not running"] },
    });
  });
});

describe("the API without a token", () => {
  test("with no token configured, the API refuses all requests with an error that mentions `apiToken`", async () => {
    cluster.dev = false;
    for (const line of ["GET /api/cluster", "PUT /api/state/k", "POST /api/shutdown"]) {
      const { status, body } = await ask(cluster, line);
      expect([line, status, errorOf(body)]).toEqual([line, 403, "unauthorized"]);
      expect(JSON.stringify(body)).toContain("apiToken");
    }
    expect(cluster.rejected.unauthorized).toBe(3);
    expect(cluster.shutdowns).toEqual([]);
  });

  test.each(["localhost", "localhost:80", "127.0.0.1", "[::1]:80", "api.localhost"])(
    "the API without a token answers requests for the host %s if the cluster has the option `dev`",
    async (host) => {
      expect((await ask(cluster, "GET /api/cluster", { headers: { host } })).status).toBe(200);
    },
  );

  test.each(["evil.example", "127.0.0.1.evil.example", "localhost.evil.example:80", "a b", ""])(
    "the API without a token refuses requests for the host '%s', which an attacker may resolve to 127.0.0.1, even with the option `dev`",
    async (host) => {
      expect((await ask(cluster, "GET /api/cluster", { headers: { host } })).status).toBe(403);
      expect(cluster.rejected.origin).toBe(1);
    },
  );

  test("an API without a token refuses requests from a web page on the same host, even in `dev` mode", async () => {
    expect((await ask(cluster, "GET /api/cluster", { headers: { origin: "http://127.0.0.1:80" } })).status)
      .toBe(403);
    expect(cluster.rejected.origin).toBe(1);
  });
});

describe("a node with the option `dev`", () => {
  test.each(["Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Real-IP", "Via"])(
    "a node with the option `dev` refuses requests with the header %s, which a proxy has added, except for health checks",
    async (header) => {
      cluster.acceptor = ACCEPTS_ALL;
      const asked = { headers: { [header]: "203.0.113.9" }, options: { apiToken: "t" } };
      for (const path of ["/api/cluster", "/ws", "/cluster"]) {
        const { status, body } = await ask(cluster, `GET ${path}`, asked);
        expect([path, status]).toEqual([path, 403]);
        expect(JSON.stringify(body)).toContain(`the header ${header.toLowerCase()} shows`);
      }
      expect(cluster.rejected.unauthorized).toBe(3);
      for (const path of ["/healthz", "/readyz"]) {
        expect((await ask(cluster, `GET ${path}`, asked)).status).toBe(200);
      }
    },
  );

  test("a node with the option `dev` serves only health checks if it listens on a non-loopback address", async () => {
    cluster.acceptor = ACCEPTS_ALL;
    for (const path of ["/api/cluster", "/ws", "/cluster"]) {
      const { status, body } = await ask(cluster, `GET ${path}`, { loopbackOnly: false });
      expect([path, status]).toEqual([path, 403]);
      expect(JSON.stringify(body)).toContain("must listen on a loopback address");
    }
    expect((await ask(cluster, "GET /healthz", { loopbackOnly: false })).status).toBe(200);
  });

  test("with the option `dev`, a node refuses requests that do not come through serve() or listen()", async () => {
    const response = await flotillaRoutes(cluster).fetch(new Request("http://127.0.0.1/api/cluster"));
    expect(response.status).toBe(403);
  });
});

describe("the API with a token", () => {
  const options: RouteOptions = { apiToken: "s3cret" };

  test("the API accepts requests from other machines if they carry the token", async () => {
    const headers = { authorization: "Bearer s3cret", host: "node.example" };
    cluster.dev = false;
    expect((await ask(cluster, "GET /api/cluster", { from: "10.0.0.1", options, headers })).status).toBe(200);
  });

  test.each(["", "Bearer", "Bearer wrong", "Bearer s3cre", "Bearer s3crets", "Basic s3cret", "s3cret"])(
    "the API refuses the authorization '%s', even from this machine",
    async (authorization) => {
      const { status, headers } = await ask(cluster, "GET /api/cluster", {
        options,
        headers: { authorization },
      });
      expect([status, headers.get("www-authenticate")]).toEqual([401, "Bearer"]);
      expect(cluster.rejected.unauthorized).toBe(1);
    },
  );

  test("a token from an environment variable that is not set opens nothing", async () => {
    const response = await ask(cluster, "GET /api/cluster", {
      options: { apiTokens: { [undefined]: "all", other: "read" } },
      headers: { authorization: "Bearer undefined" },
    });
    expect(response.status).toBe(401);
  });

  test("each token in apiTokens allows only requests within its scope: `read`, `send` or `all`", async () => {
    const tokens = { r: "read", s: "send", a: "all" } as const;
    const lines = [
      "GET /api/cluster",
      "GET /api/state/k",
      "POST /api/messages/x",
      "PUT /api/streams/x",
      "PUT /api/state/api%2Fmessages",
      "DELETE /api/connections/messages",
      "POST /api/shutdown",
    ];
    const allowed: Record<string, readonly number[]> = {};
    for (const token of ["r", "s", "a", "s3cret", "unknown"]) {
      const headers = { authorization: `Bearer ${token}` };
      const statuses = await Promise.all(lines.map(async (line) =>
        (await ask(cluster, line, {
          options: { ...options, apiTokens: tokens, shutdown: () => Promise.resolve() },
          headers,
          init: line.startsWith("P") ? { body: "{}" } : {},
        })).status
      ));
      allowed[token] = lines.map((_line, at) => at).filter((at) => ![401, 403].includes(statuses[at] ?? 0));
    }
    expect(allowed).toEqual({
      r: [0, 1],
      s: [2, 3],
      a: [0, 1, 2, 3, 4, 5, 6],
      s3cret: [0, 1, 2, 3, 4, 5, 6],
      unknown: [],
    });
    const wrong = { apiTokens: { token: "write" } } as unknown as RouteOptions;
    expect(() => flotillaRoutes(cluster, wrong)).toThrow("apiTokens must be");
  });

  test.each(["", "two words", " padded", "ümlaut"])(
    "the apiToken '%s' is rejected, because no HTTP header can contain it",
    (apiToken) => {
      expect(() => flotillaRoutes(cluster, { apiToken })).toThrow(
        "apiToken must be ASCII text without spaces, not the given value (hidden)",
      );
    },
  );
});

describe("paths", () => {
  test.each(["GET /api/connections/%ff", "POST /api/messages/%zz", "PUT /api/state/%E2%82"])(
    "%s is answered with 400, because its path cannot be decoded",
    async (line) => {
      const { status, body } = await ask(cluster, line);
      expect([status, errorOf(body)]).toEqual([400, "malformed"]);
      expect(JSON.stringify(body)).toContain(line.split("/").at(-1) ?? "");
      expect(cluster.rejected["bad-request"]).toBe(1);
    },
  );

  test.each(["GET /", "GET /nope", "POST /healthz", "POST /ws"])(
    "%s is answered with 404 and a JSON error",
    async (line) => {
      const { status, body } = await ask(cluster, line);
      expect([status, errorOf(body)]).toEqual([404, "not-found"]);
    },
  );

  test.each(["/ws", "/healthz", "/readyz", "/api", "/api/mesh"])(
    "%s is refused as the channelName, because another route already has that path",
    (path) => {
      cluster.acceptor = { ...ACCEPTS_ALL, channelName: path };
      expect(() => flotillaRoutes(cluster)).toThrow(`channelName "${path}"`);
    },
  );
});

describe("reading the state of the cluster", () => {
  test("GET /api/cluster and /api/stats return the results of cluster.view() and cluster.stats()", async () => {
    connected(cluster, "alice");
    expect((await ask(cluster, "GET /api/cluster")).body).toEqual(cluster.view());
    expect((await ask(cluster, "GET /api/stats")).body).toEqual(JSON.parse(JSON.stringify(cluster.stats())));
  });

  test("GET /api/connections/:id returns one connection without its tags", async () => {
    connected(cluster, "alice/ä");
    expect(await ask(cluster, `GET /api/connections/${encodeURIComponent("alice/ä")}`)).toMatchObject({
      status: 200,
    });
    expect((await ask(cluster, `GET /api/connections/${encodeURIComponent("alice/ä")}`)).body).toEqual({
      connectionId: "alice/ä",
      nodeId: "fake",
      userId: null,
      endpoint: "/ws",
      remoteAddress: "10.0.0.1:5",
      connectedAt: 7,
    });
  });

  test("GET /api/connections/:id answers 404 for an unknown connection", async () => {
    const { status, body } = await ask(cluster, "GET /api/connections/nobody");
    expect([status, errorOf(body)]).toEqual([404, "not-found"]);
  });

  test.each([["node-lost", 503], ["timeout", 504], ["not-running", 503]] as const)(
    "GET /api/connections/:id answers the error %s with the status %i",
    async (code, expected) => {
      cluster.failure = new FlotillaError(code, "as the test says");
      const { status, body } = await ask(cluster, "GET /api/connections/alice");
      expect([status, body]).toEqual([expected, { error: { code, message: "as the test says" } }]);
    },
  );

  test("an unexpected error is answered with 500, and the response does not contain the error's message", async () => {
    cluster.failure = new Error("with a secret inside");
    const { status, body } = await ask(cluster, "GET /api/connections/alice");
    expect([status, body]).toEqual([500, {
      error: { code: "internal", message: "the server failed to answer" },
    }]);
  });

  test("GET /api/connections returns all ids, divided into pages", async () => {
    for (const id of ["c", "a", "e", "b", "d"]) connected(cluster, id);
    const seen: unknown[] = [];
    let after: string | null = "";
    do {
      const { body } = await ask(cluster, `GET /api/connections?limit=2&after=${after}`);
      const page = body as { connections: { connectionId: string; nodeId: string }[]; next: string | null };
      seen.push(page.connections.map(({ connectionId }) => connectionId));
      after = page.next;
    } while (after !== null);
    expect(seen).toEqual([["a", "b"], ["c", "d"], ["e"]]);
  });

  test("GET /api/connections returns `next: null` on the last page, even if that page is full", async () => {
    for (const id of ["a", "b"]) connected(cluster, id);
    expect((await ask(cluster, "GET /api/connections?limit=2")).body).toMatchObject({ next: null });
  });

  test("GET /api/connections returns the details of connections, and can filter by node, prefix and tags", async () => {
    connected(cluster, "a");
    const { body } = await ask(cluster, "GET /api/connections?node=n&prefix=p&tag=role:admin&tag=a:b:c");
    const details = {
      nodeId: "fake",
      userId: null,
      endpoint: "/ws",
      remoteAddress: "10.0.0.1:5",
      connectedAt: 7,
    };
    expect(body).toEqual({ connections: [{ connectionId: "a", ...details }], next: null });
    expect(cluster.filters).toEqual([{ nodeId: "n", prefix: "p", tags: { role: "admin", a: "b:c" } }]);
    expect((await ask(cluster, "GET /api/connections?tag=role")).status).toBe(400);
  });

  test.each(["0", "1001", "-1", "x", "1.5", ""])(
    "GET /api/connections answers 400 to the limit '%s', and the error names the limit",
    async (limit) => {
      const { status, body } = await ask(cluster, `GET /api/connections?limit=${limit}`);
      expect([status, errorOf(body)]).toEqual([400, "malformed"]);
      expect(JSON.stringify(body)).toContain(`not ${JSON.stringify(JSON.stringify(limit)).slice(1, -1)}`);
      expect(cluster.rejected["bad-request"]).toBe(1);
    },
  );

  test("an unknown path of the API is answered with 404", async () => {
    const { status, body } = await ask(cluster, "GET /api/nothing");
    expect([status, errorOf(body)]).toEqual([404, "not-found"]);
  });
});

describe("DELETE /api/connections/:id", () => {
  test("DELETE /api/connections/:id closes the connection with the given code and reason", async () => {
    const sink = connected(cluster, "alice");
    expect(await ask(cluster, "DELETE /api/connections/alice?code=4123&reason=b%C3%BCe")).toMatchObject({
      status: 200,
      body: { closed: true },
    });
    await ask(cluster, "DELETE /api/connections/alice");
    expect(sink.closes).toEqual([[4123, "büe"], [1000, ""]]);
  });

  test("DELETE /api/connections/:id answers 404 for an unknown connection", async () => {
    expect((await ask(cluster, "DELETE /api/connections/nobody")).status).toBe(404);
  });

  test.each(["code=1005", "code=1006", "code=2000", "code=5000", "code=x", `reason=${"x".repeat(124)}`])(
    "DELETE /api/connections/:id answers 400 to %s",
    async (query) => {
      const sink = connected(cluster, "alice");
      expect((await ask(cluster, `DELETE /api/connections/alice?${query}`)).status).toBe(400);
      expect(sink.closes).toEqual([]);
    },
  );
});

describe("requests to leave the cluster", () => {
  test("POST /api/shutdown answers 202 and then shuts the node down", async () => {
    expect((await ask(cluster, "POST /api/shutdown")).status).toBe(202);
    await until("the cluster leaves", () => cluster.shutdowns.length === 1);
    expect((await ask(cluster, "POST /api/shutdown", { init: { body: '{"force":true}' } })).status).toBe(202);
    await until("the cluster leaves by force", () => cluster.shutdowns.length === 2);
    expect(cluster.shutdowns).toEqual([{}, { force: true }]);
  });

  test("POST /api/drain moves the clients away without a shutdown, and DELETE /api/drain cancels the drain", async () => {
    const body = '{"noticeMs":8000,"deadlineMs":5000}';
    expect(await ask(cluster, "POST /api/drain", { init: { body } })).toMatchObject({
      status: 202,
      body: { status: "draining" },
    });
    await until("the drain begins", () => cluster.drains.length === 1);
    expect((await ask(cluster, "DELETE /api/drain")).status).toBe(200);
    expect(cluster.drains).toEqual([{ noticeMs: 8_000, deadlineMs: 5_000 }, "ended"]);
  });

  test("POST /api/shutdown answers 400 if an option is invalid or unknown", async () => {
    for (const body of ['{"force":"yes"}', '{"noticeMs":"5"}', '{"deadlineMs":1e99}', '{"forced":true}']) {
      expect((await ask(cluster, "POST /api/shutdown", { init: { body } })).status).toBe(400);
    }
  });

  test("POST /api/shutdown calls the option `shutdown`, if it is set, instead of the cluster's shutdown()", async () => {
    const asked: unknown[] = [];
    await ask(cluster, "POST /api/shutdown", { options: { shutdown: async (how) => asked.push(how) } });
    await until("it was asked", () => asked.length === 1);
    expect(cluster.shutdowns).toEqual([]);
  });

  test("the process survives if the `shutdown` callback throws or returns no promise", async () => {
    const asked: unknown[] = [];
    const returnsNothing = ((how: unknown) => void asked.push(how)) as unknown as () => Promise<void>;
    const throws = (how: unknown): never => {
      asked.push(how);
      throw new Error("no shutdown today");
    };
    for (const shutdown of [returnsNothing, throws]) {
      expect((await ask(cluster, "POST /api/shutdown", { options: { shutdown } })).status).toBe(202);
    }
    await until("both were asked", () => asked.length === 2);
  });
});
