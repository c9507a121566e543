/** What the claims of a token allow. */
import type { JWTPayload } from "jose";
import type { ChannelAccess, Identity } from "../../server/gateway/options.ts";
import { shown } from "../../lib/errors.ts";
import { CONNECTION_ID_RULE, isConnectionId } from "../../lib/ids.ts";
import { matcherOf } from "../../lib/pattern.ts";
import { isPlainObject } from "../../lib/plain_object.ts";

const ACTIONS = {
  channels: ["subscribe", "publish", "presence", "history"],
  logs: ["read", "append", "stop"],
  actors: ["connect"],
  documents: ["read", "write"],
};

/** By how many seconds the clock of the backend may be ahead, for the claim `nbf`. */
const CLOCK_TOLERANCE_S = 30;
/** A later time, in the year 5138, was meant as milliseconds. */
const TIME_S_MAX = 1e11;

/** The values that `iss` and `aud` may have (default: any), and whether `sub` may be missing. */
export interface Expected {
  readonly allowAnonymous: boolean;
  readonly issuer?: readonly string[];
  readonly audience?: readonly string[];
}

/** The identity of a client that has signed in with a token. */
export interface JwtIdentity extends Identity {
  readonly claims: JWTPayload;
}

/**
 * Says what is wrong with the claims that Flotilla reads, if anything is. The text begins with the claim's name. A claim
 * that is null counts as missing, because many languages write unset fields so.
 */
export function problemOf(claims: JWTPayload, expected: Expected, nowMs: number): string | undefined {
  return problemOfName("iss", claims.iss, "issuer", expected.issuer) ??
    problemOfName("aud", claims.aud, "audience", expected.audience) ??
    problemOfTimes(claims, nowMs / 1_000) ?? problemOfUser(claims.sub ?? null, expected) ??
    problemOfRights(claims);
}

function problemOfName(
  claim: string,
  value: unknown,
  option: string,
  allowed: readonly unknown[] | undefined,
): string | undefined {
  const values = claim === "aud" ? [value].flat() : [value];
  if (allowed === undefined || values.some((each) => allowed.includes(each))) return undefined;
  // `shown()` would cut off the end, where long issuers differ.
  const given = JSON.stringify(value ?? undefined) ?? "missing";
  return `${claim} is ${given}, but the option ${option} is ${JSON.stringify(allowed).slice(1, -1)}`;
}

function problemOfTimes(claims: JWTPayload, nowS: number): string | undefined {
  for (const claim of ["exp", "nbf"]) {
    const time = claims[claim] ?? 0;
    if (typeof time !== "number") return `${claim} is ${shown(time)}, not a number of seconds since 1970`;
    if (time > TIME_S_MAX) return `${claim} is ${time}, which seems to be milliseconds; use seconds`;
  }
  const aheadS = Math.round((claims.nbf ?? 0) - nowS);
  if (aheadS <= CLOCK_TOLERANCE_S) return undefined;
  return `nbf is ${aheadS} s ahead; compare the clocks of the backend and this node`;
}

function problemOfUser(sub: unknown, { allowAnonymous }: Expected): string | undefined {
  if (sub === null) {
    if (allowAnonymous) return undefined;
    return "sub is missing; sign the user's id as sub, or set allowAnonymous: true (--allow-anonymous) to admit such tokens";
  }
  if (typeof sub === "number") {
    return Math.abs(sub) <= Number.MAX_SAFE_INTEGER
      ? undefined
      : `sub is a number near ${sub}, too large to be read exactly; sign it as text`;
  }
  if (typeof sub !== "string") return `sub is ${shown(sub)}, not text`;
  return sub === "" || isConnectionId(sub) ? undefined : `sub ${shown(sub)} must be ${CONNECTION_ID_RULE}`;
}

function problemOfRights(claims: JWTPayload): string | undefined {
  for (const [claim, actions] of Object.entries(ACTIONS)) {
    const rights = claims[claim] ?? {};
    const isList = (value: unknown): boolean =>
      value === null || (Array.isArray(value) && value.every((each) => actions.includes(each)));
    // PHP writes an empty map as `[]`.
    if (
      Array.isArray(rights)
        ? rights.length === 0 || (claim === "channels" && rights.every(isChannelName))
        : isPlainObject(rights) && Object.values(rights).every(isList)
    ) continue;
    return `${claim} must map patterns to lists of ${actions.join(", ")}, like {"room:*":["${actions[0]}"]}`;
  }
}

/** A pattern in a list was meant as a right. */
function isChannelName(value: unknown): boolean {
  return typeof value === "string" && !value.includes("*");
}

/** In Centrifugo's tokens, `channels` is a list of channels to which the server subscribes the client. */
export function identityOf(claims: JWTPayload): JwtIdentity {
  const { sub, exp, channels, info } = claims, userId = String(sub ?? "");
  return {
    claims,
    ...Array.isArray(channels) && channels.length > 0 &&
      { channels: Object.fromEntries(channels.map((name) => [name, { info }])) },
    ...userId !== "" && { userId },
    ...typeof exp === "number" && { expiresAt: Math.floor(1_000 * exp) },
  };
}

export function authorize({ identity, kind, name, action }: ChannelAccess): boolean | { info: unknown } {
  const { claims = {} } = identity as Partial<JwtIdentity>;
  const granted = claims[`${kind}s`] ?? {};
  const rights = Object.entries(Array.isArray(granted) ? {} : granted) as [
    string,
    string[] | null,
  ][];
  const isAllowed = rights.some(([pattern, actions]) =>
    actions?.includes(action) && matcherOf(pattern)(name)
  );
  return isAllowed && (action === "subscribe" || action === "connect") && claims.info !== undefined
    ? { info: claims.info }
    : isAllowed;
}
