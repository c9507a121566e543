/** Keys and claims as backends and identity providers write them, and as people paste them. */
import { expect, test } from "bun:test";
import { Buffer } from "node:buffer";
import { createHmac, generateKeyPairSync } from "node:crypto";
import { importPKCS8 } from "jose";
import { jwt } from "../../../src/addons/jwt/mod.ts";
import { CERTIFICATE, PRIVATE_KEY } from "../../support/certificates.ts";
import { checker, inSeconds, secret, sign } from "./checker.ts";

const rsa = generateKeyPairSync("rsa", { modulusLength: 2_048 });
const pem = (type, key = rsa.publicKey) => key.export({ type, format: "pem" });
const jwk = { ...rsa.publicKey.export({ format: "jwk" }), kid: "k", use: "sig" };
const privateJwk = rsa.privateKey.export({ format: "jwk" });
const bodyOf = (text) => text.replace(/-----.*-----|\s/g, "");
const base64 = (data) => Buffer.from(data).toString("base64");
const signedBy = async (key, alg) =>
  await sign({ sub: "ann" }, await importPKCS8(key, alg), { alg, kid: "k" });

/** Signs JSON text as it is, because JavaScript cannot write all that other languages do. */
function signText(claims, header = '{"alg":"HS256"}') {
  const body = [header, claims].map((part) => Buffer.from(part).toString("base64url")).join(".");
  return `${body}.${createHmac("sha256", secret).update(body).digest("base64url")}`;
}

test.each([
  ["PKCS#1", pem("pkcs1")],
  ["PEM with the label of PKCS#1, as Go programs write it", pem("spki").replaceAll("PUBLIC", "RSA PUBLIC")],
  ["PEM in quotes, with escaped line breaks", JSON.stringify(pem("pkcs1").replaceAll("\n", "\r\n"))],
  ["PEM with spaces for line breaks", pem("spki").replaceAll("\n", " ")],
  ["base64 without PEM's lines, as Keycloak shows it", bodyOf(pem("spki"))],
  ["a PEM file in base64", base64(pem("spki"))],
  ["the bytes of a PEM file", new TextEncoder().encode(pem("spki"))],
  ["a JWK as text in quotes", `'${JSON.stringify(jwk)}'`],
  ["a key set", { keys: [{ ...jwk, kid: "encryption", use: "enc" }, jwk] }],
  ["a key set as text", JSON.stringify({ keys: [jwk] }, null, 2)],
])("a public key works as %s", async (_, publicKey) => {
  const { userOf, lines } = checker({ publicKey });
  expect([await userOf(signedBy(pem("pkcs8", rsa.privateKey), "RS256")), lines]).toEqual(["ann", []]);
  expect(await userOf(sign({ sub: "eve" }, pem("spki")))).toBe(null);
});

test.each([
  ["PEM", CERTIFICATE],
  ["the base64 of x5c", bodyOf(CERTIFICATE)],
  ["Firebase's map from key ids", JSON.stringify({ k: CERTIFICATE })],
])("a certificate works as %s", async (_, publicKey) => {
  expect(await checker({ publicKey }).userOf(signedBy(PRIVATE_KEY, "ES256"))).toBe("ann");
});

test.each([
  ["a private key in PKCS#8", pem("pkcs8", rsa.privateKey), "is a private key"],
  ["a private key in PKCS#1", pem("pkcs1", rsa.privateKey), "is a private key"],
  ["a private key in base64", bodyOf(PRIVATE_KEY), "is a private key"],
  ["a private JWK as text", JSON.stringify(privateJwk), "is a private key"],
  ["a service account", JSON.stringify({ type: "service_account", private_key: PRIVATE_KEY }), "private key"],
  ["a key of SSH", "ssh-rsa AAAAB3NzaC1yc2E ann@example.com", "ssh-keygen -e"],
  ["a URL", "https://example.com/jwks.json", "pass it as jwksUrl"],
  ["a path", "./keys/public.pem", "content of the file"],
  ["the first line of PEM", "-----BEGIN PUBLIC KEY-----", "cut off"],
  ["PEM that lacks a line", pem("spki").replace(/\n.*\n/, "\n"), "damaged"],
  ["a secret", secret, "pass a shared secret as secret"],
])("%s is refused as publicKey, with the way out", (_, publicKey, reason) => {
  expect(() => jwt({ publicKey })).toThrow(reason);
});

