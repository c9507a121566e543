import { FlotillaError } from "../lib/errors.ts";
import type { ClientSettings } from "./contract.ts";

export interface Credentials {
  /** Empty if there is none. */
  readonly token: string;
  /** What the option `query` has returned. */
  readonly query: Readonly<Record<string, string>>;
}

/** Asks the application's functions, and rejects with their errors. */
export async function freshCredentials({ query, token }: ClientSettings): Promise<Credentials> {
  const given = typeof token === "function" ? await token() : token;
  return { token: tokenTextOf(given), query: await query?.() ?? {} };
}

/** Removes the line break with which a file or a response may end. The error does not show a value that may be secret. */
export function tokenTextOf(token: unknown): string {
  if (typeof token === "string") return token.trim();
  if (!token) return "";
  throw new FlotillaError("invalid-option", `a token must be text, not a value of the type ${typeof token}`);
}

/** Returns the credentials as the parameters of a URL or a renewal. */
export function parametersOf({ token, query }: Credentials): Record<string, string> {
  return { ...query, ...token && { token } };
}
