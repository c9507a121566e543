/** The encodings of values that appear in several commands, results or parts of a snapshot. */
import { checked, type Codec, text, whole } from "../../lib/codec/codec.ts";
import { asText } from "../../lib/codec/shape.ts";
import { CLUSTER_ID_BYTES_MAX, LEASE_TTL_MS_MAX, LEASE_TTL_MS_MIN } from "./limits.ts";

export const RAFT_ID: Codec<number> = whole("a raftId", 1);
export const SESSION: Codec<number> = whole("a session", 1);
export const TOKEN: Codec<number> = whole("a lease's token", 0);
export const TTL_MS: Codec<number> = whole("ttlMs", LEASE_TTL_MS_MIN, LEASE_TTL_MS_MAX);

// These codecs accept strings of any length, so that a command with an oversized string can be decoded and
// answered with `too-large`. A command that cannot be decoded gets no result at all.
export const KEY: Codec<string> = text("a key");
export const LEASE_NAME: Codec<string> = text("a lease's name");
export const HOLDER: Codec<string> = text("a lease's holder");

export const CAPABILITY: Codec<string> = text("a capability");

export const CLUSTER_ID: Codec<string> = label("a cluster's id", CLUSTER_ID_BYTES_MAX);

/** Text of 1 to `bytesMax` bytes without control characters. */
export function label(what: string, bytesMax: number): Codec<string> {
  return checked(text(what, bytesMax), (value) => void asText(value, bytesMax, what));
}
export const RESTORE: Codec<number> = whole("the token of a restore", 1);
