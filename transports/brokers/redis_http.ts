/**
 * Redis over HTTP, as offered by Upstash. Publishes through @upstash/redis, several messages per request.
 * Subscribes with `fetch` directly, because Upstash SDK subscriptions silently end when their stream
 * breaks. Messages are sent as base64.
 */
import { fromBase64, toBase64 } from "../../src/lib/codec/base64.ts";
import type { Bytes } from "../../src/lib/bytes.ts";
import { FlotillaError, reasonOf, shown } from "../../src/lib/errors.ts";
import { loadUpstash, type UpstashModule } from "../../src/lib/runtime/packages/upstash.ts";
import type { BrokerConnection, BrokerEvents } from "./contract.ts";
import { readEvents } from "./sse.ts";

/**
 * The limits for one HTTP request. Hosted Redis services accept about a megabyte and a thousand commands per
 * request.
 */
const REQUEST_LENGTH_MAX = 786_432;
const REQUEST_COMMANDS_MAX = 512;
const REASON_LENGTH_MAX = 200;

export interface HttpEndpoint {
  /** `https://host`, without a trailing slash. `http:` is allowed only if the host is this machine. */
  readonly origin: string;
  readonly token: string;
}

type Client = InstanceType<UpstashModule["Redis"]>;

/** A message queued for publishing. */
interface Waiting {
  readonly channel: string;
  readonly text: string;
  readonly resolve: () => void;
  readonly reject: (reason: Error) => void;
}

/** Opens one stream for each channel; see `Broker.open`. */
export async function openRedisHttp(
  endpoint: HttpEndpoint,
  channels: readonly string[],
  events: BrokerEvents,
  signal: AbortSignal,
): Promise<BrokerConnection> {
  const { Redis } = await loadUpstash();
  signal.throwIfAborted();
  const cut = new AbortController();
  signal.addEventListener("abort", () => cut.abort(), { once: true });
  const client = new Redis({
    url: endpoint.origin,
    token: endpoint.token,
    automaticDeserialization: false,
    enableTelemetry: false,
    enableAutoPipelining: false,
    readYourWrites: false,
    // Disables retries, because Redis may have executed a request that failed. `retry: false` would not work:
    // with that setting, the package retries once.
    retry: { retries: 0 },
    // `signal` must be a function. Given a plain AbortSignal, the package would report an aborted request as
    // successful.
    signal: () => cut.signal,
  });
  const publisher = new Publisher(client);
  const listening: Promise<void>[] = [];
  const listen = (channel: string): Promise<void> =>
    new Promise((subscribed, failed) => {
      const over = (reason: string): void => {
        failed(new FlotillaError("node-lost", reason));
        events.lost(reason);
      };
      listening.push(
        subscribe(endpoint, channel, events, subscribed, cut.signal).then(over, (thrown) => {
          // On Node, `fetch` names the reason only in `cause`.
          const cause = thrown instanceof Error && thrown.cause !== undefined
            ? `: ${reasonOf(thrown.cause)}`
            : "";
          over(reasonOf(thrown) + cause);
        }),
      );
    });
  const close = async (): Promise<void> => {
    cut.abort();
    publisher.close();
    await Promise.all(listening);
  };
  try {
    await Promise.all(channels.map(listen));
    signal.throwIfAborted();
  } catch (thrown) {
    await close();
    throw thrown;
  }
  return { publish: (channel, message) => publisher.publish(channel, message), close };
}

/**
 * Calls `subscribed` when the subscription is active. Resolves with the reason why the subscription ended or
 * was refused.
 */
async function subscribe(
  { origin, token }: HttpEndpoint,
  channel: string,
  events: BrokerEvents,
  subscribed: () => void,
  signal: AbortSignal,
): Promise<string> {
  const response = await fetch(`${origin}/subscribe/${encodeURIComponent(channel)}`, {
    method: "POST",
    headers: { authorization: `Bearer ${token}`, accept: "text/event-stream" },
    signal,
  });
  const type = response.headers.get("content-type") ?? "";
  if (!response.ok || response.body === null || !type.startsWith("text/event-stream")) {
    const answer = response.ok
      ? `content type ${shown(type)}`
      : (await response.text()).slice(0, REASON_LENGTH_MAX);
    if (response.ok) await response.body?.cancel();
    return `could not subscribe: the answer was HTTP ${response.status} ${answer}`;
  }
  const message = `message,${channel},`;
  const whole = await readEvents(response.body, (data) => {
    if (data.startsWith("subscribe,")) return subscribed();
    const bytes = data.startsWith(message) ? fromBase64(data.slice(message.length)) : undefined;
    if (bytes !== undefined) events.message(channel, bytes);
  }, signal);
  return whole ? "the subscription's stream ended" : "a line in the subscription's stream was too long";
}

/**
 * Sends one request at a time, to keep the order of messages. Messages published meanwhile are batched into
 * the next request, up to its size limits.
 */
class Publisher {
  readonly #client: Client;
  #waiting: Waiting[] = [];
  #busy = false;
  #closed = false;

  constructor(client: Client) {
    this.#client = client;
  }

  publish(channel: string, message: Bytes): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#waiting.push({ channel, text: toBase64(message), resolve, reject });
      // Start in a microtask, so that all messages of this turn share the first request.
      if (!this.#busy) queueMicrotask(() => void this.#work());
      this.#busy = true;
    });
  }

  close(): void {
    this.#closed = true;
  }

  async #work(): Promise<void> {
    for (let batch = this.#take(); batch.length > 0; batch = this.#take()) {
      if (this.#closed) fail(batch, "the connection was closed");
      else await this.#request(batch).catch((thrown) => fail(batch, reasonOf(thrown)));
    }
    this.#busy = false;
  }

  #take(): Waiting[] {
    let length = 0, count = 0;
    for (const { text } of this.#waiting) {
      length += text.length;
      if (count > 0 && (length > REQUEST_LENGTH_MAX || count === REQUEST_COMMANDS_MAX)) break;
      count++;
    }
    return this.#waiting.splice(0, count);
  }

  async #request(batch: readonly Waiting[]): Promise<void> {
    const pipeline = this.#client.pipeline();
    for (const { channel, text } of batch) pipeline.publish(channel, text);
    const answers: { error?: string }[] = await pipeline.exec({ keepErrors: true });
    for (const [index, { resolve, reject }] of batch.entries()) {
      const { error } = answers[index] ?? { error: "the endpoint did not answer this command" };
      if (error !== undefined) reject(new FlotillaError("node-lost", short(error)));
      else resolve();
    }
  }
}

function fail(batch: readonly Waiting[], reason: string): void {
  for (const { reject } of batch) reject(new FlotillaError("node-lost", short(reason)));
}

/** Strips the failed command, which contains the whole payload, from an @upstash/redis error message. */
function short(reason: string): string {
  return reason.replace(/, command was: .*/s, "").slice(0, REASON_LENGTH_MAX);
}
