/** Sending streams over HTTP to one connection or to many. */
import { beforeEach, describe, expect, test } from "bun:test";
import { FakeCluster } from "../support/fake_cluster.ts";
import { ask, connected, errorOf, OUTCOME_STATUSES } from "./api_fixture.ts";

let cluster: FakeCluster;
beforeEach(() => {
  cluster = new FakeCluster();
});

describe("PUT /api/streams/:id", () => {
  test("PUT /api/streams/:id sends the body as a stream and returns the outcome", async () => {
    const sink = connected(cluster, "alice");
    const body = new Uint8Array(100_000).fill(7);
    const { status, body: answer } = await ask(cluster, "PUT /api/streams/alice?delivery=chunks", {
      init: { body },
    });
    expect([status, answer]).toEqual([200, {
      delivered: true,
      outcome: "delivered",
      bytes: 100_000,
      chunks: 1,
      ms: 1,
    }]);
    expect(sink.sent).toEqual([body]);
    expect(cluster.streamed[0]).toMatchObject({ delivery: "chunks", messageType: "binary" });
  });

  test("PUT /api/streams/:id sends an empty body as an empty stream", async () => {
    connected(cluster, "alice");
    expect((await ask(cluster, "PUT /api/streams/alice")).body).toMatchObject({
      outcome: "delivered",
      bytes: 0,
    });
  });

  test("PUT /api/streams/:id reads the options from the query, totalBytes from content-length and messageType from content-type", async () => {
    connected(cluster, "alice");
    const query =
      "chunkSize=1000&timeoutMs=5000&idleTimeoutMs=6000&stallTimeoutMs=7000&metadata=%7B%22a%22%3A1%7D";
    await ask(cluster, `PUT /api/streams/alice?${query}`, {
      init: { body: "grüße" },
      headers: { "content-type": "text/plain", "content-length": "7" },
    });
    expect(cluster.streamed[0]).toEqual({
      chunkSize: 1_000,
      totalBytes: 7,
      timeoutMs: 5_000,
      idleTimeoutMs: 6_000,
      stallTimeoutMs: 7_000,
      metadata: { a: 1 },
      messageType: "text",
      delivery: undefined,
    });
  });

  test.each(OUTCOME_STATUSES)(
    "PUT /api/streams/:id maps the outcome %s to the status %i",
    async (outcome, expected) => {
      cluster.outcomes.set("alice", outcome);
      const { status, body } = await ask(cluster, "PUT /api/streams/alice", { init: { body: "x" } });
      expect(status).toBe(expected);
      expect(body).toMatchObject({ delivered: expected === 200, outcome });
    },
  );

  test.each(["chunkSize=many", "totalBytes=-1", "timeoutMs=1e3", "metadata=%7B"])(
    "PUT /api/streams/:id answers 400 to the query %s, and the error names the parameter",
    async (query) => {
      const { status, body } = await ask(cluster, `PUT /api/streams/alice?${query}`, { init: { body: "x" } });
      expect([status, errorOf(body)]).toEqual([400, "malformed"]);
      expect(JSON.stringify(body)).toContain(query.split("=")[0] as string);
    },
  );

  test("PUT /api/streams/:id answers 400 to an invalid id", async () => {
    expect((await ask(cluster, "PUT /api/streams/%00", { init: { body: "x" } })).status).toBe(400);
  });
});

