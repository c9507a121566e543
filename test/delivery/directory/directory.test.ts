import { describe, expect, test } from "bun:test";
import { CONTROL, MESSAGES } from "../../../src/peers/link/contract.ts";
import type {
  ConnectionInfo,
  ConnectionPage,
  ListOptions,
} from "../../../src/delivery/directory/contract.ts";
import { DIRECTORY_PORT } from "../../../src/peers/link/ports.ts";
import { encodeFrame } from "../../../src/peers/replica/wire.ts";
import { FlotillaError } from "../../../src/lib/errors.ts";
import { errorOf } from "../../support/code_of.ts";
import { agree, DETAILS, type Node, world } from "./nodes.ts";

describe("directory", () => {
  test("every other node knows a new connection after a single message from the connection's owner", async () => {
    const it = world([0, 0, 0]);
    const [a, b, c] = it.nodes as [Node, Node, Node];
    it.network.joinAll();
    await it.clock.advance(10);
    const { handle, outbox } = a.register("x");
    expect(a.directory.lookup("x")?.local).toBe(true);
    await it.clock.advance(1);
    for (const { directory } of [b, c]) {
      const route = directory.lookup("x");
      expect(route?.nodeId).toBe("a");
      expect(route?.handle).toBe(handle);
      expect(route?.local).toBe(false);
    }
    expect(a.directory.outbox(handle)).toBe(outbox);
    expect(b.directory.outbox(handle)).toBeUndefined();
    expect(a.directory.unregister("x")).toBe(true);
    await it.clock.advance(1);
    for (const { directory } of it.nodes) expect(directory.lookup("x")).toBeUndefined();
  });

  test("a new node learns all connections that were registered before it joined", async () => {
    const it = world([0, 0]);
    const [a, b] = it.nodes as [Node, Node];
    for (let count = 0; count < 3_000; count++) a.register(`x-${count}`);
    it.network.joinAll();
    expect(b.directory.synced).toBe(false);
    await it.clock.advance(5);
    expect(b.directory.synced).toBe(true);
    expect(b.directory.countOf("a")).toBe(3_000);
    expect(b.directory.total).toBe(3_000);
    expect(agree(it)).toBe(true);
  });

  test("when a node goes down, the directory forgets its connections before other services learn that the node is down", async () => {
    const it = world([0, 0]);
    const [a, b] = it.nodes as [Node, Node];
    const seen: unknown[] = [];
    b.links.register(99, {
      down: () => void seen.push([b.directory.countOf("a"), b.directory.lookup("x-7"), b.directory.total]),
    });
    for (let count = 0; count < 1_000; count++) a.register(`x-${count}`);
    b.register("y");
    it.network.joinAll();
    await it.clock.advance(5);
    const gone = new Set<string>();
    b.directory.onRouteChange((id) => gone.add(id));
    it.network.cut("a", "b");
    expect(seen).toEqual([[0, undefined, 1]]);
    await it.clock.runUntil(() => gone.size === 1_000);
    expect((await b.directory.list({ limit: 10 })).connections).toMatchObject([{ connectionId: "y" }]);
  });

  test("registering an id again replaces the earlier connection and gives a new handle", async () => {
    const it = world([0, 0]);
    const [a, b] = it.nodes as [Node, Node];
    it.network.joinAll();
    const first = a.register("x");
    const second = a.register("x");
    expect([a.directory.outbox(first.handle), a.directory.outbox(second.handle)]).toEqual([
      undefined,
      second.outbox,
    ]);
    expect(second.handle).not.toBe(first.handle);
    expect(a.directory.unregister("x", first.handle)).toBe(false);
    await it.clock.advance(5);
    expect(b.directory.lookup("x")?.handle).toBe(second.handle);
    expect(b.directory.countOf("a")).toBe(1);
    expect(agree(it)).toBe(true);
  });

  test("route listeners are called for new, moved and removed connections, even if another listener throws", async () => {
    const it = world([0, 0]);
    const [a, b] = it.nodes as [Node, Node];
    it.network.joinAll();
    await it.clock.advance(5);
    const heard: (string | undefined)[] = [];
    b.directory.onRouteChange(() => {
      throw new FlotillaError("timeout", "listen: on purpose");
    });
    const stop = b.directory.onRouteChange((id) => void heard.push(b.directory.lookup(id)?.nodeId));
    a.register("x");
    await it.clock.advance(5);
    b.register("x");
    b.directory.unregister("x");
    await it.clock.advance(5);
    stop();
    b.register("x");
    expect(heard).toEqual(["a", "b", "a", undefined]);
    expect(it.network.faults).toEqual([]);
  });

  test("the pages of list() contain every connection of all nodes once, with its details", async () => {
    const it = world([0, 0]);
    const [a, b] = it.nodes as [Node, Node];
    const endpoint = `/${"long".repeat(100)}`;
    for (let count = 0; count < 250; count++) {
      const tags = { kind: count % 2 === 0 ? "even" : "odd" };
      (count % 3 === 0 ? a : b).register(`x-${count}`, { ...DETAILS, endpoint, tags });
    }
    it.network.joinAll();
    await it.clock.advance(5);
    const list = async (options: Omit<ListOptions, "limit">, limit = 40): Promise<ConnectionInfo[]> => {
      const listed: ConnectionInfo[] = [];
      let after: string | null | undefined;
      while (after !== null) {
        let page: ConnectionPage | undefined;
        a.directory.list({ ...options, limit, after }).then((result) => void (page = result));
        await it.clock.runUntil(() => page !== undefined);
        const { connections, next } = page as unknown as ConnectionPage;
        expect(connections.length === limit || next === null).toBe(true);
        listed.push(...connections);
        after = next;
      }
      return listed;
    };
    const all = await list({});
    expect(new Set(all.map(({ connectionId }) => connectionId)).size).toBe(250);
    expect(all[0]).toEqual({
      ...DETAILS,
      endpoint,
      tags: { kind: "even" },
      connectionId: "x-0",
      nodeId: "a",
    });
    // One frame cannot contain all of these connections.
    expect(await list({ nodeId: "b" }, 1_000)).toHaveLength(166);
    expect(await list({ prefix: "x-1", tags: { kind: "odd" } })).toHaveLength(56);
    expect(await list({ nodeId: "unknown" })).toEqual([]);
  });

  test("list() rejects a limit that is not a whole number from 1 to 10,000, and a malformed cursor", async () => {
    const [a] = world([0]).nodes as [Node];
    for (const limit of [undefined, "10", NaN, 1.5, 0, 10_001, Infinity]) {
      expect((await errorOf(a.directory.list({ limit: limit as number }))).message).toMatch("{ limit: 100 }");
    }
    expect(await a.directory.list({ limit: 10_000 })).toMatchObject({ connections: [] });
    expect(await errorOf(a.directory.list(undefined as unknown as { limit: number }))).toBeInstanceOf(
      FlotillaError,
    );
    expect((await errorOf(a.directory.list({ limit: 1, after: "x" }))).message).toMatch("the value next");
  });

  test("list() rejects tags that are not an object", async () => {
    const [a] = world([0]).nodes as [Node];
    for (const tags of [null, "admin", 1]) {
      expect((await errorOf(a.directory.list({ limit: 1, tags: tags as never }))).message).toMatch(
        "tags must be an object",
      );
    }
  });

  test("list() rejects a prefix or tag that is too long to be sent, and the session with the other node continues", async () => {
    const it = world([0, 0]);
    const [a, b] = it.nodes as [Node, Node];
    it.network.joinAll();
    const long = "€".repeat(8_193);
    const filters = [{ prefix: long }, { tags: { [long]: "" } }, { tags: { kind: long } }];
    const codes: unknown[] = [];
    for (const filter of filters) {
      a.directory.list({ limit: 1, ...filter }).catch(({ code }) => void codes.push(code));
    }
    await it.clock.advance(1_000);
    expect(it.network.faults).toEqual([]);
    expect(codes).toEqual(["invalid-option", "invalid-option", "invalid-option"]);
    expect(b.directory.synced).toBe(true);
  });

  test.each([
    ["an empty id", ""],
    ["an id above 256 bytes", "é".repeat(129)],
    ["an id that is not well-formed", "x\ud800"],
  ])("register() rejects %s", (_, id) => {
    const [a] = world([0]).nodes as [Node];
    expect(() => a.register(id)).toThrow(FlotillaError);
    expect(a.directory.total).toBe(0);
  });

  test("register() rejects details that peers would reject as malformed", () => {
    const [a] = world([0]).nodes as [Node];
    const tags = { note: "x".repeat(10_000) };
    expect(() => a.register("x", { ...DETAILS, tags })).toThrow(FlotillaError);
    expect(() => a.register("x", { ...DETAILS, connectedAt: NaN })).toThrow(FlotillaError);
    expect(a.directory.lookup("x")).toBeUndefined();
  });

  test("a malformed frame ends the session in which it arrived, and no other", async () => {
    const it = world([0, 0, 0]);
    const [a, b, c] = it.nodes as [Node, Node, Node];
    for (const node of it.nodes) node.register(`of-${node.nodeId}`);
    it.network.joinAll();
    await it.clock.advance(5);
    b.links.session("a")?.send(CONTROL, DIRECTORY_PORT, Uint8Array.of(1, 1, 7));
    await it.clock.advance(5);
    expect((it.network.faults[0] as FlotillaError).code).toBe("malformed");
    expect(a.links.session("b")).toBeUndefined();
    expect(a.directory.lookup("of-b")).toBeUndefined();
    expect(a.directory.lookup("of-c")?.nodeId).toBe("c");
    expect(c.directory.lookup("of-b")?.nodeId).toBe("b");
    c.links.session("a")?.send(MESSAGES, DIRECTORY_PORT, encodeFrame({ kind: "snapshot-request" }));
    await it.clock.advance(5);
    expect(a.links.session("c")).toBeUndefined();
    expect(a.directory.lookup("of-a")?.local).toBe(true);
  });

  test("verify() finds no errors in an intact directory", async () => {
    const it = world([0, 0]);
    for (const node of it.nodes) {
      for (let count = 0; count < 50; count++) node.register(`${node.nodeId}-${count}`);
    }
    it.network.joinAll();
    await it.clock.advance(5);
    for (const { directory } of it.nodes) {
      expect(directory.verify()).toBe(0);
      expect(directory.stats().repairs).toBe(0);
    }
  });

  test("a directory leaves no timers behind when it stops", async () => {
    const it = world([0, 0]);
    it.network.joinAll();
    const [a] = it.nodes as [Node];
    void a.directory.resolve("nobody");
    it.network.cut("a", "b");
    for (const { directory } of it.nodes) directory.stop();
    await it.clock.advance(10);
    expect(it.clock.timers).toBe(0);
  });
});
