/** What applications and SDK clients can rely on in logs, with either store. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { setTimeout as sleep } from "node:timers/promises";
import { failureOf, LogNodes, numbers } from "../../support/log_nodes.ts";
import { until } from "../../support/until.ts";
import { append } from "./store_suite.ts";

export async function collect(entries, into = []) {
  for await (const { data } of entries) into.push(data);
  return into;
}

/** `storeOf` returns the option `logs.store`. */
export function logsSuite(storeOf) {
  let all, a, b, count = 0;
  const refused = new Set();
  const start = (nodes, logs = {}, more = {}) =>
    LogNodes.start(nodes, {
      logs: { store: storeOf(), clients: true, appendBytesMax: 100_000, ...logs },
      ...more,
    }, {
      authorize: ({ kind, name, action }) => kind === "log" && !refused.has(`${action} ${name}`),
    });
  const fresh = () => {
    const name = `answers/${++count}`;
    return [a.log(name), b.log(name), name];
  };
  beforeAll(async () => {
    all = await start(2);
    [a, b] = all.clusters;
  });
  afterAll(() => all[Symbol.asyncDispose]());

  test("a reader on another node gets what is kept, then what is appended, until the log is closed", async () => {
    const [here, there] = fresh(), got = [];
    await here.append("text ✓");
    const reading = collect(there.read(), got);
    await until("the first entry", () => got.length === 1);
    await here.append(Uint8Array.of(0, 255));
    await here.append("");
    await here.close();
    expect(await reading).toEqual(["text ✓", Uint8Array.of(0, 255), ""]);
    expect(await there.info()).toMatchObject({ state: "closed", entries: 3, bytes: 10 });
    expect((await failureOf(there.append("late"))).code).toBe("closed");
  });

  test("appends that are not awaited keep their order, and their offsets sort", async () => {
    const [here, there] = fresh();
    const offsets = (await Promise.all(numbers(0, 2_500).map((text) => here.append(text)))).map((
      { offset },
    ) => offset);
    expect(offsets.toSorted()).toEqual(offsets);
    expect(await collect(there.read({ after: offsets[99], live: false }))).toEqual(numbers(100, 2_500));
  });

  test("only one of two callers creates a log", async () => {
    const [here, there] = fresh();
    expect((await Promise.all([here.create(), there.create()])).toSorted()).toEqual([false, true]);
  });

  test("last() pages backwards, and logs() lists by prefix", async () => {
    const log = a.log("pages/1"), texts = (page) => page.map(({ data }) => data);
    for (const text of numbers(0, 5)) await log.append(text);
    const page = await b.log("pages/1").last(2);
    expect([texts(page), texts(await log.last(9, { before: page[0].offset }))]).toEqual([["3", "4"], [
      "0",
      "1",
      "2",
    ]]);
    await a.log("pages/2").create();
    expect(await b.logs({ prefix: "pages/" })).toEqual(["pages/1", "pages/2"]);
    expect([await log.delete(), await log.delete(), await log.info(), await log.last(1)]).toEqual([
      true,
      false,
      undefined,
      [],
    ]);
  });

  test("a reader whose entries were dropped is told where the log begins", async () => {
    const [here, there] = fresh();
    await here.create({ retain: { entries: 2 } });
    const { offset } = await here.append("0");
    for (const text of numbers(1, 4)) await here.append(text);
    const error = await failureOf(collect(there.read({ after: offset })));
    expect(error.code).toBe("compacted");
    expect(await collect(there.read({ after: error.firstOffset, live: false }))).toEqual(["2", "3"]);
  });

  test("trim() drops the entries up to an offset, also more than a page, and refuses an offset of another log", async () => {
    const [here, there] = fresh(), [other] = fresh();
    const appended = await Promise.all(numbers(0, 10_010).map((text) => here.append(text)));
    const at = (index) => appended[index].offset;
    const wrong = [undefined, "17", appended[0], (await other.append("x")).offset];
    for (const offset of wrong) expect((await failureOf(there.trim(offset))).code).toBe("invalid-option");
    expect((await failureOf(a.log("missing").trim(at(0)))).code).toBe("not-found");
    expect((await here.info()).entries).toBe(10_010);
    for (const index of [10_007, 5]) await there.trim(at(index));
    for (const after of [undefined, at(10_007)]) {
      expect(await collect(here.read({ after, live: false }))).toEqual(["10008", "10009"]);
    }
    expect(await failureOf(collect(here.read({ after: at(10_006) }))))
      .toMatchObject({ code: "compacted", firstOffset: at(10_007) });
  });

  test("an application can neither list nor name an internal log", async () => {
    await append(a.node.logs.store, "./documents/1", ["x"]);
    for (const prefix of ["", ".", "./", "./documents/"]) {
      expect(await b.logs({ prefix })).not.toContain("./documents/1");
    }
    expect(() => a.log("./documents/1")).toThrow("cannot use the log");
  });

  test("a reader learns that its log was deleted", async () => {
    const [here, there] = fresh(), got = [];
    await here.append("x");
    const reading = failureOf(collect(there.read(), got));
    await until("the entry", () => got.length === 1);
    await here.delete();
    expect((await reading).code).toBe("compacted");
  });

  test("a producer that retries appends once, and a second one with its id is refused", async () => {
    const [here, there] = fresh(), producer = { id: "p", epoch: 1, sequence: 0 };
    const first = await here.append("x", { producer });
    expect(await there.append("x", { producer })).toEqual(first);
    for (const other of [producer, { ...producer, epoch: 0 }, { ...producer, sequence: 2 }]) {
      expect((await failureOf(there.append("y", { producer: other }))).code).toBe("conflict");
    }
    expect(await collect(there.read({ live: false }))).toEqual(["x"]);
  });

  test("a producer that restarts in the same epoch is refused, and a repetition never gets another's offset", async () => {
    const [here, there] = fresh();
    const append = (log, data, sequence) => log.append(data, { producer: { id: "p", epoch: 0, sequence } });
    for (const sequence of [0, 1, 2]) await append(here, `old ${sequence}`, sequence);
    expect((await failureOf(append(there, "new 0", 0)))?.code).toBe("conflict");
    for (const sequence of [0, 1]) {
      expect((await append(there, `old ${sequence}`, sequence)).offset).toBeUndefined();
    }
    expect((await there.info()).entries).toBe(3);
  });

  test("a second writable is refused, and the first one goes on", async () => {
    const [here, there] = fresh();
    await here.create({ ttlMs: 60_000 });
    const first = here.writable({ ttlMs: 60_000 }).getWriter();
    await first.write("0");
    await until("the first entry", async () => (await there.info()).entries === 1);
    expect((await failureOf(ReadableStream.from(["x"]).pipeTo(there.writable())))?.code).toBe("conflict");
    await first.write("1");
    await first.close();
    expect(await collect(there.read())).toEqual(["0", "1"]);
  });

  test.each(["open", "closed"])(
    "a writable whose log was deleted fails, if the new log is %s",
    async (state) => {
      const [here, there] = fresh(), old = here.writable().getWriter();
      await old.write("old");
      await until("the first entry", async () => (await there.info())?.entries === 1);
      await there.delete();
      const next = there.writable().getWriter();
      await next.write("new");
      await until("the new entry", async () => (await there.info())?.entries === 1);
      if (state === "closed") await next.close();
      else await old.write("late");
      expect((await failureOf(old.close().finally(() => old.closed)))?.code).toBe("not-found");
      if (state === "open") await next.close();
      expect(await collect(there.read())).toEqual(["new"]);
    },
  );

  test("delete() forgets a request to stop, also on the same handle", async () => {
    const [here] = fresh(), { stopped } = here;
    await here.stop();
    await until("the signal", () => stopped.aborted);
    await here.delete();
    const signal = here.stopped;
    await ReadableStream.from(["x"]).pipeTo(here.writable(), { signal });
    expect(signal.aborted).toBe(false);
  });

  test("invalid names, offsets, data and options are refused with their value", async () => {
    const [log] = fresh();
    await log.append("x");
    for (const name of ["../../x", "/channels/room", "", "a//b", 7]) {
      expect(() => a.log(name)).toThrow("cannot use the log");
    }
    const errors = await Promise.all([
      collect(log.read({ after: "17" })),
      collect(log.read({ after: "1000000000000000_0000000000000099" })),
      log.append({ text: "x" }),
      log.append("é".repeat(50_001)),
      log.create({ ttl: 5 }),
      log.create({ retain: {} }),
      log.last(0),
      a.log("missing").close(),
      collect(a.log("missing").read({ live: false })),
    ].map(failureOf));
    expect(errors.map(({ code }) => code).join(" ")).toBe(
      "invalid-option compacted invalid-option too-large invalid-option invalid-option invalid-option not-found not-found",
    );
    expect(errors[3].message).toContain("100002 bytes");
  });

  test("a full store refuses an append, keeps what it has, and has room again after a deletion", async () => {
    await using small = await start(1, { bytesMax: 10_000 });
    const log = small.clusters[0].log("big"), chunk = "x".repeat(3_000);
    const results = await Promise.all([1, 2, 3, 4].map(() => failureOf(log.append(chunk))));
    expect(results.map((error) => error?.code)).toEqual([undefined, undefined, undefined, "store-full"]);
    expect((await log.info()).entries).toBe(3);
    await log.delete();
    await log.append(chunk);
  });

  test("a piped stream arrives whole at a reader that began before the log existed", async () => {
    const [here, there] = fresh(), reading = collect(there.read());
    await ReadableStream.from(numbers(0, 3_000)).pipeTo(here.writable());
    expect(await reading).toEqual(numbers(0, 3_000));
  });

  test("a source that fails makes the log fail after its entries, without telling readers the error", async () => {
    const [here, there] = fresh(), got = [];
    const source = ReadableStream.from((async function* () {
      yield "a";
      throw new Error("secret key");
    })());
    expect((await failureOf(source.pipeTo(here.writable()))).message).toBe("secret key");
    const error = await failureOf(collect(there.read(), got));
    expect([got, error.code, error.message.includes("secret")]).toEqual([["a"], "producer-failed", false]);
  });

  test("a log that gets nothing for idleMs fails", async () => {
    const [here, there] = fresh();
    await here.create({ idleMs: 100 });
    expect((await failureOf(collect(there.read()))).code).toBe("producer-failed");
  });

  test("stop() reaches the producer even before it begins, and the stopped log ends in good order", async () => {
    const [here, there] = fresh();
    await there.stop();
    expect(await here.create()).toBe(true);
    const endless = new ReadableStream({
      pull: (controller) => sleep(5).then(() => controller.enqueue("x")),
    });
    expect((await failureOf(endless.pipeTo(here.writable(), { signal: here.stopped }))).code).toBe(
      "aborted",
    );
    expect((await there.info()).state).toBe("closed");
  });

  test("a shutdown waits for an open writable, and a client's reader goes on at another node", async () => {
    await using three = await start(3);
    const client = await three.client(three.nodes[0]), got = [];
    const slow = ReadableStream.from((async function* () {
      for (const text of numbers(0, 60)) yield await sleep(10, text);
    })());
    const piped = slow.pipeTo(three.clusters[0].log("x").writable()),
      reading = collect(client.log("x").read(), got);
    await until("some entries", () => got.length > 5);
    await Promise.all([three.clusters[0].shutdown(), piped]);
    expect(await reading).toEqual(numbers(0, 60));
  });

  test("a client's reader survives a reconnect, and another client goes on after its offset", async () => {
    const [here, , name] = fresh(), { client, leave, comeBack } = await all.traveller(all.nodes[0]);
    const reader = client.log(name).read().getReader();
    await here.append("0");
    expect((await reader.read()).value.data).toBe("0");
    await leave();
    for (const text of numbers(1, 4)) await here.append(text);
    comeBack(all.nodes[1]);
    const { value } = await reader.read();
    await reader.cancel();
    await here.close({ failure: "the model is down" });
    const got = [], reloaded = await all.client(all.nodes[0]);
    const error = await failureOf(collect(reloaded.log(name).read({ after: value.offset }), got));
    expect([value.data, got, error.code]).toEqual(["1", ["2", "3"], "producer-failed"]);
    expect(error.message).toContain("the model is down");
  });

  test("a client that stops reading gets a bounded part, and all the rest when it goes on", async () => {
    const [here, , name] = fresh(), client = await all.client(all.nodes[1]), chunk = new Uint8Array(50_000);
    await Promise.all(numbers(0, 100).map(() => here.append(chunk)));
    await here.close();
    const before = b.stats().bytesOut, stream = client.log(name).read();
    await until("the first entries to be sent", () => b.stats().bytesOut - before > 250_000);
    await client.log(name).last(1);
    expect(b.stats().bytesOut - before).toBeLessThan(500_000);
    expect((await collect(stream)).length).toBe(100);
  });

  test("a client appends in order, pages, and stops the producer", async () => {
    const [here, , name] = fresh(), log = (await all.client(all.nodes[1])).log(name), { stopped } = here;
    await Promise.all(numbers(0, 50).map((text) => log.append(text)));
    expect((await log.last(100)).map(({ data }) => data)).toEqual(numbers(0, 50));
    await log.stop();
    await until("the producer to hear of it", () => stopped.aborted);
  });

  test("a client needs the right for each action, and cannot name a history", async () => {
    const [here, , name] = fresh(), client = await all.client(all.nodes[0]), log = client.log(name);
    await here.append("secret");
    for (const action of ["read", "append", "stop"]) refused.add(`${action} ${name}`);
    const calls = [
      collect(log.read()),
      log.last(1),
      log.append("x"),
      log.stop(),
      collect(client.log("/users/bob").read()),
    ];
    expect((await Promise.all(calls.map(failureOf))).map(({ code }) => code).join(" "))
      .toBe("unauthorized unauthorized unauthorized unauthorized invalid-option");
  });

  test("without logs.clients, an authorize that allows everything opens no log", async () => {
    await using closed = await start(1, { clients: false });
    await closed.clusters[0].log("x").append("secret");
    const error = await failureOf(collect((await closed.client(closed.nodes[0])).log("x").read()));
    expect([error.code, error.message]).toEqual(["unsupported", expect.stringContaining("clients: true")]);
  });

  test("a guest writes and follows a log", async () => {
    const [here, , name] = fresh(), { cluster: guest } = await all.add("guest", { guest: true });
    await guest.log(name).append("from the guest");
    const got = [], reading = collect(guest.log(name).read(), got);
    await until("the first entry", () => got.length === 1);
    await here.append("to the guest");
    await here.close();
    expect(await reading).toEqual(["from the guest", "to the guest"]);
    await guest.shutdown();
  });
}
