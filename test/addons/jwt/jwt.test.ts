import { describe, expect, test } from "bun:test";
import { createServer } from "node:http";
import { exportJWK, exportSPKI, generateKeyPair, UnsecuredJWT } from "jose";
import { connect, silentLogger } from "../../../mod.ts";
import { jwt } from "../../../src/addons/jwt/mod.ts";
import { failureOf, LogNodes } from "../../support/log_nodes.ts";
import { until } from "../../support/until.ts";
import { checker, inSeconds, secret, sign } from "./checker.ts";

describe("on a cluster", () => {
  const start = () =>
    LogNodes.start(
      1,
      { channels: { "room:*": { presence: true } }, logs: { clients: true } },
      jwt({ secret, logger: silentLogger }),
    );

  test("a token names the user, its rights and what others see", async () => {
    await using nodes = await start();
    const token = await sign({
      sub: "auth0|7",
      info: { name: "Ann" },
      channels: { "room:*": ["subscribe", "presence"], "room:1": ["publish"] },
      logs: { "mine/*": ["append"] },
    });
    await using client = await connect(`${nodes.nodes[0].url}/ws?token=${token}`);
    await client.channel("room:2").subscribe();
    expect(await client.channel("room:2").members()).toMatchObject([{
      userId: "auth0|7",
      info: { name: "Ann" },
    }]);
    const errors = await Promise.all([
      client.channel("room:1").publish("hi"),
      client.log("mine/1").append("hi"),
      client.channel("room:2").publish("hi"),
      client.channel("mine/1").subscribe(),
      client.log("mine/1").last(1),
      client.log("room:1").append("hi"),
    ].map(failureOf));
    expect(errors.map((error) => error?.code)).toEqual([
      undefined,
      undefined,
      ...Array(4).fill("unauthorized"),
    ]);
  });

  test("a client whose token has expired comes back with a new one, and one with a forged token does not", async () => {
    await using nodes = await start();
    const url = `${nodes.nodes[0].url}/ws`,
      tokens = await Promise.all([60, -1, -3_600, 60].map((s) => sign({ sub: "ann", exp: inSeconds(s) })));
    await using client = await connect(url, {
      query: () => ({ token: tokens.shift() }),
      reconnectDelayMs: 5,
    });
    client.reconnect();
    await until("the last token to be used", () => tokens.length === 0 && client.connected);
    tokens.push(await sign({ exp: inSeconds(-3_600) }, secret.toUpperCase()));
    client.reconnect();
    expect((await client.closed).code).toBe(4001);
  });
});

test.each([
  ["unsigned", () => new UnsecuredJWT({ sub: "ann", aud: "chat", iss: "us" }).encode(), "alg"],
  ["wrongly signed", () => sign({ sub: "ann", aud: "chat", iss: "us" }, secret.toUpperCase()), "signature"],
  ["for another audience", () => sign({ sub: "ann", aud: "shop", iss: "us" }), "aud"],
  ["from another issuer", () => sign({ sub: "ann", aud: "chat", iss: "them" }), "iss"],
  ["expired", () => sign({ sub: "ann", aud: "chat", iss: "us", exp: inSeconds(-2) }), "expired"],
  ["not valid yet", () => sign({ sub: "ann", aud: "chat", iss: "us", nbf: inSeconds(600) }), "nbf"],
  [
    "with rights as a list",
    () => sign({ sub: "ann", aud: "chat", iss: "us", channels: ["room:*"] }),
    "must map patterns",
  ],
  [
    "with rights as text",
    () => sign({ sub: "ann", aud: "chat", iss: "us", logs: { "*": "read" } }),
    "must map patterns",
  ],
  ["no token at all", () => "undefined", "Invalid"],
])("a token that is %s is refused, with one log line that does not have it", async (_, make, reason) => {
  const { userOf, lines } = checker({ secret, audience: "chat", issuer: ["us", "we"] }), token = await make();
  const refusal = () => userOf(token).catch((thrown) => thrown.reason);
  expect([await refusal(), await refusal()]).toEqual(Array(2).fill(reason === "expired" ? reason : null));
  expect(lines).toEqual([expect.stringContaining(reason)]);
  for (const part of token.split(".").filter(Boolean)) expect(lines[0]).not.toContain(part);
  expect(await userOf(sign({ sub: 42, aud: ["chat"], iss: "we", nbf: inSeconds(5), channels: [] }))).toBe(
    "42",
  );
});

