import { describe, expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import net from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { eraOf } from "../../../src/lib/offset.ts";
import { PRODUCER_LOST } from "../../../src/store/log/store.ts";
import { codeOf, errorOf } from "../../support/code_of.ts";
import { freePort } from "../../support/free_port.ts";
import { askRedis, startRedis, withoutBrokers } from "../../support/redis.ts";
import { until } from "../../support/until.ts";
import { read, TEXT, textsOf } from "../log/store_suite.ts";
import { watchFor } from "./failover.ts";
import { append, OF_BOTH_SCRIPTS, openRedisStores } from "./stores.ts";

/** Starts a server whose restart loads what `SAVE` has written, and two stores on it. */
async function start(...more: string[]) {
  const held = new AsyncDisposableStack(), folder = mkdtempSync(join(tmpdir(), "redis-"));
  held.defer(() => rmSync(folder, { recursive: true, force: true }));
  const redis = held.use(await startRedis(undefined, ["--dir", folder, ...more]));
  const { a, b } = held.use(await openRedisStores(redis.url));
  const ask = (...words: string[]): Promise<unknown> => askRedis(redis.url, ...words);
  return { a, b, redis, ask, [Symbol.asyncDispose]: () => held.disposeAsync() };
}

describe.skipIf(withoutBrokers)("logs on one Redis server", () => {
  test.each(OF_BOTH_SCRIPTS)(
    "a restart with a shorter tail begins a new era and generation, and watchers go on: %s",
    async (name) => {
      await using world = await start();
      const { a, b, redis, ask } = world, seesNew = watchFor(b, name, "new");
      const kept = await append(a, name, ["kept"]);
      await ask("SAVE");
      const lost = await append(a, name, ["lost"]), { generation } = await read(b, name);
      await redis.server.restart();

      expect(await read(b, name, { offset: lost.offset })).toMatchObject({ isCompacted: true, entries: [] });
      expect(eraOf((await append(a, name, ["new"])).offset)).toBeGreaterThan(eraOf(lost.offset));
      await seesNew();
      for (const [{ offset }, isCompacted] of [[kept, false], [lost, true]] as const) {
        const slice = await read(b, name, { offset, awaitsLossCheck: true });
        expect([slice.isCompacted, slice.start, textsOf(slice)]).toEqual([isCompacted, kept.offset, ["new"]]);
        expect(slice.generation).not.toBe(generation);
      }
    },
  );

  test(
    "a silent server gives timeout for what was sent and unavailable for the rest, and is used again",
    async () => {
      await using world = await start();
      const { a, b, redis } = world, holdMs = 1_500;
      await Promise.all([append(a, "held", [], { holdMs }), read(b, "held"), append(a, "log", ["first"])]);
      await append(a, "/room", ["first"]);
      // A call that waits behind a store's first visit to all buckets is not sent.
      await until("the visits", async () => (await world.ask("KEYS", "*:stamp") as string[]).length > 256);
      await Promise.all([a, b].map((store) => store.list({ prefix: "", after: "", limit: 1 })));
      redis.server.pause();
      const calls = [append(a, "log", ["sent"]), read(b, "log"), append(a, "/room", ["sent"])].map(codeOf);
      expect([await calls[0], await calls[2]]).toEqual(["timeout", "timeout"]);
      expect([await codeOf(append(a, "log", ["not sent"])), await calls[1]]).toEqual([
        "unavailable",
        "unavailable",
      ]);
      redis.server.resume();

      for (const name of ["log", "/room"]) {
        await append(a, name, ["last"]);
        expect(textsOf(await read(b, name)).filter((text) => text !== "sent")).toEqual(["first", "last"]);
        expect(textsOf(await read(b, name)).at(-1)).toBe("last");
      }
      // The producer could not renew its hold, so it gets the full time again.
      expect((await read(b, "held")).info?.state).toBe("open");
      await until("the log to fail", async () => (await read(b, "held")).info?.failure === PRODUCER_LOST);
    },
    30_000,
  );

  test.each(OF_BOTH_SCRIPTS)(
    "a write that the network delivers after a later one has no effect: %s",
    async (name) => {
      await using world = await start();
      let deliverLate: (() => Promise<unknown>) | undefined;
      const relay = net.createServer((near) => {
        const far = net.connect(Number(new URL(world.redis.url).port), "127.0.0.1").on("error", () => {});
        far.on("data", (data) => near.write(data));
        near.on("error", () => {}).on("end", () => near.destroyed || far.end()).on("data", (data) => {
          if (!data.includes("delayed")) return void far.write(data);
          deliverLate = () =>
            new Promise((resolve) => far.once("data", () => resolve(far.destroy())).write(data));
          near.destroy();
        });
      });
      await new Promise<void>((resolve) => relay.listen(0, "127.0.0.1", resolve));
      try {
        await using stores = await openRedisStores(
          `redis://127.0.0.1:${(relay.address() as net.AddressInfo).port}`,
        );
        await stores.a.list({ prefix: "", after: "", limit: 1 });
        // Redis must know the script that the late call names.
        for (const text of ["first", "second"]) await append(stores.a, name, [text]);
        expect(await codeOf(append(stores.a, name, ["delayed"]))).toBe("timeout");
        await append(stores.a, name, ["last"]);
        await deliverLate?.();
        expect(textsOf(await read(stores.b, name))).toEqual(["first", "second", "last"]);
      } finally {
        relay.close();
      }
    },
  );

  test.each(OF_BOTH_SCRIPTS)(
    "a server without memory is full, but logs can be read, closed and deleted: %s",
    async (name) => {
      await using world = await start();
      const { a, ask } = world, { offset } = await append(a, name, ["a"]);
      await ask("CONFIG", "SET", "maxmemory", "1");
      expect(await append(a, name, ["b"])).toMatchObject({ outcome: "full", offset });
      expect((await a.write("new", { kind: "create", settings: TEXT, entries: [] })).outcome).toBe("full");
      expect((await a.write("new", { kind: "stop" })).outcome).toBe("full");
      expect((await append(a, name, [], { close: { failure: null } })).outcome).toBe("done");
      expect(await read(a, name)).toMatchObject({ info: { state: "closed", entries: 1 } });
      expect((await a.write(name, { kind: "delete" })).outcome).toBe("done");
      await ask("CONFIG", "SET", "maxmemory", "0");
      expect((await append(a, name, ["c"])).outcome).toBe("done");
    },
  );

  test("refuses a server that may evict any key, until its policy is changed", async () => {
    await using world = await start("--maxmemory", "100mb", "--maxmemory-policy", "allkeys-lru");
    const { a, ask } = world;
    expect((await errorOf(append(a, "log", ["a"]))).message).toMatch(/allkeys-lru; set it to noeviction/);
    expect(await codeOf(read(a, "log"))).toBe("unsupported");
    await ask("CONFIG", "SET", "maxmemory-policy", "noeviction");
    await until(
      "the store to accept Redis",
      async () => await codeOf(append(a, "log", ["a"])) === "resolved",
    );
  });

  test.each([["-evalsha", /NOPERM.*allow this Redis user/], [
    "resetchannels",
    /NOPERM.*allow this Redis user/,
  ]])(
    "says what a user with the rule %s lacks, and writes nothing",
    async (rule, message) => {
      await using world = await start();
      await world.ask("ACL", "SETUSER", "u", "on", ">p", "~*", "&*", "+@all", rule);
      await using stores = await openRedisStores(world.redis.url.replace("//", "//u:p@"));
      expect((await errorOf(append(stores.a, "log", ["a"]))).message).toMatch(message);
      expect(await world.ask("KEYS", "*:log")).toEqual([]);
    },
  );

  test("deleted and expired logs leave nothing behind", async () => {
    await using world = await start();
    const { a, ask } = world, producer = { id: "p", epoch: 0, sequence: 0, checksum: 0 };
    await append(a, "deleted", ["a"], { producer });
    await a.write("deleted", { kind: "delete" });
    await append(a, "expired", ["a"], { producer, settings: { ...TEXT, ttlMs: 50 } });
    await until("the keys to expire", async () => (await ask("KEYS", "*:expired") as string[]).length === 0);
    expect(await a.list({ prefix: "", after: "", limit: 10 })).toEqual([]);
    expect((await ask("KEYS", "*:logs:*") as string[]).filter((key) => !/:(stamp|boundaries:1)$/.test(key)))
      .toEqual([]);
  });

  test("refuses calls when too many bytes wait", async () => {
    await using stores = await openRedisStores(`redis://127.0.0.1:${await freePort()}`);
    const entries = [new Uint8Array(1_024 * 1_024)];
    const codes = Array.from({ length: 70 }, () => codeOf(append(stores.a, "log", [], { entries })));
    expect(await codes[69]).toBe("backpressure");
    await stores.close();
    expect(await codes[0]).toBe("not-running");
  });
});
