/**
 * Tests the pure functions that a shutdown uses to size batches, distribute clients over nodes and build
 * close reasons.
 */
import { describe, expect, test } from "bun:test";
import fc from "fast-check";
import { nextBatchSize } from "../../src/node/drain_pace.ts";
import type { TargetCandidate } from "../../src/node/rank_targets.ts";
import { closeReason, redirectReason, redirectUrl } from "../../src/node/redirect.ts";
import { Spread } from "../../src/node/spread.ts";
import { utf8Length } from "../../src/lib/codec/utf8_length.ts";

function candidate(
  nodeId: string,
  connections: number,
  more: Partial<TargetCandidate> = {},
): TargetCandidate {
  return { nodeId, status: "up", draining: false, connections, quality: 100, latencyMs: 1, ...more };
}

function shares(spread: Spread, count: number): Record<string, number> {
  const counts: Record<string, number> = {};
  for (let index = 0; index < count; index++) {
    const target = spread.next() ?? "nobody";
    counts[target] = (counts[target] ?? 0) + 1;
  }
  return counts;
}

describe("nextBatchSize", () => {
  test("a drain doubles its batch size after each fast batch, up to 10,000 clients", () => {
    const sizes = [1_000];
    for (let batch = 0; batch < 5; batch++) sizes.push(nextBatchSize(sizes.at(-1) as number, 200));
    expect(sizes).toEqual([1_000, 2_000, 4_000, 8_000, 10_000, 10_000]);
  });

  test("a drain halves its batch size after each slow batch, down to 100 clients", () => {
    const sizes = [1_000];
    for (let batch = 0; batch < 5; batch++) sizes.push(nextBatchSize(sizes.at(-1) as number, 2_000));
    expect(sizes).toEqual([1_000, 500, 250, 125, 100, 100]);
  });

  test("a drain keeps its batch size if the previous batch of clients took a moderate time to reconnect", () => {
    expect(nextBatchSize(1_000, 1_000)).toBe(1_000);
  });
});

describe("Spread", () => {
  test("clients are distributed round-robin over nodes with equal connection counts", () => {
    const spread = new Spread();
    spread.update([candidate("a", 10), candidate("b", 10), candidate("c", 10)]);
    expect([spread.next(), spread.next(), spread.next(), spread.next()]).toEqual(["a", "b", "c", "a"]);
  });

  test("nodes with fewer connections get more clients, but even the fullest node gets some", () => {
    const spread = new Spread();
    spread.update([candidate("full", 1_000), candidate("half", 500), candidate("empty", 0)]);
    const counts = shares(spread, 1_000);
    expect(counts["empty"]).toBeGreaterThan(counts["half"] as number);
    expect(counts["half"]).toBeGreaterThan(counts["full"] as number);
    expect(counts["full"]).toBeGreaterThan(0);
  });

  test("nodes that are draining, suspect or down get no clients", () => {
    const spread = new Spread();
    const others = [
      candidate("draining", 0, { draining: true }),
      candidate("suspect", 0, { status: "suspect" }),
      candidate("down", 0, { status: "down" }),
    ];
    spread.update([...others, candidate("a", 1_000)]);
    expect(shares(spread, 10)).toEqual({ a: 10 });
    spread.update(others);
    expect(spread.next()).toBeUndefined();
  });
});

describe("the close reason of a redirect", () => {
  test("a redirect URL consists of the target node's origin, the client's endpoint, and the id that the client chose", () => {
    expect(redirectUrl("wss://b.example.com", "/ws", "al ice")).toBe("wss://b.example.com/ws?id=al%20ice");
    expect(redirectUrl("ws://10.0.0.2:8080/", "/chat", null)).toBe("ws://10.0.0.2:8080/chat");
    expect(closeReason("ws://10.0.0.2:8080/chat")).toBe('{"redirect":"ws://10.0.0.2:8080/chat"}');
  });

  test('the close reason is {"reconnect":true} when the URL is too long, and {} when there is no other node', () => {
    const url = redirectUrl("wss://b.example.com", "/ws", "x".repeat(100));
    expect(redirectReason(url)).toBeUndefined();
    expect(closeReason(url)).toBe('{"reconnect":true}');
    expect(closeReason(undefined)).toBe("{}");
  });

  test.each([
    [
      "encrypted",
      "wss://b.example.com/ws",
      "wss://a.example.com",
      '{"redirect":"wss://b.example.com/ws?token=t"}',
    ],
    ["unencrypted, as before", "ws://b:80/ws?id=x", "ws://a:8080/", '{"redirect":"ws://b:80/ws?token=t"}'],
    [
      "unencrypted, and the client came through a proxy",
      "ws://b:80/ws",
      "ws://10.0.0.1:8080",
      '{"reconnect":true}',
    ],
    ["unencrypted, and the client came over TLS", "ws://b:80/ws", "wss://a:8080", '{"reconnect":true}'],
  ])(
    "a redirect contains the query of the client's URL only if no one can read it on the way: the target is %s",
    (_, url, ownUrl, reason) => {
      expect(closeReason(url, "http://a:8080/ws?token=t", ownUrl)).toBe(reason);
    },
  );

  test("the close reason of a redirect is valid JSON of at most 123 bytes, whatever the connectionId", () => {
    fc.assert(fc.property(fc.string({ unit: "grapheme", maxLength: 60 }), fc.boolean(), (id, hasId) => {
      const url = redirectUrl("ws://127.0.0.1:8080", "/ws", hasId ? id.toWellFormed() : null);
      const reason = closeReason(url);
      expect(utf8Length(reason)).toBeLessThanOrEqual(123);
      const told = JSON.parse(reason) as { redirect?: string };
      if (told.redirect !== undefined) expect(told.redirect).toBe(url);
    }));
  });
});
