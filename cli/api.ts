import { shown } from "../src/lib/errors.ts";
import { EXIT, Failure } from "./terminal.ts";

const ANSWER_MS = 30_000;

interface Ask {
  readonly method?: string;
  readonly query?: Readonly<Record<string, string | number | undefined>>;
  readonly body?: string | Uint8Array<ArrayBuffer> | ReadableStream<Uint8Array>;
  readonly type?: string;
  readonly headers?: Readonly<Record<string, string>>;
  /** Whether the request may take any time. */
  readonly isLong?: boolean;
}

/** The HTTP API of one node. Each method rejects with a `Failure`. */
export class Api {
  readonly url: string;
  readonly #token: string;

  /** Takes the URL in all forms in which users have it at hand: for clients, for the console, or without a scheme. */
  constructor(url: string, token = "") {
    const text = url.trim().replace(/^ws(s?):/i, "http$1:"),
      parsed = URL.parse(text.includes("://") ? text : `http://${text}`);
    if (parsed === null || !/^https?:$/.test(parsed.protocol)) {
      throw new Failure(EXIT.usage, `--url must be like http://127.0.0.1:8080, not ${shown(url)}`);
    }
    this.url = parsed.origin + parsed.pathname.replace(/(\/(ws|api|console))?\/*$/, "");
    this.#token = token.trim().replace(/^bearer +/i, "");
    if (!/^[!-~]*$/.test(this.#token)) {
      throw new Failure(EXIT.usage, "--token must be ASCII text without spaces");
    }
  }

  /** Resolves with the answer as JSON, also if it reports that a delivery has failed. */
  async json<Answer>(path: string, ask?: Ask): Promise<Answer> {
    return await (await this.fetch(path, ask)).json().catch(() => Promise.reject(this.#notANode())) as Answer;
  }

  async fetch(
    path: string,
    { method = "GET", query = {}, body, type, headers: more, isLong }: Ask = {},
  ): Promise<Response> {
    const search = new URLSearchParams(
      Object.entries(query).flatMap(([name, value]): [string, string][] =>
        value === undefined ? [] : [[name, `${value}`]]
      ),
    );
    const headers = {
      ...more,
      ...this.#token && { authorization: `Bearer ${this.#token}` },
      ...type && { "content-type": type },
    };
    const init = {
      method,
      headers,
      body,
      duplex: "half",
      redirect: "error",
      // Bun has a timeout of its own.
      timeout: false,
      signal: isLong ? null : AbortSignal.timeout(ANSWER_MS),
    };
    const response = await fetch(
      `${this.url}${path}${search.size > 0 ? "?" : ""}${search}`,
      init as RequestInit,
    ).catch(() => {
      throw new Failure(
        EXIT.unreachable,
        `No node answers at ${this.url}. Name one with --url or FLOTILLA_URL.`,
      );
    });
    if (response.ok) return response;
    const text = await response.text().catch(() => ""), { error, outcome } = parsed(text);
    if (outcome !== undefined) return new Response(text);
    if (response.status === 401) {
      const problem = this.#token ? "does not accept this token" : "needs its API token";
      throw new Failure(
        EXIT.unauthorized,
        `The node at ${this.url} ${problem}. Give it with --token or FLOTILLA_API_TOKEN.`,
      );
    }
    if (error?.message === undefined) throw this.#notANode();
    if (error.reason === "unknown-route") {
      throw new Failure(
        EXIT.failed,
        `The node at ${this.url} runs an older version of Flotilla, which cannot do this.`,
      );
    }
    throw new Failure(
      response.status === 403 ? EXIT.unauthorized : response.status === 400 ? EXIT.usage : EXIT.failed,
      error.message,
    );
  }

  #notANode(): Failure {
    return new Failure(
      EXIT.unreachable,
      `${this.url} does not answer like a node. With attach(), add its apiPath to --url.`,
    );
  }
}

function parsed(
  text: string,
): { readonly error?: { readonly message?: string; readonly reason?: string }; readonly outcome?: string } {
  try {
    return Object(JSON.parse(text));
  } catch {
    return {};
  }
}

/** Encodes a name as one part of a path. */
export function part(name: string): string {
  if (/^\.{0,2}$/.test(name)) throw new Failure(EXIT.usage, `${shown(name)} is not a valid name`);
  return encodeURIComponent(name);
}
