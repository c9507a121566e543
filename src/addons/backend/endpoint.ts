/** Posts signed JSON to one URL, and turns each way in which that can fail into a clear error. */
import { type Bytes, joinBytes, utf8 } from "../../lib/bytes.ts";
import { systemClock } from "../../lib/clock.ts";
import { toBase64 } from "../../lib/codec/base64.ts";
import { type ErrorCode, FlotillaError, reasonOf, shareAcrossBundles, shown } from "../../lib/errors.ts";
import { onAbort } from "../../lib/on_abort.ts";
import type { WebhookOptions } from "./contract.ts";
import { type Sign, signerOf } from "./signature.ts";

/** A limit with which `beginningOf()` reads nothing. */
const NO_BODY = -1;
/** Looks at the body, because Flask, Express and PHP declare even the answer "ok" as HTML. */
const HTML_PAGE = /^\s*<(!doctype html|html|head|body|br)\b/i;

/**
 * A request to a backend has failed. `code` is `unavailable` if the backend cannot be reached or its status is not 2xx,
 * `malformed` or `too-large` for a wrong answer, or else `timeout`, `backpressure` or `aborted`.
 */
export class BackendError extends FlotillaError {
  /** The HTTP status, if it was not 2xx. Otherwise null. */
  readonly status: number | null;
  /** For how many milliseconds the answer's header `Retry-After` asks the sender to wait. Null without that header. */
  readonly retryAfterMs: number | null;

  constructor(
    code: ErrorCode,
    message: string,
    status: number | null = null,
    retryAfterMs: number | null = null,
  ) {
    super(code, message);
    this.status = status;
    this.retryAfterMs = retryAfterMs;
  }
}
shareAcrossBundles(BackendError, "BackendError");

export interface Post {
  /** Completes "cannot … at URL" in errors. */
  readonly action: string;
  readonly id: string;
  readonly body: object;
  readonly signal?: AbortSignal;
}

interface Answer {
  readonly response: Response;
  readonly text: string;
  /** Whether `text` is only the beginning of the body. */
  readonly isCut: boolean;
}

export class Endpoint {
  /** Has no user and no password, which `fetch` would refuse. */
  readonly #url: URL;
  readonly #headers: Record<string, string> = { "content-type": "application/json" };
  readonly #sign: Sign;
  readonly #timeoutMs: number;
  readonly #answerBytesMax: number;

  constructor({ url, secret }: WebhookOptions, timeoutMs: number, answerBytesMax: number) {
    const { username, password } = this.#url = new URL(url);
    if (username !== "" || password !== "") {
      this.#headers["authorization"] = `Basic ${toBase64(percentDecoded(`${username}:${password}`))}`;
    }
    this.#url.username = this.#url.password = "";
    this.#sign = signerOf(secret, () => systemClock.wallTime());
    this.#timeoutMs = timeoutMs;
    this.#answerBytesMax = answerBytesMax;
  }

  /** Resolves with the body of a 2xx answer. Rejects with a `BackendError`. */
  async post(post: Post): Promise<string> {
    const { action } = post, { response, text, isCut } = await this.#answerInTime(post);
    if (!response.ok) throw this.failure(action, "unavailable", problemOf(response), response);
    if (HTML_PAGE.test(text)) {
      const problem = "it has answered with an HTML page; check that the URL names the backend's route";
      throw this.failure(action, "malformed", problem);
    }
    if (!isCut) return text;
    const problem = `its answer is longer than ${this.#answerBytesMax} bytes; let it answer with less`;
    throw this.failure(action, "too-large", problem);
  }

  /** Returns an error that names the URL without its query, and has no control characters. */
  failure(action: string, code: ErrorCode, problem: string, refusal?: Response): BackendError {
    const { origin, pathname, search } = this.#url;
    // Deno's and Bun's errors quote the URL.
    const clean = (search === "" ? problem : problem.replaceAll(search, "")).replace(
      /[\p{C}\p{Zl}\p{Zp}]/gu,
      "?",
    );
    return new BackendError(
      code,
      `cannot ${action} at ${origin}${pathname}: ${clean}`,
      refusal?.status,
      refusal && retryAfterMsOf(refusal),
    );
  }

