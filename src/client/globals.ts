/** Checks for the globals that browsers have, but React Native and jsdom may lack. */
import { FlotillaError } from "../lib/errors.ts";

/** Throws `unsupported` if a global that every client needs is missing. The error names a polyfill for each. */
export function requireGlobals(): void {
  const missing = [
    !hasStandardUrl() && "a complete URL (react-native-url-polyfill/auto)",
    // `Math.random` would not do: whoever guesses a client's random id can read the replies to its requests.
    !globalThis.crypto?.getRandomValues && "crypto.getRandomValues (react-native-get-random-values)",
    !globalThis.TextEncoder && "TextEncoder (fast-text-encoding)",
  ].filter(Boolean);
  if (missing.length > 0) throw unsupported("connect", missing.join(" and "));
}

export function hasStreams(): boolean {
  return typeof ReadableStream === "function";
}

/** Throws `unsupported` if the client cannot receive streams. */
export function requireStreams(): void {
  if (!hasStreams()) throw unsupported("receive streams", "ReadableStream (web-streams-polyfill/polyfill)");
}

/** React Native has a class `URL`, but it implements only a part of the standard. */
function hasStandardUrl(): boolean {
  try {
    return Object.assign(new URL("ws://host/"), { username: "a", search: "b" }).href === "ws://a@host/?b";
  } catch {
    return false;
  }
}

function unsupported(action: string, missing: string): FlotillaError {
  return new FlotillaError("unsupported", `cannot ${action}: first load a polyfill for ${missing}`);
}