test("the claim documents says which documents a user may read and write", async () => {
  const { request, userOf, lines } = checker({ secret });
  const token = await sign({
    sub: "ann",
    documents: { "notes/*": ["read"], "notes/ann": ["write"] },
    logs: { "*": ["read"] },
  });
  const identity = await request(`token=${token}`);
  const allows = (action, name) => jwt({ secret }).authorize({ identity, kind: "document", name, action });
  expect([allows("read", "notes/bob"), allows("write", "notes/ann")]).toEqual([true, true]);
  expect([allows("write", "notes/bob"), allows("read", "plans")]).toEqual([false, false]);
  expect(await userOf(sign({ sub: "ann", documents: { "*": ["edit"] } }))).toBe(null);
  expect(lines).toEqual([expect.stringContaining("documents must map patterns to lists of read, write")]);
});

test("the token may be in the query, a bearer header or the named cookie", async () => {
  const { request } = checker({ secret: `${secret}\n`, cookie: "session" });
  const [ann, bob] = await Promise.all([sign({ sub: "ann" }), sign({ sub: "bob" })]);
  const identities = await Promise.all([
    request(`token=${ann}`, { cookie: `session=${bob}` }),
    request(`token=Bearer+${ann}%0A`),
    request("", { authorization: `bearer ${ann}` }),
    request("", { cookie: `old_session=${bob}; session="${ann}"` }),
    request("", { cookie: `other=${ann}` }),
    checker({ secret }).request("", { cookie: `undefined=${ann}` }),
  ]);
  expect(identities.map((identity) => identity?.userId)).toEqual([
    "ann",
    "ann",
    "ann",
    "ann",
    undefined,
    undefined,
  ]);
});

test.each(["RS256", "ES256", "EdDSA"])(
  "a public key for %s works as people save it, and never as a secret",
  async (alg) => {
    const { publicKey, privateKey } = await generateKeyPair(alg, { extractable: true }),
      pem = await exportSPKI(publicKey);
    const forms = [
      pem,
      pem.replaceAll("\n", "\\n"),
      `\ufeff${pem.replaceAll("\n", "\r\n")}`,
      await exportJWK(publicKey),
      publicKey,
    ];
    for (const form of forms) {
      const { userOf } = checker({ publicKey: form });
      expect([
        await userOf(sign({ sub: "ann" }, privateKey, { alg })),
        await userOf(sign({ sub: "eve" }, pem)),
      ]).toEqual(["ann", null]);
    }
  },
);

