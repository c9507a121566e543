/** Hides names from Redis. WebCrypto would take a trip to another thread for each name, and Redis over TCP needs Node's API anyway. */
import { createHmac, createSecretKey } from "node:crypto";
import { derivedBits } from "../../../lib/derived_bits.ts";
import { type Secret, secretsOf } from "../../../lib/secret.ts";
import { FIELD_CHARS } from "./script.ts";

/** Returns a name's fields in the index: one for each secret, so that nodes find each other while it is changed. */
export type FieldsOf = (name: string) => string[];

export async function fieldsUnder(clusterName: string, secret: Secret | undefined): Promise<FieldsOf> {
  // With raw bytes as its key, each hash would take Node several times as long.
  const keys = await Promise.all(
    secretsOf(secret).map(async (each) =>
      createSecretKey(new Uint8Array(await derivedBits(clusterName, each, "index of names")))
    ),
  );
  return (name) =>
    keys.map((key) => createHmac("sha256", key).update(name).digest("base64url").slice(0, FIELD_CHARS));
}
