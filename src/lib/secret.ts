import { type Check, text } from "./option_rules.ts";

/**
 * The secret of a cluster. To rotate the secret, pass a list of two: the node uses the first one, and also
 * accepts nodes that use the second one.
 */
export type Secret = string | readonly string[];

/**
 * The minimum length of a secret. An attacker who has recorded a handshake could find a shorter secret by
 * offline brute force.
 */
const SECRET_LENGTH_MIN = 16;
const SECRETS_MAX = 2;

const isSecret: Check = (value) => text(value) && (value as string).length >= SECRET_LENGTH_MIN;

export const SECRET_RULE: readonly [Check, string] = [
  (value) =>
    isSecret(value) ||
    (Array.isArray(value) && value.length > 0 && value.length <= SECRETS_MAX && value.every(isSecret)),
  `random text of at least ${SECRET_LENGTH_MIN} characters, for example from \`openssl rand -base64 32\`, or ` +
  "a list of two such texts",
];

/**
 * Returns the secrets that a node accepts from peers. The node authenticates itself with the first one. If no
 * secret is configured, returns `[""]`, which gives no protection.
 */
export function secretsOf(secret: Secret | undefined): readonly string[] {
  return typeof secret === "object" ? secret : [secret ?? ""];
}