describe("PUT /api/streams?ids=", () => {
  test("PUT /api/streams?ids= sends the body to each connection and returns each outcome", async () => {
    const [alice, bob] = [connected(cluster, "alice"), connected(cluster, "bob")];
    cluster.outcomes.set("carol", "not-found");
    const { status, body } = await ask(cluster, "PUT /api/streams?ids=alice,bob,carol", {
      init: { body: "hello" },
    });
    expect(status).toBe(200);
    expect(body).toMatchObject({
      results: {
        alice: { delivered: true, outcome: "delivered", bytes: 5 },
        bob: { delivered: true, outcome: "delivered", bytes: 5 },
        carol: { delivered: false, outcome: "not-found" },
      },
    });
    expect([alice.sent.length, bob.sent.length]).toEqual([1, 1]);
  });

  test.each(["", "?ids=", "?ids=a,,b"])(
    "PUT /api/streams?ids= answers 400 to the query '%s', which has no valid ids",
    async (query) => {
      const { status, body } = await ask(cluster, `PUT /api/streams${query}`, { init: { body: "x" } });
      expect([status, errorOf(body)]).toEqual([400, "malformed"]);
    },
  );

  test("PUT /api/streams?ids= accepts ids that contain commas if each id has its own parameter", async () => {
    const [first, second] = [connected(cluster, "a,b"), connected(cluster, "c")];
    const { body } = await ask(cluster, "PUT /api/streams?ids=a%2Cb&ids=c", { init: { body: "x" } });
    expect(body).toMatchObject({ results: { "a,b": { delivered: true }, "c": { delivered: true } } });
    expect([first.sent.length, second.sent.length]).toEqual([1, 1]);
  });

  test("PUT /api/streams reads 10,000 ids from the first line of the body and sends the rest of the body as the stream", async () => {
    const connectionIds = Array.from({ length: 10_000 }, (_, index) => `${crypto.randomUUID()}-${index}`);
    const sinks = [connectionIds[0], connectionIds[9_999]].map((id) => connected(cluster, id as string));
    const line = JSON.stringify({ connectionIds });
    const payload = "first\nsecond";
    const body = `${line}\n${payload}`;
    const { status, body: answer } = await ask(cluster, "PUT /api/streams?delivery=chunks", {
      init: { body },
      headers: { "content-length": String(body.length) },
    });
    expect(status).toBe(200);
    expect(Object.keys((answer as { results: object }).results)).toEqual(connectionIds);
    const sent = sinks.map((sink) =>
      sink.sent.map((data) => new TextDecoder().decode(data as Uint8Array)).join("")
    );
    expect(sent).toEqual([payload, payload]);
    expect(cluster.streamed[0]).toMatchObject({ totalBytes: payload.length });
  });

  test("PUT /api/streams accepts a connectionIds line that arrives in several chunks", async () => {
    const sink = connected(cluster, "alice");
    const pieces = ['{"connec', 'tionIds":["alice"]}', "\n"].map((text) => new TextEncoder().encode(text));
    const source = new ReadableStream<Uint8Array>({
      pull(controller) {
        const piece = pieces.shift();
        if (piece === undefined) controller.close();
        else controller.enqueue(piece);
      },
    });
    const init: RequestInit & { duplex: "half" } = { body: source, duplex: "half" };
    const { body } = await ask(cluster, "PUT /api/streams", { init });
    expect(body).toMatchObject({ results: { alice: { delivered: true, bytes: 0 } } });
    expect(sink.sent.length).toBeLessThan(2);
  });

  test("PUT /api/streams sends an empty stream if the body has only the line with the connectionIds", async () => {
    connected(cluster, "alice");
    const body = JSON.stringify({ connectionIds: ["alice"] });
    const headers = { "content-length": String(body.length) };
    await ask(cluster, "PUT /api/streams", { init: { body }, headers });
    expect(cluster.streamed[0]).toMatchObject({ totalBytes: 0 });
  });

  test.each([
    ["invalid JSON", "x\ny"],
    ["ids that are not a list", '{"connectionIds":"alice"}\ny'],
    ["an invalid id", '{"connectionIds":["alice",""]}\ny'],
    ["too many ids", `${JSON.stringify({ connectionIds: Array.from({ length: 10_001 }, String) })}\ny`],
  ])("PUT /api/streams answers 400 to a first line with %s", async (_, body) => {
    const answer = await ask(cluster, "PUT /api/streams", { init: { body } });
    expect([answer.status, errorOf(answer.body)]).toEqual([400, "malformed"]);
  });

  test("PUT /api/streams?ids= refuses a very long URL with 413 and suggests listing the ids in the body", async () => {
    const ids = Array.from({ length: 500 }, () => crypto.randomUUID()).join();
    const { status, body } = await ask(cluster, `PUT /api/streams?ids=${ids}`, { init: { body: "x" } });
    expect([status, errorOf(body)]).toEqual([413, "too-large"]);
    expect(JSON.stringify(body)).toContain("connectionIds");
  });
});
