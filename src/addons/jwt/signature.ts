/** Checks the signature of a token. */
import type { JWTPayload } from "jose";
import { fromUtf8 } from "../../lib/bytes.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { isPlainObject } from "../../lib/plain_object.ts";
import { jose } from "../../lib/runtime/packages/jose.ts";
import type { Keys } from "./keys.ts";

/** Resolves with the claims, which are not checked yet. Rejects with an error whose message is the reason for the log. */
export async function signedClaims(
  token: string,
  { keyFor, decoded, algorithms }: Keys,
): Promise<JWTPayload> {
  const { payload } = await jose.compactVerify(token, keyFor, { algorithms }).catch((thrown) => {
    if (decoded === undefined || !(thrown instanceof jose.errors.JWSSignatureVerificationFailed)) {
      throw thrown;
    }
    return jose.compactVerify(token, decoded, { algorithms });
  }).catch((thrown) => {
    throw explained(thrown, token) ?? thrown;
  });
  try {
    const claims: unknown = JSON.parse(fromUtf8(payload));
    if (isPlainObject(claims)) return claims as JWTPayload;
  } catch {
    // The parser's message would quote the token.
  }
  throw new FlotillaError("malformed", "its claims are not a JSON object");
}

/** Returns an error that names the way out, for the usual mistakes of a setup. */
function explained(thrown: unknown, token: string): Error | undefined {
  const { JOSEAlgNotAllowed, JWEInvalid } = jose.errors;
  if (token.split(".", 6).length === 5) {
    return new JWEInvalid(
      "it is encrypted; ask the provider for a signed token, usually by naming an audience",
    );
  }
  if (!(thrown instanceof JOSEAlgNotAllowed)) return undefined;
  const { alg = "" } = jose.decodeProtectedHeader(token);
  const remedy = /^HS/.test(alg)
    ? "needs the option secret"
    : /^([RPE]S(256|384|512)|EdDSA|Ed25519)$/.test(alg)
    ? "needs the option publicKey or jwksUrl"
    : "is not supported";
  return new JOSEAlgNotAllowed(`its alg is ${shown(alg)}, which ${remedy}`);
}
