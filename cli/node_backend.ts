/** Connects the node of `flotilla serve` to the calls and the webhook of a backend. */
import type { Cluster, RouteOptions } from "../mod.ts";
import { backend, webhook } from "../src/addons/backend/mod.ts";
import { FlotillaError } from "../src/lib/errors.ts";
import type { NodeOptions } from "./node_options.ts";

/** The consumer waits this much longer than the webhook, whose error says more. In ms. */
const CONSUMER_MARGIN_MS = 1_000;

/** Returns the handlers that ask the backend. Throws `invalid-option`. */
export function callsOf({ backend: options, jwt }: NodeOptions): RouteOptions {
  if (options === undefined) return {};
  const handlers = backend(options);
  if (jwt === undefined || handlers.authenticate === undefined) return handlers;
  throw new FlotillaError(
    "invalid-option",
    "both tokens and the backend would sign clients in: remove authenticate from --backend-calls, or remove the key for tokens",
  );
}

/** Starts the consumer `webhook`, if there is one. Throws `invalid-option`. */
export function startWebhook(cluster: Cluster, { webhook: options }: NodeOptions): void {
  if (options === undefined) return;
  const { events, channels, backlogBytesMax, skipAfterMs, ...posting } = options, handler = webhook(posting);
  if (events === undefined) {
    throw new FlotillaError(
      "invalid-option",
      "webhook.events is missing: list some, such as message,online,offline",
    );
  }
  const timeoutMs = posting.timeoutMs && posting.timeoutMs + CONSUMER_MARGIN_MS;
  cluster.consume("webhook", { events, channels, backlogBytesMax, skipAfterMs, timeoutMs }, handler);
}
