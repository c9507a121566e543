/**
 * Connects a backend in any language by signed POST requests. `webhook()` tells the backend what has happened, and
 * `backend()` asks it what clients may do. docs/webhooks.md has the formats.
 *
 * @example
 * ```ts
 * import { backend, webhook } from "flotilla/backend";
 *
 * cluster.consume("webhook", { events: ["message"] }, webhook({ url: "https://example.com/events", secret }));
 * await serve(cluster, {
 *   port: 8080,
 *   ...backend({ url: "https://example.com/calls", secret, calls: ["authenticate"], headers: ["cookie"] }),
 * });
 * ```
 * @module
 */
export { backend } from "./calls.ts";
export type {
  BackendCall,
  BackendHandlers,
  BackendIdentity,
  BackendOptions,
  WebhookOptions,
} from "./contract.ts";
export { BackendError } from "./endpoint.ts";
export { webhook } from "./webhook.ts";
