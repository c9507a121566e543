/** How `flotilla serve` reads its variables and its file. */
import { afterAll, describe, expect, test } from "bun:test";
import { Buffer } from "node:buffer";
import { hostname } from "node:os";
import { withOwnAddress } from "../../cli/node_address.ts";
import { checkSettings } from "../../cli/node_check.ts";
import { readConfig } from "../../cli/node_config.ts";
import { readEnvironment } from "../../cli/node_environment.ts";
import { parseFlags } from "../../cli/node_flags.ts";
import { optionsOf, withoutSecrets } from "../../cli/node_options.ts";
import { hintFor } from "../../cli/node_remedies.ts";
import { errorOf } from "../support/code_of.ts";
import { emptyFolder } from "../support/getting.ts";

const SECRET = "hush".repeat(8);
const KEY = btoa("a key that signs requests");
const folder = emptyFolder();
afterAll(() => folder[Symbol.asyncDispose]());

describe("variables", () => {
  async function read(env: Record<string, string>) {
    const warnings: string[] = [],
      warn = (text: string) => warnings.push(text),
      values = await readEnvironment(env, warn);
    return [parseFlags([], (name) => values.get(name), warn).settings, ...warnings];
  }

  test.each([
    ["a byte order mark", { "\ufeffFLOTILLA_JWT_SECRET": SECRET }, { jwtSecret: SECRET }],
    ["export and a space", { "export FLOTILLA_PORT ": " 1" }, { port: 1 }],
    ["quotes", { FLOTILLA_PRESENCE: "'a:*,b'\r", PORT: '"1"', FLOTILLA_API_TOKEN: '""' }, {
      presence: ["a:*", "b"],
      port: 1,
    }],
    ["quoted entries", { FLOTILLA_HISTORY: `'a'=1, "b=2"` }, {
      history: [{ pattern: "a", entries: 1 }, { pattern: "b", entries: 2 }],
    }],
    ["a comment", { PORT: "1 # public", FLOTILLA_PRESENCE: "#a, #b" }, { port: 1, presence: ["#a", "#b"] }],
    ["the service links of Kubernetes", {
      FLOTILLA_PORT: "tcp://10.0.0.1:80",
      FLOTILLA_SERVICE_HOST: "10.0.0.1",
      FLOTILLA_NODES_PORT_80_TCP_PROTO: "tcp",
      PORT: "1",
    }, { port: 1 }],
    ["a secret in a file", { FLOTILLA_SECRET_FILE: folder.write("secret", `${SECRET}\r\n`) }, {
      secret: [SECRET],
    }],
  ])("variables work without a warning with %s", async (_what, env, settings) => {
    expect(await read(env)).toEqual([settings]);
  });

  test.each([
    "JWT_SECRET",
    "JWT_PUBLIC_KEY",
    "JWKS_URL",
    "JWT_ISSUER",
    "JWT_AUDIENCE",
    "BACKEND_URL",
    "BACKEND_SECRET",
    "JWT_SECRET_FILE",
  ])(
    "an empty FLOTILLA_%s is refused",
    async (name) => {
      const values = await readEnvironment({ [`FLOTILLA_${name}`]: "" }, () => {});
      expect(parseFlags([], (each) => values.get(each)).message).toMatch(/^FLOTILLA_\w+ is empty: .*remove/);
    },
  );

  test.each(["SECRET", "JWT_SECRET", "API_TOKEN", "READ_TOKEN", "BACKEND_SECRET"])(
    "a placeholder in the place of FLOTILLA_%s is refused",
    (name) => {
      for (const value of ["${SOME_LONG_SECRET_NAME}", '"${TOKEN:?unset}"', "$TOKEN", "$(cat token)"]) {
        const parsed = parseFlags([], (each) => each === `FLOTILLA_${name}` ? value : undefined);
        expect(parsed.message).toMatch(/^FLOTILLA_\w+ is a placeholder/);
      }
      expect(parseFlags(["--api-token", "$(TOKEN)"], () => undefined).message).toMatch(
        /^--api-token is a placeholder/,
      );
    },
  );

  test("an empty key counts as unset if the backend signs clients in", async () => {
    const env = { FLOTILLA_JWT_SECRET: "", FLOTILLA_BACKEND_CALLS: "authenticate" };
    expect(await read(env)).toEqual([{ backendCalls: ["authenticate"] }]);
  });

  test("an empty variable gives way to its file", async () => {
    const file = ["FLOTILLA_JWT_SECRET_FILE", folder.write("jwt", SECRET)];
    const empty = ["FLOTILLA_JWT_SECRET", ""];
    for (const env of [[file, empty], [empty, file]]) {
      expect(await read(Object.fromEntries(env))).toEqual([{ jwtSecret: SECRET }]);
    }
  });

  test("the audience false is no name", async () => {
    expect(await read({ FLOTILLA_JWT_AUDIENCE: "false" })).toEqual([{ jwtAudience: false }]);
  });

  test("an empty file for a secret is refused", async () => {
    expect((await errorOf(read({ FLOTILLA_JWT_SECRET_FILE: folder.write("empty", "\n") }))).message).toMatch(
      "is empty",
    );
  });

  test.each([["quotes", `"${SECRET}"`], ["a comment", `${SECRET} # new`], [
    "a carriage return",
    `${SECRET}\r`,
  ], ["a placeholder", "${hush}-2"]])(
    "a secret with %s keeps its value, and causes a warning that does not show it",
    async (cause, jwtSecret) => {
      const [settings, warning] = await read({ FLOTILLA_JWT_SECRET: jwtSecret });
      expect([settings, warning]).toEqual([
        { jwtSecret },
        expect.stringMatching(new RegExp(`^FLOTILLA_JWT_SECRET .*${cause}`)),
      ]);
      expect(warning).not.toContain("hush");
    },
  );

  test.each([["JWT_SECRET_KEY", "JWT_SECRET"], ["JTW_SECRET", "JWT_SECRET"], ["NODE_ID", "ID"], [
    "DATADIR",
    "DATA_DIR",
  ], ["origin", "ORIGINS"]])(
    "the warning for FLOTILLA_%s suggests FLOTILLA_%s",
    async (written, meant) => {
      expect(await read({ [`FLOTILLA_${written}`]: "x" })).toEqual([
        {},
        expect.stringContaining(`mean FLOTILLA_${meant}?`),
      ]);
    },
  );
});

