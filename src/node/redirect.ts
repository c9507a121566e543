/** Redirect URLs for the clients of a leaving node, and the close reasons that contain them. */
import { NOWHERE } from "../lib/net/close_codes.ts";
import { CLOSE_REASON_BYTES_MAX } from "../lib/limits.ts";
import { utf8Length } from "../lib/codec/utf8_length.ts";

/**
 * The close reason used when the redirect URL cannot be included. The client should then reconnect
 * to a URL that it already knows.
 */
const RECONNECT = '{"reconnect":true}';

/**
 * Returns the URL to which a client is redirected: the target node's `publicUrl`, followed by `endpoint`. If
 * the client chose its connectionId, the URL contains that id as `?id=`.
 */
export function redirectUrl(publicUrl: string, endpoint: string, ownId: string | null): string {
  const base = publicUrl.replace(/\/$/, "");
  const prefix = base.replace(/^[^/]*\/\/[^/]*/, "");
  // The public URL may already end with the endpoint, and a proxy may have left its prefix in the endpoint.
  const rest = prefix.endsWith(endpoint)
    ? ""
    : endpoint.slice(endpoint.startsWith(`${prefix}/`) ? prefix.length : 0);
  return `${base}${rest}${ownId === null ? "" : `?id=${encodeURIComponent(ownId)}`}`;
}

/** Whether a close reason contains the URL to which the client should connect. */
export function isRedirect(reason: string): boolean {
  return reason !== RECONNECT && reason !== NOWHERE;
}

/**
 * Returns the close reason that redirects a client to `url`. Returns undefined if the reason would exceed 123
 * bytes (RFC 6455, 5.5).
 */
export function redirectReason(url: string): string | undefined {
  const reason = JSON.stringify({ redirect: url });
  return utf8Length(reason) <= CLOSE_REASON_BYTES_MAX ? reason : undefined;
}

/**
 * Returns the close reason that redirects a client to another node.
 * @param url The other node's URL, or undefined if no node can take the client.
 * @param requestUrl The URL that the client connected to. The redirect keeps its query string.
 * @param ownUrl This node's public URL.
 */
export function closeReason(
  url: string | undefined,
  requestUrl?: string,
  ownUrl: string | null = null,
): string {
  if (url === undefined) return NOWHERE;
  const complete = requestUrl === undefined ? url : withQuery(url, new URL(requestUrl), ownUrl);
  return (complete === undefined ? undefined : redirectReason(complete)) ?? RECONNECT;
}

/**
 * Copies the query of the client's request to `redirect`, because the query may contain a credential that the
 * client needs on the next node.
 *
 * Returns undefined if following the redirect could expose the credential. A `wss:` redirect is always safe.
 * A `ws:` redirect is safe only if the client connected to this node's own `ws:` URL, and so has already sent
 * the credential unencrypted. A client that used another URL may have come through a TLS proxy.
 */
function withQuery(redirect: string, { host, search }: URL, ownUrl: string | null): string | undefined {
  const wasUnencrypted = ownUrl !== null && new URL(ownUrl).origin === `ws://${host}`;
  return redirect.startsWith("wss:") || wasUnencrypted ? redirect.replace(/\?.*$/, "") + search : undefined;
}
