/** Options, flags and request bodies as people type and save them. */
import { describe, expect, test } from "bun:test";
import { Buffer } from "node:buffer";
import fc from "fast-check";
import { parseFlags } from "../../cli/node_flags.ts";
import { connect, createCluster, serve, silentLogger } from "../../mod.ts";
import { shown } from "../../src/lib/errors.ts";
import { jsonFault } from "../../src/server/api/json_fault.ts";
import { Proxies } from "../../src/server/sockets/client_address.ts";
import { errorOf } from "../support/code_of.ts";
import { FakeCluster } from "../support/fake_cluster.ts";
import { serveNode } from "../support/served_node.ts";
import { ask, connected } from "./api_fixture.ts";
import { longTest } from "../support/long_test.ts";
import { EVERYBODY } from "../support/identity.ts";

const cluster = () => createCluster({ nodeId: "a", logger: silentLogger });

/** Puts the first column of a row, as JSON, in front of it for the title. */
const titled = (row) => [JSON.stringify(row[0]), ...row];

describe("options", () => {
  test.each([
    [" 127.0.0.1, 10.0.0.0/8 ,".split(","), "198.51.100.1, 10.0.0.2", "198.51.100.1"],
    [["127.0.0.1", "203.0.113.7"], "192.0.2.66,198.51.100.1,203.0.113.7", "198.51.100.1"],
    [2, "192.0.2.66,198.51.100.1,203.0.113.7", "198.51.100.1"],
    [1, "192.0.2.66, 198.51.100.1", "198.51.100.1"],
    [3, "", "127.0.0.1"],
  ].map(titled))(
    "the client is found in X-Forwarded-For with trustProxy %s",
    async (_, trustProxy, forwarded, address) => {
      await (await serve(cluster(), { port: 0, trustProxy, ...EVERYBODY })).close();
      const sender = { address: "127.0.0.1", port: 1, loopback: true };
      const client = new Proxies(trustProxy).clientOf(sender, new Headers({ "x-forwarded-for": forwarded }));
      expect(client).toMatchObject({ address, loopback: false });
    },
  );

  test.each([
    [{ trustProxy: ["10.0.0.1", "10.0.0.0/33"] }, 'the entry "10.0.0.0/33"'],
    [{ origins: ["https://a.example", "b.example"] }, 'the entry "b.example"'],
    [{ origins: ["null"] }, 'the entry "null"'],
    [{ hostname: "127.0.0.1\r" }, 'not "127.0.0.1\\r"'],
    [{ path: ["/a", "/b"] }, 'not ["/a", "/b"]'],
    [{ tls: { cert: "a.pem", passphrase: "hunter2" } }, 'not {"cert": ..., "passphrase": ...}'],
  ].map(titled))("the error for %s shows what is wrong", async (_, options, text) => {
    expect((await errorOf(serve(cluster(), { port: 0, ...options }))).message).toMatch(text);
  });

  test("an error shows no password", () => {
    const values = [
      "redis://:hunter2@host:6379",
      "https://hunter2@host",
      "amqp://user:hunter2/with?odd#characters@host",
      `rediss://user:hunter2${"x".repeat(200)}@host`,
      "https://host/ws?token=hunter2",
      [["ws://user:hunter2@host"], "ws://user:hunter2@host"],
      { password: "hunter2" },
      () => "hunter2",
    ];
    expect(values.map(shown).filter((text) => /hunter2|\[object/.test(text))).toEqual([]);
  });

  test("the SDK does not show the token of a URL with the wrong scheme", async () => {
    expect((await errorOf(connect("ftp://host/ws?token=hunter2"))).message).toMatch(
      '"ftp://host/ws?***" is not a ws:',
    );
  });

  test("a node logs a refused page with its origin and the remedy", async () => {
    const lines = [],
      logger = { ...silentLogger, warn: (text, { origin }) => lines.push(`${text} ${origin}`) };
    await using node = await serveNode({ nodeId: "a", logger });
    for (const origin of ["http://localhost:5173", "null"]) {
      await (await fetch(`${node.listener.url}/ws`, { headers: { origin } })).text();
    }
    expect(lines).toEqual([
      expect.stringMatching(/list its origin in the option origins \(--origins\) "http:\/\/localhost:5173"/),
      expect.stringMatching(/serve it from a web server.* "null"/),
    ]);
  });
});

describe("flags", () => {
  test("variables may have whitespace around them, and any case where that means nothing", () => {
    const env = {
      PORT: "80\r",
      FLOTILLA_HOST: " ::1\r",
      FLOTILLA_DEV: "True\r",
      FLOTILLA_REBALANCE: "no",
      FLOTILLA_TRANSPORT: "Redis ",
      FLOTILLA_TRUST_PROXY: "2\r",
      FLOTILLA_DATA_DIR: "\r",
    };
    expect(parseFlags([], (name) => env[name]).settings)
      .toEqual({ port: 80, host: "::1", dev: true, rebalance: false, transport: "redis", trustProxy: 2 });
  });

  test("a second --nodes adds to the first", () => {
    expect(parseFlags(["--nodes", "a@h:1", "--nodes", "b@h:2"], () => undefined).settings)
      .toEqual({ nodes: ["a@h:1", "b@h:2"] });
  });

  test("the error for an unquoted value with a space names the flag, and not the value", () => {
    const { message } = parseFlags(["--secret", "correct", "horse"], () => undefined);
    expect(message).toMatch(/--secret.*quote/);
    expect(message).not.toContain("horse");
  });
});

describe("request bodies", () => {
  const utf16 = (text) => Buffer.from(text, "utf16le");
  const post = async (line, type, body) => {
    const node = new FakeCluster(), { sent } = connected(node, "alice");
    const answer = await ask(node, line, { init: { body }, headers: { "content-type": type } });
    return answer.status < 300 ? sent : `${answer.status} ${answer.body.error.message}`;
  };

  describe.each([
    ["POST /api/messages/alice", "text/plain", "grüße"],
    ["POST /api/messages", "application/json", '{"connectionIds": ["alice"], "text": "grüße"}\r\n'],
  ])("%s", (line, type, text) => {
    test.each([
      ["UTF-8 with a byte order mark", "", Buffer.from(`\ufeff${text}`)],
      ["UTF-16 with a byte order mark", "", utf16(`\ufeff${text}`)],
      ["big-endian UTF-16 with a byte order mark", "; charset=utf-16", utf16(`\ufeff${text}`).swap16()],
      ["labelled UTF-16", '; Charset="UTF-16LE"', utf16(text)],
      ["labelled Latin-1", ";charset=ISO-8859-1", Buffer.from(text, "latin1")],
      ["UTF-8 that is labelled as Latin-1", ";charset=ISO-8859-1", Buffer.from(text)],
    ])("a body in %s arrives as its text", async (_, parameter, body) => {
      expect(await post(line, type + parameter, body)).toEqual(["grüße"]);
    });
  });

  test.each([
    ["POST /api/messages/alice", "text/plain", Buffer.from("ü", "latin1"), /^400 .*name the real charset/],
    ["POST /api/messages/alice", "text/plain; charset=utf-32", "a\0\0\0", /^400 .*unknown charset "utf-32"/],
    ["PUT /api/streams/alice", "text/plain; charset=utf-16le", utf16("a"), /^400 .*"utf-16le": convert it/],
    ["POST /api/messages", "application/json", '{\n  "text": "a",\n}', /^400 .*"}" at line 3, column 1$/],
  ])("%s names the cause if it cannot read a body of the type %s", async (line, type, body, answer) => {
    expect(await post(line, type, body)).toMatch(answer);
  });

  test.each([
    ["{'a': 1}", `"'" at line 1, column 2`],
    ['{"a": [1, {}] "b": 2}', '"\\"" at line 1, column 15'],
    ['{"a": "C:\\dir"}', '"\\\\" at line 1, column 10'],
    ['{"a": True}', '"T" at line 1, column 7'],
    ['{"a": 1', "end at line 1, column 8"],
    ["{}\n{}", '"{" at line 2, column 1'],
    ["[".repeat(100_000), '"[" at line 1, column 1001'],
  ].map(([text, place]) => [place, text]))("the fault in a JSON text is found: %s", (place, text) => {
    expect(jsonFault(text)).toBe(`unexpected ${place}`);
  });

  longTest("no fault is found within valid JSON", () => {
    fc.assert(
      fc.property(fc.json({ stringUnit: "binary" }), (json) => {
        expect(jsonFault(`${json}\n?`)).toBe('unexpected "?" at line 2, column 1');
      }),
      { seed: 1 },
    );
  });
});
