/** Reads a backend's answers to calls. Each function throws `malformed`, with a message that says what to change. */
import type { PublishVerdict } from "../../server/gateway/options.ts";
import type { Bytes } from "../../lib/bytes.ts";
import { fromBase64 } from "../../lib/codec/base64.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { isPlainObject } from "../../lib/plain_object.ts";
import type { BackendIdentity } from "./contract.ts";

type Fields = Readonly<Record<string, unknown>>;

/** The gateway checks the values of the identity, as it does for every `authenticate`. */
export function identityIn(text: string): BackendIdentity | null | { readonly refuse: string } {
  const { allow, reason, userId, claims = {}, ...rest } = decisionIn(text, [
    "userId",
    "expiresAt",
    "claims",
    "connectionId",
    "channels",
    "tags",
  ]);
  if (!allow) return typeof reason === "string" ? { refuse: reason } : null;
  if (!isPlainObject(claims)) refuse("has claims of another type; send an object");
  // The gateway refuses an empty userId.
  if (userId === null) return { userId: "", claims: {} };
  if (userId === undefined) return { ...rest, claims: claims as Fields };
  // A larger number has been rounded, and may name another user.
  if (typeof userId !== "string" && !Number.isSafeInteger(userId)) {
    refuse(`has the userId ${shown(userId)}; send it as text`);
  }
  return { ...rest, claims: claims as Fields, userId: String(userId) };
}

export function permissionIn(text: string): boolean | { info: unknown } {
  const { allow, info } = decisionIn(text, ["info"]);
  return allow && (info === undefined || { info });
}

export function verdictIn(text: string): PublishVerdict {
  const answer = decisionIn(text, ["text", "base64"]), { allow, reason } = answer;
  if (allow) return dataIn(answer) ?? true;
  return typeof reason === "string" && { refuse: reason };
}

export function replyIn(text: string): string | Bytes {
  return dataIn(fieldsIn(text, ["text", "base64"])) ?? refuse('has no data; answer like {"text":"pong"}');
}

/** Only `"allow": true` allows, so that a route that answers everything with `{}` lets nobody in. */
function decisionIn(text: string, names: readonly string[]): Fields & { readonly allow: boolean } {
  const fields = fieldsIn(text, ["allow", "reason", ...names]), { allow } = fields;
  if (typeof allow !== "boolean") refuse('must have "allow": true or "allow": false');
  return { ...fields, allow };
}

/**
 * Leaves out fields that are null, and refuses unknown ones. A `userId` that is null stays, and `user_id` is refused,
 * because the client would otherwise be anonymous.
 */
function fieldsIn(text: string, names: readonly string[]): Fields {
  const answer = parsed(text);
  if (!isPlainObject(answer)) refuse("must be a JSON object");
  const entries = Object.entries(answer).filter(([name, value]) =>
    value !== null || (name === "userId" && names.includes(name))
  );
  const [unknown] = entries.find(([name]) => !names.includes(name)) ?? [];
  if (unknown !== undefined) refuse(`has the field ${shown(unknown)}; use only ${names.join(", ")}`);
  return Object.fromEntries(entries);
}

function parsed(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

function dataIn({ text, base64 }: Fields): string | Bytes | undefined {
  if (base64 === undefined && (text === undefined || typeof text === "string")) return text;
  const bytes = text === undefined && typeof base64 === "string" ? fromBase64(base64) : undefined;
  return bytes ?? refuse("has wrong data; send either a string as text, or bytes as base64");
}

function refuse(problem: string): never {
  throw new FlotillaError("malformed", `its answer ${problem}`);
}
