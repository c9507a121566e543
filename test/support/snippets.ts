/** Reads the code examples in the user documentation. Tests check and run these examples. */
import { filesUnder, textOf } from "./source.ts";

/** A code block of a Markdown file. */
export interface Snippet {
  /** The path of the Markdown file in the repository. */
  readonly file: string;
  readonly language: string;
  /** The line number at which the code begins. */
  readonly line: number;
  readonly code: string;
}

/** Returns all code blocks in the user documentation. */
export function userSnippets(): Snippet[] {
  return filesUnder(["README.md", "SECURITY.md", "docs", "examples/recipes", "src/addons/query"], [".md"])
    .flatMap((file) => {
      const text = textOf(file);
      return [...text.matchAll(/^```(\w+)\n(.*?)^```$/gms)].map((
        { index, 1: language = "", 2: code = "" },
      ) => ({
        file,
        language,
        line: text.slice(0, index).split("\n").length + 1,
        code,
      }));
    });
}

/** Returns the code block of `page` at zero-based `index`, counting only blocks in the language `wanted`. */
export function readmeSnippet(wanted: string, index: number, page = "README.md"): string {
  const found = userSnippets().filter(({ file, language }) => file === page && language === wanted);
  const snippet = found[index];
  if (snippet === undefined) throw new Error(`${page} has only ${found.length} code blocks in ${wanted}`);
  return snippet.code;
}

/** Returns the first code block of `page` that contains `text`. */
export function snippetWith(page: string, text: string): string {
  const found = userSnippets().find(({ file, code }) => file === page && code.includes(text));
  if (found === undefined) throw new Error(`${page} has no code block with ${text}`);
  return found.code;
}

/** The functions of the package that the snippets use without importing them. */
const FUNCTIONS = [
  "acceptor",
  "attach",
  "bunSockets",
  "createCluster",
  "flotillaRoutes",
  "serve",
  "silentLogger",
];

/** Type declarations for the names that snippets use but do not define, such as `cluster` and `client`. */
export const SNIPPET_NAMES: string = `import type * as flotilla from "flotilla";
declare global {
  ${FUNCTIONS.map((name) => `const ${name}: typeof flotilla.${name};`).join("\n  ")}
  const connectionId: string;
  const cluster: flotilla.ServableCluster;
  const client: flotilla.FlotillaClient;
  const authenticate: NonNullable<flotilla.RouteOptions["authenticate"]>;
  const onMessage: NonNullable<flotilla.RouteOptions["onMessage"]>;

  const hostname: typeof import("node:os").hostname;
  const openAsBlob: typeof import("node:fs").openAsBlob;
  const webSocketServer: {
    on(
      name: "connection",
      listener: (socket: flotilla.ServerWebSocket, request: flotilla.Handshake) => void,
    ): unknown;
  };
  function express(): { listen(port: number): import("node:http").Server };

  const secret: string, url: string, tokenOfMonitor: string, tokenOfBackend: string;
  const model: import("ai").LanguageModel;
  const readable: ReadableStream<Uint8Array<ArrayBuffer>>;
  function askModel(question: string, signal: AbortSignal): Promise<AsyncIterable<{ text: string }>>;
  function charge(account: string, options: { idempotencyKey: string }): Promise<void>;
  const token: string;
  function mayEdit(userId: string, name: string): Promise<boolean>;
  function removeFromWorkspace(userId: string, workspace: string): Promise<void>;
  function fetchState(name: string): Promise<Uint8Array | undefined>;
  function storeState(name: string, state: Uint8Array): Promise<void>;
  function userOf(token: string | null): Promise<{ name: string } | undefined>;
  function isMember(userId: string | undefined, channel: string): Promise<boolean>;
  function showAll(texts: readonly (string | null)[]): void;
  function answerOf(connectionId: string, question: string | Uint8Array): Promise<string>;
  function freshToken(): Promise<string>;
  function runNightlyJob(options: { signal: AbortSignal; fencingToken: number }): Promise<void>;
  function saveOnce(id: string, channel: string, userId: string | null, data: unknown): Promise<void>;
  function show(message: string | Uint8Array): void;
  function draw(bytes: number, totalBytes: number | null): void;
  function save(metadata: unknown, content: Uint8Array): void;
}
`;