describe("--config", () => {
  function load(text: string | Buffer, settings = {}) {
    const config = readConfig(folder.write("f.jsonc", text));
    checkSettings(settings, config);
    return optionsOf(settings, config.options);
  }

  test.each(["utf8", "utf16le"])(
    "a file in %s may have a byte order mark, CRLF, comments and trailing commas",
    (encoding) => {
      const text = '\ufeff// ours\r\n{ "serve": { /* grün */ "limits": { "connections": 5, },\r\n}, }\r\n';
      expect(load(Buffer.from(text, encoding)).serve.limits).toEqual({ connections: 5 });
    },
  );

  test("the file can describe a backend whose secret is a variable, beside tokens that sign clients in", () => {
    const backend = { url: "http://127.0.0.1", calls: ["publish"], timeoutMs: 100 };
    const flags = { backendSecret: [KEY], jwtSecret: SECRET }, file = JSON.stringify({ backend });
    expect(load(file, flags).backend).toEqual({ ...backend, secret: [KEY] });
    expect(() => load(file, { ...flags, backendCalls: ["authenticate"] })).toThrow(
      "both tokens and the backend",
    );
    expect(() => load(file.replace("100", '"1s"'), flags)).toThrow("line 1, backend.timeoutMs: ");
  });

  test("a history needs a folder, which the check does not touch", () => {
    const flags = { history: [{ pattern: "room:*", entries: 9 }] };
    expect(() => load("{}", flags)).toThrow("--data-dir");
    expect(load("{}", { ...flags, dataDir: "data" }).cluster.dataDir).toBe("data");
    expect(load('{ "cluster": { "dataDir": "data", "allowInMemory": false } }', flags)).toBeDefined();
  });

  test("flags replace only what they name", () => {
    const file = {
      cluster: { logs: { bytesMax: 9e6 }, channels: { "room:*": { history: { entries: 1, ageMs: 5_000 } } } },
      serve: { port: 1, apiTokens: { s: "send" } },
      jwt: { jwksUrl: "https://example.com", issuer: "us" },
    };
    const flags = {
      port: 2,
      allowInMemory: true,
      clientLogs: true,
      monitorToken: "m",
      jwtSecret: SECRET,
      presence: ["*"],
      history: [{ pattern: "room:vip", entries: 9 }],
    };
    const { cluster, serve, jwt } = load(JSON.stringify(file), flags);
    expect([cluster.logs, serve.port, serve.apiTokens, jwt]).toEqual([{ bytesMax: 9e6, clients: true }, 2, {
      s: "send",
      m: "monitor",
    }, { secret: SECRET, issuer: "us" }]);
    expect(Object.entries(cluster.channels)).toEqual([
      ["room:vip", { presence: true, history: { entries: 9, ageMs: 5_000 } }],
      ["room:*", { presence: true, history: { entries: 1, ageMs: 5_000 } }],
      ["*", { presence: true }],
    ]);
  });

  test.each([
    ["serve.port: port must be", '"serve": {\n"port": "80" }'],
    [
      'cluster.datadir: there is no option "datadir"; did you mean dataDir',
      '"cluster": {\n"datadir": "x", "raft": 1 }',
    ],
    [
      "cluster.channels.b.history.ageMs: ageMs must",
      '"cluster": { "channels": { "a": { "history": { "ageMs": 5000 } }, "b": { "history": {\n"ageMs": "7d" } } } }',
    ],
    ["cluster.channels.a.presense: ", '"cluster": { "channels": { "a": {\n"presense": true } } }'],
    ["serve.limits.messageBytes: ", '"serve": { "limits": { "connections": 5,\r\n"messageBytes": -1 } }'],
    ["serve.tls: cannot use TLS", '"serve": {\n"tls": { "certFile": "none.pem", "keyFile": "none.key" } }'],
    ["serve.apiTokens: ", '"serve": { "apiTokens": {\n"hush": "admin" } }'],
    ["jwt.secret: ", '"jwt": { "issuer": "us",\n"secret": "hush" }'],
    ["serve.apiToken: nothing replaces", '"serve": {\n"apiToken": "${API_TOKEN}" }'],
    ["serve.apiTokens: nothing replaces", '"serve": { "apiTokens": {\n"$READ_TOKEN": "read" } }'],
    ["cluster.secret: nothing replaces", '"cluster": {\n"secret": ["${FLOTILLA_SECRET}"] }'],
    ["port: each option belongs in a section", '\n"port": 80'],
    ["serve.port: this key occurs twice", '"serve": { "port": 1,\n"port": 2 }'],
    ["serve.compress: this is not JSON: a comma", '"serve": { "port": 1\n"compress": true }'],
    ["cluster.dataDir: this is not JSON: write a backslash", '"cluster": {\n"dataDir": "C:\\data" }'],
  ])("an error names the line and %s", (error, text) => {
    expect(() => load(`{${text}}`)).toThrow(`f.jsonc, line 2, ${error}`);
    expect(() => load(`{${text}}`)).not.toThrow("hush");
  });

  test("the file is not blamed for a wrong flag", () => {
    expect(() => load('{ "cluster": { "publicUrl": "ws://a" } }', { publicUrl: "a" })).toThrow(
      /^publicUrl must/,
    );
  });
});