describe("with a key server", () => {
  async function keyServer(options = { audience: "chat" }) {
    const state = { keys: [], isDown: false, requests: 0 };
    const server = createServer((_, response) => {
      state.requests++;
      if (state.hangs) return void (state.hanging = response);
      response.writeHead(state.isDown ? 503 : 200, { connection: "close" }).end(
        JSON.stringify(state.body ?? { keys: state.keys }),
      );
    });
    await new Promise((resolve) => server.listen(0, "127.0.0.1", resolve));
    const jwksUrl = `http://127.0.0.1:${server.address().port}/keys`;
    return Object.assign(state, checker({ jwksUrl, ...options }), {
      /** Replaces the key, and resolves with a token for the new one. */
      async rotate(kid) {
        const { publicKey, privateKey } = await generateKeyPair("ES256", { extractable: true });
        state.keys = [{ ...await exportJWK(publicKey), kid }];
        return await sign({ sub: kid, aud: "chat" }, privateKey, { alg: "ES256", kid });
      },
      [Symbol.asyncDispose]: () => new Promise((resolve) => server.close(resolve)),
    });
  }

  test("a new key works, and one that was withdrawn does not", async () => {
    await using keys = await keyServer();
    const old = await keys.rotate("old");
    expect(await keys.userOf(old)).toBe("old");
    const next = await keys.rotate("new");
    // The key server was just asked, so the client must come again.
    expect((await failureOf(keys.userOf(next))).code).toBe("unavailable");
    keys.wait(5_000);
    expect(await keys.userOf(next)).toBe("new");
    await keys.rotate("newest");
    keys.wait(600_000);
    await until("the withdrawn key to fail", async () => !await keys.userOf(next).catch(() => null));
    expect(keys.requests).toBe(3);
  });

  test("a known key works while the key server hangs", async () => {
    await using keys = await keyServer();
    const token = await keys.rotate("one");
    await keys.userOf(token);
    keys.hangs = true;
    keys.wait(600_000);
    expect([await keys.userOf(token), keys.lines]).toEqual(["one", []]);
    await until("the request for the keys", () => keys.hanging !== undefined);
    keys.hanging.destroy();
  });

  test("the address of a discovery document is reported with the right one", async () => {
    await using keys = await keyServer();
    keys.body = { issuer: "https://id.example.com", jwks_uri: "https://id.example.com/certs" };
    expect((await failureOf(keys.userOf(keys.rotate("one")))).code).toBe("unavailable");
    expect(keys.lines).toEqual([expect.stringContaining("https://id.example.com/certs")]);
  });

  test("audience: false accepts a token whatever its aud", async () => {
    await using keys = await keyServer({ audience: false });
    expect([await keys.userOf(keys.rotate("one")), keys.lines]).toEqual(["one", []]);
  });

  test("while it is down, known keys work, other clients must come again, and it is not flooded", async () => {
    await using keys = await keyServer();
    const token = await keys.rotate("one");
    keys.isDown = true;
    for (let count = 0; count < 5; count++) {
      expect((await failureOf(keys.userOf(token))).code).toBe("unavailable");
    }
    expect([keys.requests, keys.lines]).toEqual([1, [expect.stringContaining("cannot load the keys")]]);
    keys.isDown = false;
    keys.wait(5_000);
    expect(await keys.userOf(token)).toBe("one");
    keys.isDown = true;
    keys.wait(3_600_000);
    expect(await keys.userOf(token)).toBe("one");
  });
});

test.each([
  [{ secret: undefined }, "is an environment variable unset?"],
  [{ secret, jwksUrl: "https://example.com" }, "not 2"],
  [{ secret: "hunter2" }, "secret has 7 bytes"],
  [{ secret: `-----BEGIN PUBLIC KEY-----${secret}` }, "pass it as publicKey"],
  [{ publicKey: "-----BEGIN PRIVATE KEY-----AAAA-----END PRIVATE KEY-----" }, "is a private key"],
  [{ jwksUrl: "example.com/keys" }, "must be an https: URL"],
  [{ jwksUrl: "https://example.com", issuer: "us" }, "jwksUrl needs audience"],
  [{ jwksUrl: "https://example.com", audience: [] }, "audience must be"],
  [{ jwksUrl: "", audience: "chat" }, "jwksUrl must be a URL"],
  [{ secret: "" }, "secret has 0 bytes"],
  [{ publicKey: "" }, "publicKey must be"],
  [{ publicKey: new Uint8Array() }, "cannot check tokens: publicKey"],
  [{ secret, audiance: "chat" }, "audiance"],
].map(([options, message]) => [message, options]))("wrong options are refused: %s", (message, options) => {
  expect(() => jwt(options)).toThrow(message);
});
