/**
 * A client that accesses the map through a node's HTTP API, for tests with real processes. It uses
 * `node:http`, which distinguishes a refused connection from a broken one. Each request opens a new
 * connection: Deno repeats a request when a reused connection breaks, and the test would then blame the map
 * for applying a write twice.
 */
import { Agent, type IncomingMessage, request } from "node:http";
import type { KeyValue } from "./clients.ts";
import { type Fate, leavesUnknown } from "./history.ts";

/**
 * An expected failure of a request: no answer, or an error status that even a correct node may return, such
 * as 503.
 */
export class RequestError extends Error {
  readonly fate: Fate;

  constructor(fate: Fate, message: string) {
    super(message);
    this.fate = fate;
  }
}

/**
 * Returns whether a failed request may have taken effect. Returns undefined if `thrown` is not a
 * `RequestError`: in that case, the node's response was invalid.
 */
export function fateOfRequest(thrown: unknown): Fate | undefined {
  return thrown instanceof RequestError ? thrown.fate : undefined;
}

interface Response {
  readonly status: number;
  readonly etag: string | undefined;
  readonly body: string;
}

type Headers = Readonly<Record<string, string>>;

/**
 * Too many requests (429) and no leader (503). These statuses mean that the request was not applied, unless
 * the error code in the body leaves the outcome unknown.
 */
const REFUSED_STATUSES: readonly number[] = [429, 503];
const TIMEOUT_STATUS = 504;

export class HttpKeyValue implements KeyValue {
  readonly #url: string;
  readonly #timeoutMs: number;
  readonly #agent = new Agent({ keepAlive: false });
  /** The part of the latest ETag that follows the revision and identifies the cluster. */
  #tagEnd = "";

  /**
   * `url` is `http://host:port`. `timeoutMs` limits the whole request. It must be longer than the timeout of
   * the node, so that the node can answer first.
   */
  constructor(url: string, timeoutMs: number) {
    this.#url = url;
    this.#timeoutMs = timeoutMs;
  }

  async get(key: string): Promise<{ value: string; revision: number } | undefined> {
    const response = await this.#send("GET", key);
    if (response.status === 404) return undefined;
    if (response.status !== 200) throw this.#unexpected("GET", key, response);
    return { value: response.body, revision: this.#revisionOf("GET", key, response) };
  }

  async set(key: string, value: string): Promise<number> {
    const response = await this.#send("PUT", key, {}, value);
    if (response.status !== 200) throw this.#unexpected("PUT", key, response);
    return this.#writtenRevision("PUT", key, response);
  }

  async delete(key: string): Promise<number | undefined> {
    const response = await this.#send("DELETE", key);
    if (response.status === 404) return undefined;
    if (response.status !== 200) throw this.#unexpected("DELETE", key, response);
    return this.#writtenRevision("DELETE", key, response);
  }

  async compareAndSet(
    key: string,
    expectedRevision: number,
    value: string,
  ): Promise<{ done: boolean; revision: number }> {
    for (;;) {
      const tagEnd = this.#tagEnd;
      const condition: Headers = expectedRevision === 0
        ? { "if-none-match": "*" }
        : { "if-match": `"${expectedRevision}${tagEnd}"` };
      const response = await this.#send("PUT", key, condition, value);
      if (response.status === 200) {
        return { done: true, revision: this.#writtenRevision("PUT", key, response) };
      }
      if (response.status !== 412) throw this.#unexpected("PUT", key, response);
      const revision = response.etag === undefined ? 0 : this.#revisionOf("PUT", key, response);
      // `If-Match` contains the revision and the cluster id. A 412 despite the right revision means that the
      // cluster id was missing or stale. In that case, retry with the id from the response.
      if (revision !== expectedRevision || tagEnd === this.#tagEnd) return { done: false, revision };
    }
  }

  async #send(method: string, key: string, headers: Headers = {}, body?: string): Promise<Response> {
    const response = await this.#exchange(method, key, headers, body);
    const { status } = response;
    if (!REFUSED_STATUSES.includes(status) && status !== TIMEOUT_STATUS) return response;
    const refused = REFUSED_STATUSES.includes(status) && !leavesUnknown(errorCode(response.body));
    throw new RequestError(
      refused ? "refused" : "unknown",
      `${method} ${key}: ${status} ${response.body}`,
    );
  }

  #exchange(method: string, key: string, headers: Headers, body: string | undefined): Promise<Response> {
    return new Promise((resolve, reject) => {
      const fail = (fate: Fate, reason: string): void => {
        clearTimeout(timer);
        reject(new RequestError(fate, `${method} ${key} of ${this.#url}: ${reason}`));
      };
      const sent = request(
        `${this.#url}/api/state/${encodeURIComponent(key)}`,
        {
          method,
          agent: this.#agent,
          headers: body === undefined
            ? headers
            : { ...headers, "content-type": "text/plain", "content-length": String(Buffer.byteLength(body)) },
        },
        (response: IncomingMessage) => {
          let text = "";
          response.setEncoding("utf8").on("data", (chunk: string) => void (text += chunk));
          response.on("error", ({ message }) => fail("unknown", message));
          response.on("aborted", () => fail("unknown", "the connection broke during the answer"));
          response.on("end", () => {
            clearTimeout(timer);
            resolve({ status: response.statusCode ?? 0, etag: response.headers.etag, body: text });
          });
        },
      );
      sent.on("error", (error: Error & { code?: string }) => {
        // Only a refused connection proves that nothing was sent. Bun reports this error as
        // `ConnectionRefused`.
        const refused = error.code === "ECONNREFUSED" || error.code === "ConnectionRefused";
        fail(refused ? "refused" : "unknown", error.message);
      });
      const timer = setTimeout(() => {
        fail("unknown", `no answer within ${this.#timeoutMs} ms`);
        sent.destroy();
      }, this.#timeoutMs);
      sent.end(body);
    });
  }

  #writtenRevision(method: string, key: string, response: Response): number {
    const { revision } = JSON.parse(response.body) as { revision?: unknown };
    if (typeof revision !== "number" || !Number.isSafeInteger(revision) || revision <= 0) {
      throw this.#unexpected(method, key, response);
    }
    return revision;
  }

  #revisionOf(method: string, key: string, response: Response): number {
    const [, digits, tagEnd] = /^"([1-9]\d*)(-[0-9a-f]{16})"$/.exec(response.etag ?? "") ?? [];
    if (digits === undefined || tagEnd === undefined) throw this.#unexpected(method, key, response);
    this.#tagEnd = tagEnd;
    return Number(digits);
  }

  #unexpected(method: string, key: string, { status, etag, body }: Response): Error {
    return new Error(`${method} ${key} of ${this.#url}: ${status}, ETag ${etag}: ${body.slice(0, 200)}`);
  }
}

/** Returns the code in `{"error":{"code":...}}`, or an empty string if there is none. */
function errorCode(body: string): string {
  try {
    const parsed = JSON.parse(body) as { error?: { code?: unknown } };
    return typeof parsed.error?.code === "string" ? parsed.error.code : "";
  } catch {
    return "";
  }
}
