/** The types of `flotilla/backend`. */
import type { Identity, RouteOptions } from "../../server/gateway/options.ts";

/** The options of `webhook()`. */
export interface WebhookOptions {
  /** Where the events are posted. A user and a password in the URL are sent as basic authentication. */
  readonly url: string | URL;
  /** At least 16 random bytes in base64, with or without `whsec_`. With a list, each secret signs each request. */
  readonly secret: string | readonly string[];
  /** How long the backend may take for its whole answer, in milliseconds. Default 30,000. */
  readonly timeoutMs?: number | undefined;
}

/** What a backend can decide. */
export type BackendCall = "authenticate" | "authorize" | "publish" | "message" | "request";

/** The options of `backend()`. */
export interface BackendOptions {
  /** Where the calls are posted. A user and a password in the URL are sent as basic authentication. */
  readonly url: string | URL;
  /** At least 16 random bytes in base64, with or without `whsec_`. With a list, each secret signs each request. */
  readonly secret: string | readonly string[];
  /** What the backend decides: any of `authenticate`, `authorize`, `publish`, `message` and `request`. */
  readonly calls: readonly BackendCall[];
  /** The headers of a handshake that `authenticate` passes on, for example `["cookie"]`. Default: none. */
  readonly headers?: readonly string[] | undefined;
  /**
   * How long the backend may take for its whole answer, in milliseconds. The node itself waits at most 10 s for
   * `authenticate`, `authorize` and `publish`. Default 5,000.
   */
  readonly timeoutMs?: number | undefined;
  /** How many calls of this node the backend gets at once. Further ones wait, and the clients take turns. Default 64. */
  readonly concurrency?: number | undefined;
  /** A longer answer counts as a failure of the backend. Default 1 MiB. */
  readonly answerBytesMax?: number | undefined;
}

/** The identity of a client that the backend has signed in. */
export interface BackendIdentity extends Identity {
  /** What the backend has answered as `claims`. */
  readonly claims: Readonly<Record<string, unknown>>;
}

/** Options for `serve()`, `attach()` or `flotillaRoutes()`. Has only those for the listed `calls`. */
export type BackendHandlers = Pick<
  RouteOptions,
  "authenticate" | "authorize" | "onPublish" | "onMessage" | "onRequest"
>;