test("--centrifuge implies --http-clients, and a flag wins over the file", () => {
  const of = (...args) => {
    const { centrifuge, serve } = optionsOf(...args);
    return [centrifuge, serve.httpClients];
  };
  const file = { centrifuge: { pushJoinLeave: ["a"] } };
  expect([of({}), of({ centrifuge: true }), of({ centrifuge: true, httpClients: false })]).toEqual([
    [undefined, undefined],
    [{}, true],
    [{}, false],
  ]);
  expect([of({ pushJoinLeave: ["b"] }, file), of({ centrifuge: false }, file)]).toEqual([[{
    pushJoinLeave: ["b"],
  }, true], [undefined, undefined]]);
});

test("--check shows no secret", () => {
  const printed = withoutSecrets(optionsOf({
    secret: [SECRET],
    apiToken: "hush",
    readToken: "hush",
    jwtSecret: SECRET,
    webhookUrl: "https://me:hush@host/events?key=hush",
    webhookSecret: ["hush"],
    backendUrl: "https://host/calls?key=hush",
    backendSecret: ["hush", "hush"],
    redis: "redis://:hush@hush@host:1",
    rabbitmq: "u:hush@host",
    outbox: "postgres://app:hush@host/app?password=hush",
    logs: "redis+sentinel://a/m?sentinel_password=hush@hush",
    witness: "redis+sentinel://a/m?sentinel_password=hush",
  }));
  expect(printed).not.toContain("hush");
  expect(JSON.parse(printed).cluster.redisConnectionString).toBe("redis://***@host:1");
});

test("a node announces the host of its public URL only if that is its own machine", async () => {
  const addressFor = async (publicUrl: string) =>
    (await withOwnAddress(optionsOf({ host: "0.0.0.0", publicUrl }), () => {})).cluster.nodeAddress;
  expect([await addressFor("ws://127.0.0.1:8080"), await addressFor("ws://127.0.0.99:8080")]).toEqual([
    "127.0.0.1",
    hostname(),
  ]);
});

test.each([
  ["--secret", { secret: ["short"] }],
  ["--jwt-secret", { jwtSecret: "short" }],
  ["--public-url", { publicUrl: "https://example.com" }],
  ["--redis", { transport: "redis", dev: true }],
  ["--logs", { logs: "host:6379" }],
  ["--origins", { origins: ["example.com/x"] }],
  ["--nodes", { nodes: ["no address"] }],
  ["--webhook-url", { webhookSecret: [KEY], webhookEvents: ["message"] }],
  ["--webhook-secret", { webhookUrl: "http://127.0.0.1", webhookSecret: ["my passphrase"] }],
  ["--webhook-events", { webhookUrl: "http://127.0.0.1", webhookSecret: [KEY], webhookEvents: ["chat"] }],
  ["--backend-secret", { backendUrl: "http://127.0.0.1", backendCalls: ["publish"] }],
  ["--backend-calls", { backendUrl: "http://127.0.0.1", backendSecret: [KEY], backendCalls: ["connect"] }],
  ["--dev", { dev: true, host: "0.0.0.0" }],
])("an error of the library gets a hint that names %s", async (flag, settings) => {
  const { message } = await Promise.try(() => checkSettings(settings)).catch((error) => error);
  expect(`${message} ${hintFor(message)}`).toContain(`use ${flag} or FLOTILLA_`);
});