  /** Does not rely on `fetch` to reject, because Deno's may forget its signal. */
  #answerInTime(post: Post): Promise<Answer> {
    const { action, signal } = post, controller = new AbortController();
    const { promise, resolve, reject } = Promise.withResolvers<Answer>();
    const fail = (code: ErrorCode, problem: string): void => {
      reject(this.failure(action, code, problem));
      controller.abort();
    };
    const abort = (): void => fail("aborted", "the signal was aborted");
    const stopListening = onAbort(signal, abort);
    const timer = systemClock.timer(this.#timeoutMs, () => {
      fail(
        "timeout",
        `it has not answered within ${this.#timeoutMs} ms; let it answer sooner, or raise timeoutMs`,
      );
    });
    if (signal?.aborted) abort();
    else {
      this.#answer(post, controller.signal).then(resolve, (thrown) => {
        fail("unavailable", `the connection has failed (${causeOf(thrown)}); check that the backend runs`);
      });
    }
    return promise.finally(() => (timer.cancel(), stopListening()));
  }

  async #answer({ id, body }: Post, signal: AbortSignal): Promise<Answer> {
    const bytes = utf8(JSON.stringify(body)), headers = { ...this.#headers, ...await this.#sign(id, bytes) };
    const response = await fetch(this.#url, {
      method: "POST",
      headers,
      body: bytes,
      redirect: "manual",
      signal,
    });
    const bytesMax = response.ok ? this.#answerBytesMax : NO_BODY;
    const read = await beginningOf(response, bytesMax, signal);
    return { response, text: new TextDecoder().decode(read), isCut: read.byteLength > bytesMax };
  }
}

/** Reads the body until it ends, `signal` fires, or more than `bytesMax` bytes have come. Drops the rest. */
async function beginningOf({ body }: Response, bytesMax: number, signal: AbortSignal): Promise<Bytes> {
  const reader = body?.getReader(), chunks: Uint8Array[] = [];
  const cancel = (): void => void reader?.cancel().catch(() => {});
  signal.addEventListener("abort", cancel);
  for (let bytes = 0; bytes <= bytesMax && !signal.aborted;) {
    const chunk = (await reader?.read())?.value;
    if (chunk === undefined) break;
    chunks.push(chunk);
    bytes += chunk.byteLength;
  }
  cancel();
  return joinBytes(chunks);
}

/** Describes an answer whose status is not 2xx. Does not quote its body, which may repeat a cookie or a message. */
function problemOf({ status, headers }: Response): string {
  const answered = `it has answered with status ${status}`;
  if (status >= 300 && status < 400) {
    const target = shown(headers.get("location")?.split("?")[0] ?? "");
    return `${answered}, a redirect to ${target}, which is not followed; use the final URL, without a login page`;
  }
  const remedy = status === 401 || status === 403
    ? "check that both sides have the same secret and the same time, and that the route needs no CSRF token"
    : status === 404 || status === 405
    ? "check that the URL names a route for POST"
    : "see the backend's log";
  return `${answered}, but only 2xx succeeds; ${remedy}`;
}

/** The header has seconds or a date. A date counts from the answer's own, because the clocks may differ. */
function retryAfterMsOf({ headers }: Response): number | null {
  const value = headers.get("retry-after") ?? "";
  const ms = /^\d+(\.\d+)?$/.test(value)
    ? 1_000 * Number(value)
    : Date.parse(value) - (Date.parse(headers.get("date") ?? "") || systemClock.wallTime());
  return ms >= 0 ? ms : null;
}

/** Node says only "fetch failed", and has the reason in `cause`. */
function causeOf(thrown: unknown): string {
  const cause = thrown instanceof Error ? thrown.cause ?? thrown : thrown;
  return reasonOf(cause instanceof AggregateError ? cause.errors[0] : cause);
}

/** Decodes the ASCII text of a URL's user and password. Unlike `decodeURIComponent()`, accepts a lone `%`. */
function percentDecoded(text: string): Bytes {
  const binary = text.replace(
    /%([\da-f]{2})/gi,
    (_, code: string) => String.fromCharCode(parseInt(code, 16)),
  );
  return Uint8Array.from(binary, (character) => character.charCodeAt(0));
}