test.each([
  ["a private JWK", privateJwk, "is a private key"],
  ["a private key object", rsa.privateKey, "is a private key"],
])("%s as publicKey gets a warning at the start", (_, publicKey, reason) => {
  expect(checker({ publicKey }).lines).toEqual([expect.stringContaining(reason)]);
});

test("a secret in base64 works whether the backend decodes it or not", async () => {
  const bytes = Buffer.alloc(32, 0xfb), short = Buffer.from(secret, "base64");
  for (const text of [base64(bytes), bytes.toString("base64url"), `base64:${base64(bytes)}`]) {
    const { userOf } = checker({ secret: text });
    const users = await Promise.all([text, bytes, secret].map((key) => userOf(sign({ sub: "ann" }, key))));
    expect(users).toEqual(["ann", "ann", null]);
  }
  expect(await checker({ secret }).userOf(sign({ sub: "eve" }, short))).toBe(null);
});

test.each([
  ['{"sub":9007199254740991}', { userId: "9007199254740991" }],
  ['{"sub":"9007199254740993"}', { userId: "9007199254740993" }],
  ['{"sub":0,"exp":4102444800.123456}', { userId: "0", expiresAt: 4_102_444_800_123 }],
  ['{"sub":"","exp":null,"nbf":null,"iat":null,"aud":null,"channels":null,"logs":[]}', {}],
  ['{"sub":""}', {}],
])("the claims %s are read exactly", async (text, identity) => {
  const { request, lines } = checker({ secret });
  expect([await request(`token=${signText(text)}`), lines]).toEqual([
    { claims: JSON.parse(text), ...identity },
    [],
  ]);
});

test.each(['{"role":"anon"}', '{"sub":null}'])(
  "the claims %s name nobody, and need allowAnonymous",
  async (text) => {
    const strict = checker({ secret }), open = checker({ secret, allowAnonymous: true });
    expect(await strict.request(`token=${signText(text)}`)).toBeNull();
    expect(JSON.stringify(strict.lines)).toMatch(/sub is missing.*allowAnonymous/);
    expect(await open.request(`token=${signText(text)}`)).toEqual({ claims: JSON.parse(text) });
  },
);

test("a backend whose clock is a little ahead signs valid tokens", async () => {
  const claims = { sub: "ann", nbf: inSeconds(20), iat: inSeconds(20) };
  expect(await checker({ secret }).userOf(sign(claims))).toBe("ann");
});

test("null as the actions of a pattern allows nothing", async () => {
  const identity = await checker({ secret }).request(
    `token=${signText('{"sub":"ann","channels":{"a":null,"b":["subscribe"]}}')}`,
  );
  const allows = (name) =>
    jwt({ secret }).authorize({ identity, kind: "channel", name, action: "subscribe" });
  expect([allows("a"), allows("b")]).toEqual([false, true]);
});

test.each([
  ["a sub that JSON rounds", signText('{"sub":9007199254740993}'), {}, "sign it as text"],
  ["a date as exp", signText('{"exp":"2100-01-01T00:00:00Z"}'), {}, "seconds since 1970"],
  ["an exp in milliseconds", signText('{"exp":1900000000000}'), {}, "milliseconds; use seconds"],
  ["an nbf in milliseconds", signText('{"nbf":1700000000000}'), {}, "milliseconds"],
  ["a list as its claims", signText("[]"), {}, "JSON object"],
  ["a slash after its issuer", signText('{"iss":"https://a/"}'), { issuer: "https://a" }, "https://a/"],
  ["no audience", signText('{"client_id":"chat"}'), { audience: "chat" }, "aud is missing"],
  ["another kind of key", signText("{}", '{"alg":"RS256"}'), {}, "publicKey or jwksUrl"],
  ["a secret's signature", signText("{}"), { secret: undefined, publicKey: jwk }, "the option secret"],
  ["encryption", "eyJhbGciOiJkaXIifQ..AAAA.AAAA.AAAA", {}, "encrypted"],
])("a token with %s is refused with that reason", async (_, token, options, reason) => {
  const { userOf, lines } = checker({ secret, ...options });
  expect([await userOf(token), lines]).toEqual([null, [expect.stringContaining(reason)]]);
});
