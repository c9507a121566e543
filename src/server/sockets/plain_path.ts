/**
 * Refuses non-canonical paths. A proxy may deny `/api`, but forward `/.\\api` or `/%61pi`, which URL parsers
 * and routers treat as the same path.
 */

/** The maximum number of segments in a path. */
export const SEGMENTS_MAX = 64;

/** The maximum length of a host with its scheme and port. A DNS name has at most 253 characters. */
const HOST_LENGTH_MAX = 300;

/**
 * Matches the scheme and host of a request target in absolute form (RFC 9112, 3.2.2). The host must not be empty:
 * in `http:///a/b`, URL parsers take `a` for the host, while proxies take it for a part of the path.
 */
const ORIGIN = /^https?:\/\/[^/?#]+/i;
/** Matches paths that contain `//` or a dot segment (`.` or `..`). A dot may be written as `%2e`. */
const VANISHING_SEGMENT = /\/(?=\/)|\/(\.|%2e){1,2}(?=\/|$)/i;
/** Matches paths with a backslash, a fragment, or an encoded ASCII letter or digit. */
const OTHER_SPELLING = /[\\#]|%(3[0-9]|[46][1-9a-f]|[57][0-9a])/i;

/** Returns the path in a request target, exactly as the client has sent it. */
export function pathOf(target: string): string {
  const path = target.replace(ORIGIN, "").split("?", 1)[0] ?? "";
  return path === "" ? "/" : path;
}

/**
 * Whether a `Host` or `Origin` header, or the host in a request target, is longer than any real one. Must be checked
 * before a URL is parsed, because Bun's parser can take time quadratic in the length of the host.
 */
export function hasLongHost(header: string | null | undefined, target = ""): boolean {
  return [header, ORIGIN.exec(target)?.[0]].some((host) => (host?.length ?? 0) > HOST_LENGTH_MAX);
}

/** Whether every proxy and server interprets `path` in the same way. */
export function isPlainPath(path: string): boolean {
  return path.startsWith("/") && !VANISHING_SEGMENT.test(path) && !OTHER_SPELLING.test(path) &&
    path.split("/").length <= SEGMENTS_MAX + 1 && decoded(path) !== undefined;
}

/** Decodes percent-encoded text. Returns undefined if it is not valid UTF-8. */
export function decoded(text: string): string | undefined {
  try {
    return decodeURIComponent(text);
  } catch {
    return undefined;
  }
}
