/** Tests every supported type of stream source. */
import { describe, expect, test } from "bun:test";
import { Readable } from "node:stream";
import { utf8 } from "../../../src/lib/bytes.ts";
import { openSource, type StreamSource } from "../../../src/delivery/stream/source.ts";
import { until } from "../../support/until.ts";

async function* words(): AsyncGenerator<string> {
  yield "wo";
  yield "rds";
}

describe("the source of a stream", () => {
  const sources: [string, () => StreamSource, number | undefined][] = [
    ["text", () => "words", 5],
    ["bytes", () => utf8("words"), 5],
    ["a list of chunks", () => ["wo", utf8("rds")], undefined],
    ["an async generator", words, undefined],
    ["a ReadableStream", () => new Blob(["words"]).stream(), undefined],
    ["a Blob", () => new Blob(["words"]), 5],
    ["a Response", () => new Response("words"), undefined],
    ["a Request", () => new Request("http://127.0.0.1/", { method: "POST", body: "words" }), undefined],
    ["a readable stream of Node", () => Readable.from([utf8("wo"), utf8("rds")]), undefined],
  ];
  test.each(sources)("the source of a stream may be %s", async (_, source, totalBytes) => {
    const opened = openSource(source());
    let text = "";
    for await (const data of opened.readable) {
      text += typeof data === "string" ? data : new TextDecoder().decode(data);
    }
    expect([text, opened.totalBytes]).toEqual(["words", totalBytes]);
  });

  test("a generator may read into one buffer again and again", async () => {
    async function* read() {
      const buffer = new Uint8Array(2);
      for (const byte of [1, 2, 3]) yield buffer.fill(byte);
    }
    expect((await Array.fromAsync(openSource(read()).readable)).join(" ")).toBe("1,1 2,2 3,3");
  });

  test("a Response without a body gives an empty stream", async () => {
    const { readable } = openSource(new Response(null));
    expect((await readable.getReader().read()).done).toBe(true);
  });

  test("cancelling a stream closes its source, even while a read is waiting for data", async () => {
    let closed = false;
    const source = new Readable({ read() {}, destroy: () => void (closed = true) });
    const reader = openSource(source).readable.getReader();
    void reader.read();
    await reader.cancel();
    await until("the source is closed", () => closed);
  });

  test("a Node `Readable` used as a source reports its error even if it failed before the first read", async () => {
    const source = new Readable({ read() {} });
    const { readable } = openSource(source);
    source.destroy(new Error("no such file"));
    await until("the error was emitted", () => source.closed);
    expect(await readable.getReader().read().catch(({ message }) => message)).toBe("no such file");
  });
});
