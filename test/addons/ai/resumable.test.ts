import { describe, expect, test } from "bun:test";
import { silentLogger } from "../../../mod.ts";
import { createResumableStreamContext } from "../../../src/addons/ai/mod.ts";
import { failureOf, LogNodes } from "../../support/log_nodes.ts";
import { loadOriginal } from "./original.ts";

function source() {
  const made = { count: 0 };
  made.make =
    () => (made.count++, new ReadableStream({ start: (controller) => void (made.controller = controller) }));
  return made;
}

async function readAll(stream, got = []) {
  for await (const text of stream) got.push(text);
  return got.join("");
}

const CONTEXTS = {
  cluster: (node) => ({ cluster: node.cluster }),
  url: (node) => ({ url: `${node.listener.url}/`, token: "secret\n" }),
};

/** Starts two contexts on different nodes. `ended` has what they have passed to `waitUntil`. */
async function start(kind, options) {
  const ended = [], waitUntil = (promise) => ended.push(promise);
  if (kind === "resumable-stream") {
    return { ended, contexts: await loadOriginal(waitUntil), [Symbol.asyncDispose]() {} };
  }
  const nodes = await LogNodes.start(2, options, { apiToken: "secret" });
  const contexts = nodes.nodes.map((node) =>
    createResumableStreamContext({ ...CONTEXTS[kind](node), waitUntil, logger: silentLogger })
  );
  return Object.assign(nodes, { ended, contexts });
}

describe.each(["resumable-stream", "cluster", "url"])("the same results from %s", (kind) => {
  test("a stream goes on when its first reader leaves, and others resume it where they ask", async () => {
    await using all = await start(kind);
    const [one, two] = all.contexts, made = source(), id = "chat:1/../ü ?#";
    expect([await two.hasExistingStream(id), await two.resumeExistingStream(id)]).toEqual([null, undefined]);
    const first = (await one.resumableStream(id, made.make)).getReader();
    made.controller.enqueue("\ufeffHi 😀");
    expect((await first.read()).value).toBe("\ufeffHi 😀");
    await first.cancel();
    made.controller.enqueue(", you");
    expect(await two.hasExistingStream(id)).toBe(true);
    const streams = await Promise.all([
      two.resumableStream(id, made.make),
      two.resumableStream(id, made.make, 6),
      one.resumeExistingStream(id, 2),
    ]);
    made.controller.enqueue(" there");
    made.controller.close();
    expect(await Promise.all(streams.map((each) => readAll(each)))).toEqual([
      "\ufeffHi 😀, you there",
      ", you there",
      "i 😀, you there",
    ]);
    await Promise.all(all.ended);
    expect([
      await two.hasExistingStream(id),
      await two.resumeExistingStream(id),
      await two.resumableStream(id, made.make),
    ])
      .toEqual(["DONE", null, null]);
    expect([made.count, all.ended.length]).toEqual([1, 1]);
  });

  test("a new stream replaces a finished one with the same id", async () => {
    await using all = await start(kind);
    for (const text of ["old", "new"]) {
      const made = source(), first = await all.contexts[0].createNewResumableStream("id", made.make);
      const second = await all.contexts[1].resumeExistingStream("id");
      made.controller.enqueue(text);
      made.controller.close();
      expect([await readAll(first), await readAll(second)]).toEqual([text, text]);
      await Promise.all(all.ended);
    }
  });
});

describe.each(["cluster", "url"])("with %s", (kind) => {
  test("of callers at the same moment, one produces, and all get every character", async () => {
    await using all = await start(kind);
    const made = source(), chunks = ["a\ud83d", "", "\ude00", `x${"😀".repeat(400_000)}`];
    const streams = await Promise.all(
      [0, 1, 0, 1].map((at) => all.contexts[at].resumableStream("id", made.make)),
    );
    for (const chunk of chunks) made.controller.enqueue(chunk);
    made.controller.close();
    expect(await Promise.all(streams.map(async (each) => await readAll(each) === chunks.join("")))).toEqual(
      Array(4).fill(true),
    );
    expect(made.count).toBe(1);
  });

  test("a new stream with the id of a running one gets nothing of that", async () => {
    await using all = await start(kind);
    const [old, next] = [source(), source()],
      first = await all.contexts[0].createNewResumableStream("id", old.make);
    old.controller.enqueue("old");
    await (await all.contexts[1].resumeExistingStream("id")).pipeTo(
      new WritableStream({ write: () => Promise.reject() }),
    ).catch(() => {});
    await all.contexts[1].createNewResumableStream("id", next.make);
    old.controller.enqueue(" and older");
    old.controller.close();
    expect(await readAll(first)).toBe("old and older");
    const resumed = await all.contexts[0].resumeExistingStream("id");
    next.controller.enqueue("new");
    next.controller.close();
    expect(await readAll(resumed)).toBe("new");
  });

  test("readers get what a failed source has given, and then an error without its details", async () => {
    await using all = await start(kind);
    const made = source(),
      first = (await all.contexts[0].resumableStream("id", made.make)).getReader(),
      got = [];
    made.controller.enqueue("half");
    await first.read();
    made.controller.error(new Error("key sk-123"));
    expect((await failureOf(first.read())).message).toBe("key sk-123");
    const error = await failureOf(readAll(await all.contexts[1].resumeExistingStream("id"), got));
    expect([got, error.code, error.message.includes("sk-123")]).toEqual([["half"], "producer-failed", false]);
  });

  test("the first reader gets everything even if the store is full", async () => {
    await using all = await start(kind, { logs: { bytesMax: 1_048_576 } });
    const made = source(), first = await all.contexts[0].resumableStream("id", made.make);
    made.controller.enqueue("x".repeat(3_000_000));
    made.controller.close();
    expect((await readAll(first)).length).toBe(3_000_000);
  });
});

test("a wrong token, wrong options and bytes each give a clear error", async () => {
  await using all = await start("cluster");
  const stranger = createResumableStreamContext({ url: all.nodes[0].url, token: "wrong" });
  expect((await failureOf(stranger.hasExistingStream("id"))).code).toBe("unauthorized");
  expect((await failureOf(stranger.resumableStream("id", source().make))).code).toBe("unauthorized");
  expect(() => createResumableStreamContext({ waitUntil: null })).toThrow("needs either cluster, or url");
  expect(() => createResumableStreamContext({ url: "example.com" })).toThrow("must be a URL like");
  expect((await failureOf(all.contexts[0].hasExistingStream(undefined))).code).toBe("invalid-option");
  const bytes = await all.contexts[0].resumableStream("bytes", () => new Blob(["hi"]).stream());
  expect((await failureOf(readAll(bytes))).message).toContain("TextDecoderStream");
});

test("a log that is held over HTTP fails when its producer falls silent", async () => {
  await using all = await start("url");
  const ask = async (method, headers, body) =>
    await (await fetch(`${all.nodes[0].listener.url}/logs/resumable-stream/id`, {
      method,
      body,
      headers: { authorization: "Bearer secret", "content-type": "text/plain", ...headers },
    })).text();
  await ask("PUT", {}, "half");
  await ask("POST", { "flotilla-hold": "1" });
  const got = [], error = await failureOf(readAll(await all.contexts[1].resumeExistingStream("id"), got));
  expect([got, error.code]).toEqual([["half"], "producer-failed"]);
}, 20_000);
