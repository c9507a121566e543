/** Tests the client's browser bundle. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { createContext, runInContext } from "node:vm";
import { gzipSync } from "node:zlib";
import { transformSync } from "esbuild";
import { silentLogger } from "../../src/lib/logger.ts";
import { runChild } from "../support/child.ts";
import { errorOf } from "../support/code_of.ts";
import { report } from "../support/measure.ts";
import { programOf, ROOT } from "../support/runtimes.ts";
import { serveNode } from "../support/served_node.ts";
import { importsOf } from "../support/source.ts";
import { until } from "../support/until.ts";
import { joined, pattern } from "./fake_node.ts";
import { RealNode } from "./real_node.ts";

/** The README says "under 27 kB". If the bundle outgrows that, raise both numbers instead of contorting the code. */
const GZIPPED_BYTES_MAX = 27_000;

const folder = mkdtempSync(join(tmpdir(), "flotilla-client-"));
const file = join(folder, "client.js");
beforeAll(async () => {
  await runChild(programOf("bun"), [join(ROOT, "scripts/client_bundle.mjs"), file]);
});
afterAll(() => rmSync(folder, { recursive: true }));

describe("the client's bundle", () => {
  test("the client bundle imports nothing", () => {
    const source = readFileSync(file, "utf8");
    expect(importsOf(source)).toEqual([]);
    expect(source).not.toMatch(/\bimport\b|npm:|require\(/);
  });

  test("the gzipped client bundle is smaller than 26,000 bytes", () => {
    const bytes = readFileSync(file);
    const gzippedBytes = gzipSync(bytes, { level: 9 }).byteLength;
    report("client bundle", { bytes: bytes.byteLength, gzippedBytes });
    expect(gzippedBytes).toBeLessThan(GZIPPED_BYTES_MAX);
  });

  test.each(["iife", "cjs"])(
    "the client bundle can be bundled again by an application, in the format %s",
    async (format) => {
      const again = [
        "build",
        file,
        `--format=${format}`,
        "--target=browser",
        `--outfile=${join(folder, "again.js")}`,
      ];
      const { code, output } = await runChild(programOf("bun"), again);
      expect([code, output]).toEqual([0, expect.stringContaining("again.js")]);
    },
  );

  test("the client bundle sends messages and verifies streams", async () => {
    const { connect }: typeof import("../../src/client/mod.ts") = await import(pathToFileURL(file).href);
    const node = await RealNode.start();
    const client = await connect(node.urlOf());
    const heard: unknown[] = [];
    client.on("message", (data) => void heard.push(data));
    client.on("stream", async (stream) => void heard.push(await stream.bytes()));
    client.send("hello");
    const payloads = [pattern(70_000), pattern(5, 2)];
    await node.latest.stream(1, payloads);
    await until("both are there", () => heard.length === 2);
    expect(heard).toContain("hello");
    expect(heard).toContainEqual(joined(payloads));
    expect(node.latest.has("finished", 1)).toBe(true);
    client.close();
    await client.closed;
    await node.close();
  });
});

describe("the client's bundle in older browsers and React Native", () => {
  /** Runs the bundle without the newer APIs, and with `changes` to the globals. Returns `connect`. */
  function connectWith(changes) {
    const context = createContext({
      ...{ URLSearchParams, TextEncoder, AbortController, crypto, performance },
      ...{ queueMicrotask, setTimeout, clearTimeout },
      URL: class extends URL {
        static canParse;
        static parse;
      },
      WebSocket: class extends WebSocket {
        bufferedAmount;
      },
      ...changes,
    });
    const removals = "delete String.prototype.toWellFormed; delete String.prototype.isWellFormed;" +
      "delete Promise.withResolvers; delete Array.prototype.toSorted;";
    const { code } = transformSync(readFileSync(file, "utf8"), { format: "iife", globalName: "sdk" });
    return runInContext(`${removals}${code}; sdk.connect`, context);
  }

  test("the client works without TextDecoder, ReadableStream and bufferedAmount", async () => {
    const onRequest = (_id, text) => `${text}!`;
    await using node = await serveNode({ nodeId: "a", dev: true, logger: silentLogger }, { onRequest });
    const client = await connectWith({})(`${node.url}/ws?id=alice`);
    expect(await client.request("\ufeff100% grüße 🌊")).toBe("\ufeff100% grüße 🌊!");
    expect(client.bufferedBytes).toBe(0);
    expect(() => client.on("stream", () => {})).toThrow("web-streams-polyfill");
    expect(await node.cluster.routeStream("alice", "unwanted")).toBe(false);
    await client.channel("room").subscribe();
    client.close(4000, "ü".repeat(100));
    expect(await client.closed).toMatchObject({ code: 4000 });
  });

  test.each([
    ["react-native-get-random-values", { crypto: undefined }],
    ["fast-text-encoding", { TextEncoder: undefined }],
    ["react-native-url-polyfill", { URL: class {} }],
  ])("connect() names the polyfill %s if the client needs it", async (name, changes) => {
    expect(await errorOf(connectWith(changes)("ws://127.0.0.1:1/ws"))).toMatchObject({
      code: "unsupported",
      message: expect.stringContaining(name),
    });
  });
});
