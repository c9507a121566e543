import type { ConsumerHandler } from "../../store/consumer/contract.ts";
import { hex, utf8 } from "../../lib/bytes.ts";
import type { WebhookOptions } from "./contract.ts";
import { dataField } from "./data.ts";
import { Endpoint } from "./endpoint.ts";
import { checkWebhookOptions } from "./options.ts";

const WEBHOOK_TIMEOUT_MS_DEFAULT = 30_000;
const WEBHOOK_ANSWER_BYTES_MAX = 64 * 1_024;

/**
 * Returns a handler for `cluster.consume()` that posts each batch as `{ "events": [...] }`. The handler rejects with a
 * `BackendError` unless the backend answers with 2xx, so the consumer tries again, but not before a `Retry-After`.
 *
 * @throws FlotillaError `invalid-option`
 */
export function webhook(options: WebhookOptions): ConsumerHandler {
  checkWebhookOptions(options);
  const { timeoutMs = WEBHOOK_TIMEOUT_MS_DEFAULT } = options;
  const endpoint = new Endpoint(options, timeoutMs, WEBHOOK_ANSWER_BYTES_MAX);
  return async (events, { signal }) => {
    const digest = await crypto.subtle.digest("SHA-256", utf8(JSON.stringify(events.map(({ id }) => id))));
    await endpoint.post({
      action: "deliver events to the webhook",
      id: `msg_${hex(new Uint8Array(digest, 0, 16))}`,
      body: {
        events: events.map(({ data, ...event }) => data === null ? event : { ...event, ...dataField(data) }),
      },
      signal,
    });
  };
}
