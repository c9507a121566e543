/** The HTTP API of the node that has served this page. */
import { useEffect, useState } from "preact/hooks";
import { linesOf } from "../src/lib/codec/json_lines.ts";

const ANSWER_MS = 15_000;

export class ApiError extends Error {
  /** 0 if the node has not answered. */
  readonly status: number;

  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }
}

export const part: (name: string) => string = encodeURIComponent;

/** The token is kept for this tab only. */
export function setToken(token: string): void {
  sessionStorage.setItem("flotilla-token", token.trim().replace(/^bearer +/i, ""));
}

export function token(): string {
  return sessionStorage.getItem("flotilla-token") ?? "";
}

/** Resolves with JSON, or with text if the answer is none. A failed delivery is an answer, too. */
export async function ask<Answer>(path: string, method = "GET", body?: string): Promise<Answer> {
  const headers: Record<string, string> = body === undefined ? {} : { "content-type": "text/plain" };
  return await answerOf(
    await request(path, headers, { method, body, signal: AbortSignal.timeout(ANSWER_MS) }),
  );
}

/** Posts a request that may take any time, and that reports its progress in lines of JSON. */
export async function askWithProgress<Answer, Progress>(
  path: string,
  onProgress: (progress: Progress) => void,
): Promise<Answer> {
  const response = await request(path, { accept: "application/x-ndjson" }, { method: "POST" });
  if (!response.ok) return await answerOf(response);
  for await (
    const { progress, result, error } of linesOf<{ progress?: Progress; result?: Answer; error?: Error }>(
      response,
    )
  ) {
    if (result !== undefined) return result;
    if (error !== undefined) throw new ApiError(500, error.message);
    if (progress !== undefined) onProgress(progress);
  }
  throw new ApiError(0, "The connection was lost before the end. Try again.");
}

async function request(path: string, more: Record<string, string>, init: RequestInit): Promise<Response> {
  if (!/^[!-~]*$/.test(token())) throw new ApiError(401, "");
  const headers = { ...token() && { authorization: `Bearer ${token()}` }, ...more };
  return await fetch(`api/${path}`, { ...init, headers, cache: "no-store" })
    .catch(() =>
      Promise.reject(new ApiError(0, "This node does not answer. Open the console of another one."))
    );
}

async function answerOf<Answer>(response: Response): Promise<Answer> {
  const answer =
    await (response.headers.get("content-type")?.includes("json") ? response.json() : response.text());
  if (response.ok || answer.outcome !== undefined) return answer;
  const message: string = answer.error?.message ?? `The answer has the status ${response.status}.`;
  throw new ApiError(
    response.status,
    answer.error?.reason === "unknown-route" ? "This node runs an older version of Flotilla." : message,
  );
}

export interface Loaded<Answer> {
  readonly answer?: Answer;
  readonly error?: ApiError;
}

/** Loads `path`, and again `pauseMs` after each answer while the page is visible. After an error, the last answer stays. */
export function usePolled<Answer>(
  path: string,
  pauseMs = 2_000,
  onAnswer?: (answer: Answer) => void,
): Loaded<Answer> & { reload(): void } {
  const [reloads, setReloads] = useState(0);
  const [state, setState] = useState<Loaded<Answer> & { path?: string }>({});
  useEffect(() => {
    let timer: ReturnType<typeof setTimeout> | undefined, isWanted = true;
    const load = async (): Promise<void> => {
      const result = document.hidden
        ? undefined
        : await ask<Answer>(path).then((answer) => ({ answer }), (error: ApiError) => ({ error }));
      if (!isWanted) return;
      if (result && "answer" in result) {
        onAnswer?.(result.answer);
        setState({ path, ...result });
      } else if (result) {
        setState((old) => ({
          path,
          answer: old.path === path && result.error.status !== 404 ? old.answer : undefined,
          ...result,
        }));
      }
      // Asking again with a wrong token would only add to the node's refusals. What is unsupported stays so.
      if (!(result && "error" in result && [401, 501].includes(result.error.status))) {
        timer = setTimeout(load, pauseMs);
      }
    };
    void load();
    return () => (isWanted = false, clearTimeout(timer));
  }, [path, reloads]);
  return { ...state.path === path && state, reload: () => setReloads((old) => old + 1) };
}
