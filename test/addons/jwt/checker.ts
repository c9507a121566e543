/** Signs tokens, and checks them without a node. */
import { SignJWT } from "jose";
import { silentLogger } from "../../../mod.ts";
import { jwt } from "../../../src/addons/jwt/mod.ts";
import { systemClock } from "../../../src/lib/clock.ts";

export const secret = "0123456789abcdef0123456789abcdef";
export const inSeconds = (seconds) => Math.floor(Date.now() / 1_000) + seconds;
export const sign = (claims, key = secret, header = { alg: "HS256" }) =>
  new SignJWT(claims).setProtectedHeader(header).sign(
    typeof key === "string" ? new TextEncoder().encode(key) : key,
  );

export function checker(options) {
  let aheadMs = 0;
  const lines = [], logger = { ...silentLogger, warn: (...line) => lines.push(JSON.stringify(line)) };
  const { authenticate } = jwt({
    logger,
    clock: { ...systemClock, now: () => aheadMs, wallTime: Date.now, timer() {} },
    ...options,
  });
  const request = (query, headers) =>
    authenticate(new Request(`http://example.com/ws?${query}`, { headers }));
  const userOf = async (token) => (await request(`token=${encodeURIComponent(await token)}`))?.userId ?? null;
  return { lines, request, userOf, wait: (ms) => aheadMs += ms };
}
