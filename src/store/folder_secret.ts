/** A node without the option `secret` keeps one in its `dataDir`, so that it can decrypt after a restart. No backup has it. */
import { hex } from "../lib/bytes.ts";
import type { Random } from "../lib/random.ts";
import { type Secret, secretsOf } from "../lib/secret.ts";
import { makeFolder, putFile, textOfFile } from "../raft/storage/folder.ts";

/** The name ends in the version of the format: 32 random bytes, as hexadecimal text. */
const FILE = "flotilla.secret.1";
const SECRET_BYTES = 32;

interface Options {
  readonly secret?: Secret | undefined;
  readonly dev: boolean;
  readonly dataDir?: string | undefined;
  readonly random: Random;
}

/** Returns the secrets for data in the store. The first encrypts, and all are tried, so that a new one loses nothing. */
export function secretsForData({ secret, dev, dataDir, random }: Options): string[] {
  const kept = (dataDir && textOfFile(dataDir, FILE)) || undefined;
  const given = secret !== undefined ? secretsOf(secret) : dev ? ["dev"] : [];
  const secrets = [...given, ...kept === undefined ? [] : [kept]];
  if (secrets.length > 0) return secrets;
  const made = hex(random.bytes(SECRET_BYTES));
  if (dataDir !== undefined) {
    makeFolder(dataDir);
    putFile(dataDir, FILE, made);
  }
  return [made];
}
