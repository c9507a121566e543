import { describe, expect, test } from "bun:test";
import { FlotillaError } from "../../src/lib/errors.ts";
import { flotillaRoutes } from "../../src/server/routes.ts";
import { FakeCluster } from "../support/fake_cluster.ts";
import { ask, errorOf } from "./api_fixture.ts";

async function raw(
  cluster: FakeCluster,
  path: string,
  headers: Record<string, string> = {},
): Promise<Response> {
  const request = new Request(`http://127.0.0.1:80${path}`, {
    headers: { host: "127.0.0.1:80", ...headers },
  });
  const remote = { address: "127.0.0.1", port: 1, loopback: true };
  const flotilla = { remote, loopbackOnly: true, upgrade: () => new Response() };
  return await flotillaRoutes(cluster, {}).fetch(request, { flotilla });
}

/** Returns the ETag that the fake cluster gives to `revision`. */
const tag = (revision: number): string => `"${revision}-00000000000000aa"`;

const put = (body: string, headers: Record<string, string> = {}) => ({ init: { body }, headers });

describe("the replicated state over HTTP", () => {
  test("/api/state stores a body and returns it unchanged, with an ETag", async () => {
    const cluster = new FakeCluster();
    const stored = await ask(cluster, "PUT /api/state/greeting", put("hello"));
    expect([stored.status, stored.body, stored.headers.get("etag")]).toEqual([200, { revision: 1 }, tag(1)]);
    const found = await raw(cluster, "/api/state/greeting");
    expect([found.status, await found.text(), found.headers.get("etag")]).toEqual([200, "hello", tag(1)]);
    expect(cluster.state.lastRead).toEqual({ stale: false });
  });

  test("GET /api/state answers 304 if If-None-Match contains the current ETag, even as a weak ETag", async () => {
    const cluster = new FakeCluster();
    await ask(cluster, "PUT /api/state/k", put("v"));
    const known = await raw(cluster, "/api/state/k?stale=true", { "if-none-match": `"abc", W/${tag(1)}` });
    expect([known.status, known.headers.get("etag")]).toEqual([304, tag(1)]);
    expect(cluster.state.lastRead).toEqual({ stale: true });
    for (const other of [tag(7), '"1"', '"abc"', "abc"]) {
      expect((await raw(cluster, "/api/state/k", { "if-none-match": other })).status).toBe(200);
    }
    expect((await raw(cluster, "/api/state/k?stale=maybe")).status).toBe(400);
  });

  test("/api/state accepts any URL-encoded character in a key", async () => {
    const cluster = new FakeCluster();
    const key = "a/b c?d#é 日";
    await ask(cluster, `PUT /api/state/${encodeURIComponent(key)}`, put("v"));
    expect((await cluster.state.get(key))?.revision).toBe(1);
  });

  test("PUT /api/state answers 412 if an If-Match or If-None-Match precondition fails", async () => {
    const cluster = new FakeCluster();
    const first = await ask(cluster, "PUT /api/state/k", put("1", { "if-none-match": "*" }));
    expect(first.body).toEqual({ revision: 1 });
    const again = await ask(cluster, "PUT /api/state/k", put("2", { "if-none-match": "*" }));
    expect([again.status, errorOf(again.body), again.headers.get("etag")]).toEqual([412, "conflict", tag(1)]);
    const stale = await ask(cluster, "PUT /api/state/k", put("2", { "if-match": tag(9) }));
    expect([stale.status, stale.headers.get("etag")]).toEqual([412, tag(1)]);
    const matched = await ask(cluster, "PUT /api/state/k", put("2", { "if-match": tag(1) }));
    expect([matched.status, matched.body]).toEqual([200, { revision: 2 }]);
    const absent = await ask(cluster, "PUT /api/state/other", put("x", { "if-match": tag(1) }));
    expect([absent.status, absent.headers.get("etag")]).toEqual([412, null]);
  });

  test("the ETags of two clusters differ, even if both clusters have the same revisions", async () => {
    const cluster = new FakeCluster();
    await ask(cluster, "PUT /api/state/k", put("old"));
    cluster.state.clusterId = "00000000000000bb";
    const read = await raw(cluster, "/api/state/k", { "if-none-match": tag(1) });
    expect([read.status, read.headers.get("etag")]).toEqual([200, '"1-00000000000000bb"']);
    for (const foreign of [tag(1), '"1"', '"9999999999999999-00000000000000bb"']) {
      const written = await ask(cluster, "PUT /api/state/k", put("new", { "if-match": foreign }));
      expect([written.status, written.headers.get("etag")]).toEqual([412, '"1-00000000000000bb"']);
    }
    expect(cluster.state.revision).toBe(1);
  });

  test("/api/state deletes keys, with and without If-Match", async () => {
    const cluster = new FakeCluster();
    await ask(cluster, "PUT /api/state/k", put("v"));
    const refused = await ask(cluster, "DELETE /api/state/k", { headers: { "if-match": tag(2) } });
    expect(refused.status).toBe(412);
    const matched = await ask(cluster, "DELETE /api/state/k", { headers: { "if-match": tag(1) } });
    expect(matched.status).toBe(200);
    const absent = await ask(cluster, "DELETE /api/state/k");
    expect([absent.status, errorOf(absent.body)]).toEqual([404, "not-found"]);
    await ask(cluster, "PUT /api/state/k", put("v"));
    expect((await ask(cluster, "DELETE /api/state/k")).body).toEqual({ revision: 4 });
    expect((await raw(cluster, "/api/state/k")).status).toBe(404);
  });

  for (
    const [name, line, headers] of [
      ["an ETag without quotes in If-Match", "PUT /api/state/k", { "if-match": "1" }],
      ["several ETags in If-Match", "PUT /api/state/k", { "if-match": '"1", "2"' }],
      ["If-Match: *", "PUT /api/state/k", { "if-match": "*" }],
      ["an ETag in the If-None-Match of a write", "PUT /api/state/k", { "if-none-match": '"1"' }],
      ["If-Match together with If-None-Match", "PUT /api/state/k", {
        "if-match": '"1"',
        "if-none-match": "*",
      }],
      ["DELETE with If-None-Match", "DELETE /api/state/k", { "if-none-match": "*" }],
    ] as const
  ) {
    test(`/api/state answers 400 to ${name}`, async () => {
      const cluster = new FakeCluster();
      const init = line.startsWith("PUT") ? { init: { body: "v" } } : {};
      const answer = await ask(cluster, line, { ...init, headers });
      expect([answer.status, errorOf(answer.body)]).toEqual([400, "malformed"]);
      expect(cluster.state.revision).toBe(0);
    });
  }

  test("/api/state answers 503 without a leader, 504 after a timeout, and 413 to a value that is too large", async () => {
    const cluster = new FakeCluster();
    const large = await ask(cluster, "PUT /api/state/k", put("x".repeat(1_048_577)));
    expect([large.status, errorOf(large.body)]).toEqual([413, "too-large"]);
    for (const [code, status] of [["no-leader", 503], ["timeout", 504], ["unsupported", 501]] as const) {
      cluster.state.failure = new FlotillaError(code, "as told");
      for (const line of ["PUT /api/state/k", "DELETE /api/state/k", "GET /api/state/k"]) {
        const answer = await ask(cluster, line, line.startsWith("PUT") ? put("v") : {});
        expect([line, answer.status, errorOf(answer.body)]).toEqual([line, status, code]);
      }
    }
  });
});
