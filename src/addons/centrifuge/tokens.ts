/** Centrifugo's tokens. `authenticate` checks them all, and its `claims` say what each is for. */
import type { Admission, Grant } from "../../server/gateway/admission.ts";
import type { Identity } from "../../server/gateway/options.ts";
import { infoOf } from "../../delivery/channel/member_info.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { isPlainObject } from "../../lib/plain_object.ts";
import { EXPIRED } from "../../lib/net/close_codes.ts";
import { refusal } from "./codes.ts";
import type { Lifetime } from "./schema.ts";

/** The SDKs ask for a new token when the `ttl` is over. So it ends this many ms early, or halfway for a short token. */
const REFRESH_BEFORE_MS = 20_000;

/** What a subscription's token allows. */
export interface Permit {
  readonly grant: Grant;
  /** In milliseconds since the Unix epoch. */
  readonly expiresAt: number;
}

export function claimsOf(identity: Identity): Readonly<Record<string, unknown>> {
  const { claims } = identity as { claims?: unknown };
  return isPlainObject(claims) ? claims as Record<string, unknown> : {};
}

/** See `ServedProtocol.signedIn`. The claim `subs` maps channels, to which the server subscribes, to their options. */
export function signedIn(identity: Identity): Identity | null {
  const { channel, subs, info } = claimsOf(identity);
  if ((channel ?? "") !== "") return null;
  if (!isPlainObject(subs)) return identity;
  const channels = Object.entries(subs).map(([name, options]) => [name, { info: options?.info ?? info }]);
  return { ...identity, channels: { ...Object.fromEntries(channels), ...identity.channels } };
}

/** Checks the `admission` of a token that the client with the identity `own` has shown for `channel`. */
export function permitOf(admission: Admission, channel: string, own: Identity): Permit {
  const cannot = `cannot subscribe to channel ${shown(channel)}`;
  if (!admission.admitted) {
    if (admission.reason === EXPIRED) {
      throw refusal("tokenExpired", `${cannot}: its token has expired`);
    }
    if (admission.kind !== "handler-failed") {
      throw new FlotillaError("unauthorized", `${cannot}: its token is invalid`);
    }
    throw new FlotillaError("handler-failed", `${cannot}: the server could not check its token`);
  }
  const { original, userId, expiresAt = Infinity } = admission.identity, claims = claimsOf(original);
  if (claims.channel !== channel || userId !== own.userId) {
    const rule = "its token must have this name as the claim channel, and the same sub as the connection's";
    throw new FlotillaError("unauthorized", `${cannot}: ${rule}`);
  }
  return { grant: { info: infoOf({ info: claims.info ?? claimsOf(own).info }) }, expiresAt };
}

export function lifetimeOf(expiresAt: number, now: number): Lifetime {
  if (expiresAt === Infinity) return {};
  const leftMs = expiresAt - now, seconds = (leftMs - Math.min(leftMs / 2, REFRESH_BEFORE_MS)) / 1_000;
  // Some SDKs keep it as milliseconds in 32 bits.
  return { expires: true, ttl: Math.min(Math.max(Math.floor(seconds), 1), 2_000_000) };
}
