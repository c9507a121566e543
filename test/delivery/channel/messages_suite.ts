/** What readers of `messages()` can rely on in a channel with history, with either store. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { CompactedError } from "../../../mod.ts";
import { failureOf, LogNodes, numbers } from "../../support/log_nodes.ts";

export const DONE = { done: true, value: undefined };

export async function take(reader, count) {
  const taken = [];
  while (taken.length < count) taken.push((await reader.next()).value);
  return taken;
}

export const dataOf = (messages) => messages.map(({ data }) => data);
export const publishAll = (target, texts) => Promise.all(texts.map((text) => target.publish(text)));

/** `storeOf` returns the option `logs.store`. */
export function messagesSuite(storeOf) {
  let all, a, b, count = 0;
  beforeAll(async () => {
    all = await LogNodes.start(2, {
      logs: { store: storeOf() },
      channels: { "room:*": { history: { entries: 10_000 } }, "short:*": { history: { entries: 3 } } },
      users: { history: { entries: 5 } },
    });
    [a, b] = all.clusters;
  });
  afterAll(() => all[Symbol.asyncDispose]());

  test("begins at the call, and misses nothing that is published before the first next()", async () => {
    const room = a.channel(`room:${++count}`);
    for (const text of numbers(0, 20)) {
      if (text !== "0") await room.publish("before");
      // A busy node finds its start by the store's time, which has whole milliseconds and is estimated.
      await new Promise((resolve) => setTimeout(resolve, 10));
      const reader = room.messages(), { offset } = await room.publish(text), first = reader.next();
      expect((await first).value).toEqual({
        data: text,
        offset,
        connectionId: null,
        userId: null,
        time: expect.any(Number),
      });
      await reader.return();
    }
  });

  test("resumes on another node in order and once, without deleted and ephemeral messages", async () => {
    const name = `room:${++count}`, room = a.channel(name);
    const published = await publishAll(room, numbers(0, 6));
    await room.deleteMessage(published[3].offset);
    const reader = b.channel(name).messages({ after: published[1].offset });
    expect(dataOf(await take(reader, 3))).toEqual(["2", "4", "5"]);
    await room.publish("typing", { ephemeral: true });
    await room.deleteMessage(published[5].offset);
    await (await all.client(all.nodes[0])).channel(name).publish(new Uint8Array([7]));
    expect(await take(reader, 1)).toMatchObject([{ data: new Uint8Array([7]), userId: "ann" }]);
    await reader.return();
  });

  test("a reader that pauses holds up no other, is not read far ahead, and then gets the rest", async () => {
    const name = `room:${++count}`, room = a.channel(name), { offset } = await room.publish("start");
    const [slow, fast] = [0, 1].map(() => b.channel(name).messages({ after: offset }));
    const texts = numbers(0, 3_000).map((text) => text.padEnd(500));
    const first = slow.next(), fetched = take(fast, texts.length), published = await publishAll(room, texts);
    expect(dataOf(await fetched)).toEqual(texts);
    await room.deleteMessage(published[2_000].offset);
    await b.channel(name).history({ last: 1 });
    expect(dataOf([(await first).value, ...await take(slow, 2_998)])).toEqual(texts.toSpliced(2_000, 1));
    await Promise.all([slow.return(), fast.return()]);
  });

  test("a gap is a CompactedError, which says where to go on", async () => {
    const name = `short:${++count}`, [{ offset }] = await publishAll(a.channel(name), numbers(0, 10));
    await b.channel(name).history();
    const reader = b.channel(name).messages({ after: offset }), error = await failureOf(reader.next());
    expect([error instanceof CompactedError, error.code, await reader.next()]).toEqual([
      true,
      "compacted",
      DONE,
    ]);
    const rest = b.channel(name).messages({ after: error.firstOffset });
    expect(dataOf(await take(rest, 3))).toEqual(numbers(7, 10));
    await rest.return();
  });

  test("with gaps, a gap is an item, from whose offset a reader resumes without another", async () => {
    const name = `short:${++count}`, [{ offset }] = await publishAll(a.channel(name), numbers(0, 10));
    await b.channel(name).history();
    const reader = b.channel(name).messages({ after: offset, gaps: true });
    const [gap, ...kept] = await take(reader, 4);
    expect([await reader.position, gap.gap, dataOf(kept)]).toEqual([offset, true, numbers(7, 10)]);
    const resumed = a.channel(name).messages({ after: gap.offset, gaps: true });
    expect(dataOf(await take(resumed, 3))).toEqual(numbers(7, 10));
    await Promise.all([reader.return(), resumed.return()]);
  });

  test.each([0, 2])(
    "resumes at the position of a reader that got nothing, after %d earlier",
    async (earlier) => {
      const name = `room:${++count}`;
      await publishAll(a.channel(name), numbers(0, earlier));
      await new Promise((resolve) => setTimeout(resolve, 10));
      const quiet = a.channel(name).messages(), after = await quiet.position;
      await quiet.return();
      await publishAll(a.channel(name), ["x", "y"]);
      const resumed = b.channel(name).messages({ after });
      expect(dataOf(await take(resumed, 2))).toEqual(["x", "y"]);
      await resumed.return();
    },
  );

  test("a cleared history is no gap", async () => {
    const room = a.channel(`room:${++count}`), [{ offset }] = await publishAll(room, numbers(0, 3));
    await room.clearHistory();
    await room.publish("new");
    const reader = room.messages({ after: offset });
    expect(dataOf(await take(reader, 1))).toEqual(["new"]);
    await reader.return();
  });

  test("resumes in the inbox of a user", async () => {
    const [{ offset }] = await publishAll(a.user("bob"), numbers(0, 3));
    const reader = b.user("bob").messages({ after: offset });
    expect(dataOf(await take(reader, 2))).toEqual(["1", "2"]);
    await reader.return();
  });
}
