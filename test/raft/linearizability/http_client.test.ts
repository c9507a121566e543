import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import type { ServerResponse } from "node:http";
import { errorOf } from "../../support/code_of.ts";
import { freePort } from "../../support/free_port.ts";
import { FakeStateApi } from "./fake_state_api.ts";
import { fateOfRequest, HttpKeyValue } from "./http_client.ts";

const TIMEOUT_MS = 10_000;

let api: FakeStateApi;
let store: HttpKeyValue;
beforeEach(async () => {
  api = await FakeStateApi.start();
  store = new HttpKeyValue(api.url, TIMEOUT_MS);
});
afterEach(async () => {
  await api[Symbol.asyncDispose]();
});

/**
 * Sends a write, which the server answers with the given handler. Returns the outcome that the client
 * reports.
 */
async function fateAfter(instead: (response: ServerResponse) => void): Promise<string> {
  api.instead = instead;
  return await store.set("k", "v").then(
    (revision) => `done at ${revision}`,
    (thrown) => fateOfRequest(thrown) ?? `unexpected: ${thrown.message}`,
  );
}

const answer = (status: number, body: unknown, headers: Record<string, string> = {}) =>
(
  response: ServerResponse,
): void => void response.writeHead(status, headers).end(JSON.stringify(body));

describe("HttpKeyValue", () => {
  test("the HTTP client supports get, set, delete and compare-and-set, and returns revisions", async () => {
    expect(await store.get("k")).toBeUndefined();
    expect(await store.delete("k")).toBeUndefined();
    expect(await store.compareAndSet("k", 7, "a")).toEqual({ done: false, revision: 0 });
    expect(await store.compareAndSet("k", 0, "a")).toEqual({ done: true, revision: 1 });
    expect(await store.compareAndSet("k", 0, "b")).toEqual({ done: false, revision: 1 });
    expect(await store.compareAndSet("k", 1, "c")).toEqual({ done: true, revision: 2 });
    expect(await store.get("k")).toEqual({ value: "c", revision: 2 });
    expect(await store.set("k", "d")).toBe(3);
    expect(await store.delete("k")).toBe(4);
    expect(await store.get("k")).toBeUndefined();
  });

  test("the HTTP client supports keys and values with any characters", async () => {
    await store.set("a/b c?d=é", "zwölf %2F\n");
    expect(await store.get("a/b c?d=é")).toEqual({ value: "zwölf %2F\n", revision: 1 });
    expect(api.requests[0]).toBe("PUT /api/state/a%2Fb%20c%3Fd%3D%C3%A9");
  });
});

describe("HttpKeyValue, when a write was not applied", () => {
  test.each([429, 503])(
    "the HTTP client reports a write as refused when the node answers with status %i",
    async (status) => {
      const error = { code: "no-leader", message: "nobody leads" };
      expect(await fateAfter(answer(status, { error }))).toBe("refused");
    },
  );

  test("the HTTP client reports a write as refused when no server listens at the address", async () => {
    const nobody = new HttpKeyValue(`http://127.0.0.1:${await freePort()}`, TIMEOUT_MS);
    const fate = await nobody.set("k", "v").catch(fateOfRequest);
    expect(fate).toBe("refused");
  });
});

describe("HttpKeyValue, when a write may have been applied", () => {
  test("the HTTP client reports an unknown outcome when the node answers with status 504", async () => {
    const error = { code: "timeout", message: "too late" };
    expect(await fateAfter(answer(504, { error }))).toBe("unknown");
  });

  test.each(["timeout", "node-lost", "aborted"])(
    "the HTTP client reports an unknown outcome when the node answers with status 503 and the code %s",
    async (code) => {
      expect(await fateAfter(answer(503, { error: { code, message: "who knows" } }))).toBe("unknown");
    },
  );

  test("the HTTP client reports an unknown outcome when the connection breaks, and does not repeat the write", async () => {
    expect(await fateAfter((response) => void response.destroy())).toBe("unknown");
    expect(await store.set("k", "a")).toBe(1);
    expect(await fateAfter((response) => void response.destroy())).toBe("unknown");
    expect(await store.get("k")).toEqual({ value: "a", revision: 1 });
    expect(api.requests.filter((each) => each.startsWith("PUT"))).toHaveLength(3);
  });

  test("the HTTP client reports an unknown outcome when the connection breaks during the answer", async () => {
    const fate = await fateAfter((response) => {
      response.writeHead(200, { "content-length": "100" }).write('{"revision":', () => response.destroy());
    });
    expect(fate).toBe("unknown");
  });

  test("the HTTP client reports an unknown outcome when no answer arrives in time", async () => {
    const hasty = new HttpKeyValue(api.url, 50);
    api.instead = () => {};
    const fate = await hasty.set("k", "v").catch(fateOfRequest);
    expect(fate).toBe("unknown");
  });
});

describe("HttpKeyValue, when the answer of a node is not valid", () => {
  test.each(
    [
      ["status 500", answer(500, { error: { code: "bug", message: "oops" } })],
      ["status 200 to a write, but no revision", answer(200, {})],
      ["status 200 and revision 0 to a write", answer(200, { revision: 0 })],
      ["status 412 to a write without a condition", answer(412, {}, { etag: '"1-"' })],
    ] as const,
  )("the HTTP client throws an error for %s", async (_, instead) => {
    expect(await fateAfter(instead)).toMatch(/^unexpected: PUT k of /);
  });

  test.each([{}, { etag: "7" }, { etag: '"7"' }, { etag: '"0-00000000000000aa"' }])(
    "the HTTP client throws an error for a value whose ETag is missing or is not a revision (%#)",
    async (headers) => {
      api.instead = answer(200, "v", headers as Record<string, string>);
      expect((await errorOf(store.get("k"))).message).toMatch("GET k of ");
    },
  );
});
