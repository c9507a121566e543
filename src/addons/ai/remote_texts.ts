/** Reaches the logs of a cluster by the Durable Streams protocol, from a process that is not a node. */
import { type Clock, every, sleep } from "../../lib/clock.ts";
import { FlotillaError, knownErrorCode, reasonOf, shown } from "../../lib/errors.ts";
import type { KeptTexts } from "./texts.ts";

const TYPE = "text/plain; charset=utf-8";
/** The log fails when its producer has been silent for so many seconds. */
const HOLD_S = 10;
const RENEW_MS = 2_500;
/** How long a request is repeated while no node answers, the pause between attempts, and the time for one, in ms. */
const PATIENCE_MS = 30_000;
const RETRY_MS = 250;
const WRITE_MS = 5_000;
const READ_MS = 25_000;
/** The source waits while so many characters wait for the request before them. */
const BATCH_CHARACTERS = 65_536;

interface Answer {
  readonly status: number;
  readonly headers: Headers;
  readonly body: ArrayBuffer;
}

interface Ask {
  readonly query?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string;
  readonly signal?: AbortSignal;
  /** The status of an error that is an answer. */
  readonly expected?: number;
}

export class RemoteTexts implements KeptTexts {
  readonly #base: string;
  readonly #token: string | undefined;
  readonly #ttlMs: number;
  readonly #clock: Clock;

  /** `base` is the URL below which the logs are served. */
  constructor(base: string, token: string | undefined, ttlMs: number, clock: Clock) {
    this.#base = base;
    this.#token = token;
    this.#ttlMs = ttlMs;
    this.#clock = clock;
  }

  async state(name: string): Promise<"open" | "closed" | "failed" | undefined> {
    const { status, headers } = await this.#ask("HEAD", name, { expected: 404 });
    if (status === 404) return undefined;
    return headers.has("flotilla-failure") ? "failed" : headers.has("stream-closed") ? "closed" : "open";
  }

  async create(name: string): Promise<WritableStream<string> | undefined> {
    const headers = { "content-type": TYPE, "stream-ttl": `${Math.ceil(this.#ttlMs / 1_000)}` };
    const { status } = await this.#ask("PUT", name, { headers, expected: 409 });
    return status === 201 ? this.#writable(name) : undefined;
  }

  delete(name: string): Promise<unknown> {
    return this.#ask("DELETE", name, { expected: 404 });
  }

  async *read(name: string, signal: AbortSignal): AsyncGenerator<string, void> {
    const decoder = new TextDecoder("utf-8", { ignoreBOM: true });
    for (let offset = "-1", cursor = "";;) {
      const query = `?${new URLSearchParams({ live: "long-poll", offset, cursor })}`;
      const { headers, body } = await this.#ask("GET", name, { query, signal });
      yield decoder.decode(body, { stream: true });
      const failure = headers.get("flotilla-failure");
      if (failure !== null) {
        throw new FlotillaError(
          "producer-failed",
          `the log ${shown(name)} has failed: ${decodeURIComponent(failure)}`,
        );
      }
      if (headers.has("stream-closed")) return;
      offset = headers.get("stream-next-offset") ?? offset;
      cursor = headers.get("stream-cursor") ?? "";
    }
  }

  /** Has one request in flight. What is written meanwhile goes into the next one. */
  #writable(name: string): WritableStream<string> {
    const producer = { "producer-id": crypto.randomUUID(), "producer-epoch": "0", "content-type": TYPE };
    let waiting = "", sequence = 0, isPlanned = false, latest: Promise<unknown> = Promise.resolve();
    const flush = (more?: Record<string, string>): Promise<unknown> => {
      if (isPlanned && more === undefined) return latest;
      isPlanned = true;
      latest = latest.then(() => {
        const body = waiting;
        const headers = {
          ...producer,
          "producer-seq": `${sequence++}`,
          "flotilla-hold": `${HOLD_S}`,
          ...more,
        };
        [waiting, isPlanned] = ["", false];
        return this.#ask("POST", name, { headers, body });
      });
      latest.catch(() => renewals.cancel());
      return latest;
    };
    const renewals = every(this.#clock, RENEW_MS, flush);
    const end = async (headers: Record<string, string>): Promise<void> => {
      renewals.cancel();
      await flush(headers);
    };
    void flush();
    return new WritableStream({
      async write(text) {
        waiting += text;
        const flushed = flush();
        if (waiting.length >= BATCH_CHARACTERS) await flushed;
      },
      close: () => end({ "stream-closed": "true" }),
      abort: () => end({ "flotilla-failure": "its source has ended with an error" }),
    });
  }

  /** Repeats the request while the cluster is out of reach. The producer's headers make that safe for appends. */
  async #ask(
    method: string,
    name: string,
    { query = "", headers, body, signal, expected }: Ask,
  ): Promise<Answer> {
    const url = `${this.#base}/${name.split("/").map(encodeURIComponent).join("/")}${query}`;
    const action = `cannot use the log ${shown(name)} at ${shown(this.#base)}`;
    const init = {
      method,
      body: body ?? null,
      headers: { ...headers, ...this.#token !== undefined && { authorization: `Bearer ${this.#token}` } },
      // Next.js would otherwise keep the responses.
      cache: "no-store" as const,
    };
    for (let deadline: number | undefined;; await sleep(this.#clock, RETRY_MS)) {
      const timeout = AbortSignal.timeout(method === "GET" ? READ_MS : WRITE_MS);
      let answer: Answer | undefined, problem = "";
      try {
        const response = await fetch(url, {
          ...init,
          signal: signal ? AbortSignal.any([signal, timeout]) : timeout,
        });
        answer = { status: response.status, headers: response.headers, body: await response.arrayBuffer() };
      } catch (thrown) {
        if (signal?.aborted) throw new FlotillaError("aborted", `${action}: the reader has left`);
        problem = reasonOf(thrown);
      }
      if (answer !== undefined && (answer.status < 300 || answer.status === expected)) return answer;
      if (answer !== undefined && ![429, 502, 503, 504].includes(answer.status)) {
        throw errorOf(action, answer);
      }
      if (this.#clock.now() < (deadline ??= this.#clock.now() + PATIENCE_MS)) continue;
      throw answer === undefined
        ? new FlotillaError("unavailable", `${action}: ${problem}`)
        : errorOf(action, answer);
    }
  }
}

function errorOf(action: string, { status, body }: Answer): FlotillaError {
  try {
    const { error: { code, message, reason } } = JSON.parse(new TextDecoder().decode(body));
    return new FlotillaError(knownErrorCode(code), `${action}: ${message}`, { reason });
  } catch {
    const isRefused = status === 401 || status === 403;
    const why = isRefused ? "the token may not do this" : `the answer has the status ${status}`;
    return new FlotillaError(isRefused ? "unauthorized" : "unavailable", `${action}: ${why}`);
  }
}
