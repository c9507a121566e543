import { FlotillaError } from "../../src/lib/errors.ts";

/** Returns the error code with which `promise` rejects, "other" for an unknown error, or "resolved". */
export async function codeOf(promise: Promise<unknown>): Promise<string> {
  return await promise.then(
    () => "resolved",
    (thrown) => thrown instanceof FlotillaError ? thrown.code : "other",
  );
}

/** Returns the error with which `promise` rejects. Throws if it resolves. */
export async function errorOf(promise: Promise<unknown>): Promise<Error> {
  return await promise.then(
    () => Promise.reject(new Error("expected a rejection, but the promise has resolved")),
    (thrown) => thrown,
  );
}
