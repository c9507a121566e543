/** What the claims of a token allow. */
import type { JWTPayload } from "jose";
import type { ChannelAccess, Identity } from "../gateway/serving.ts";
import { shown } from "../lib/errors.ts";
import { matcherOf } from "../lib/pattern.ts";
import { isPlainObject } from "../lib/plain_object.ts";

const ACTIONS = {
  channels: ["subscribe", "publish", "presence", "history"],
  logs: ["read", "append", "stop"],
};

/** The identity of a client that has signed in with a token. */
export interface JwtIdentity extends Identity {
  readonly claims: JWTPayload;
}

/** Says what is wrong with the claims that Flotilla reads, if anything is. */
export function problemOf(claims: JWTPayload): string | undefined {
  if (!["string", "number", "undefined"].includes(typeof claims.sub)) {
    return `sub is ${shown(claims.sub)}, not text`;
  }
  for (const [claim, actions] of Object.entries(ACTIONS)) {
    const rights = claims[claim] ?? {};
    const isList = (value: unknown): boolean =>
      Array.isArray(value) && value.every((each) => actions.includes(each));
    // PHP writes an empty map as `[]`.
    if (
      Array.isArray(rights)
        ? rights.length === 0
        : isPlainObject(rights) && Object.values(rights).every(isList)
    ) continue;
    return `${claim} must map patterns to lists of ${actions.join(", ")}, like {"room:*":["${actions[0]}"]}`;
  }
}

export function identityOf(claims: JWTPayload): JwtIdentity {
  const { sub, exp } = claims;
  return {
    claims,
    ...sub !== undefined && { userId: String(sub) },
    ...exp !== undefined && { expiresAt: 1_000 * exp },
  };
}

export function authorize({ identity, kind, name, action }: ChannelAccess): boolean | { info: unknown } {
  const { claims = {} } = identity as Partial<JwtIdentity>;
  const rights = Object.entries((kind === "log" ? claims.logs : claims.channels) ?? {}) as [
    string,
    string[],
  ][];
  const isAllowed = rights.some(([pattern, actions]) => actions.includes(action) && matcherOf(pattern)(name));
  return isAllowed && action === "subscribe" && claims.info !== undefined ? { info: claims.info } : isAllowed;
}
