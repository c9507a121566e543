/** Opens connections for one user. */
import { type Clock, systemClock } from "../../../lib/clock.ts";
import { fromBase64 } from "../../../lib/codec/base64.ts";
import { FlotillaError, reasonOf, shown } from "../../../lib/errors.ts";
import { consoleLogger } from "../../../lib/logger.ts";
import { onAbort } from "../../../lib/on_abort.ts";
import type { AssistantSettings } from "./contract.ts";
import { Line, lost, objectIn } from "./line.ts";

/** With this subprotocol, the token is the first message, and the node answers with the `userId`. */
const TOKEN_PROTOCOL = "flotilla.token";
/**
 * Is offered first. A server that uses `acceptor()` may select the first offer, whatever it is, and would hand the token
 * to the application as a message.
 */
const PLAIN_PROTOCOL = "flotilla.plain";
/** The time for getting a token, connecting and signing in, in ms. */
const DIAL_MS = 15_000;

export class Dialer {
  readonly #settings: () => AssistantSettings;
  /** The user, as the nodes name it and as the tokens do. A server that uses `acceptor()` tells no `userId`, and only a JWT has a `sub`. */
  readonly #user = new Map<"userId" | "sub", unknown>();
  #hasWarned = false;

  /** Without a `userId`, the first token decides who the user is. Throws `invalid-option`. */
  constructor(settings: () => AssistantSettings, userId: AssistantSettings["userId"]) {
    this.#recognize("userId", userId?.toString());
    this.#settings = settings;
    const { url = "/ws" } = settings();
    if (!/^((ws|http)s?:\/\/[^/]|\.{0,2}\/)/i.test(String(url))) {
      const rule = "url must be like wss://example.com/ws or /ws";
      throw new FlotillaError("invalid-option", `useAssistant() cannot connect to ${shown(url)}: ${rule}`);
    }
  }

  get clock(): Pick<Clock, "timer"> {
    return this.#settings().clock ?? systemClock;
  }

  /** Learns who the user is, with a connection only if the token does not say it. Rejects as `dial()` does. */
  async identify(signal: AbortSignal): Promise<void> {
    if (typeof this.#settings().token !== "function") return;
    await this.#inTime(signal, async (signal) => {
      const token = await this.#token(signal);
      if (token === undefined) return;
      const sub = subjectOf(token);
      if (sub === undefined || sub !== (this.#user.get("userId") ?? sub)) await this.#signIn(token, signal);
    });
  }

  /** Resolves with a line that closes when `signal` fires. Rejects with `closed`, or with `conflict` if the token is another user's. */
  dial(signal: AbortSignal): Promise<Line> {
    return this.#inTime(signal, async (signal) => {
      const token = await this.#token(signal);
      return token === undefined ? await this.#open(signal) : await this.#signIn(token, signal);
    });
  }

  /** Unless `work` resolves with a line, all its lines are closed. */
  async #inTime<Result>(
    signal: AbortSignal,
    work: (signal: AbortSignal) => Promise<Result>,
  ): Promise<Result> {
    const attempt = new AbortController(), timer = this.clock.timer(DIAL_MS, () => attempt.abort());
    const forget = onAbort(signal, () => attempt.abort());
    let result: Result | undefined;
    try {
      return result = await work(attempt.signal);
    } finally {
      timer.cancel();
      if (result === undefined) {
        forget();
        attempt.abort();
      }
    }
  }

  /** A function that returns nothing has failed. Connecting without its token could ask as an anonymous user. */
  async #token(signal: AbortSignal): Promise<string | undefined> {
    const { token: fetchToken } = this.#settings();
    if (fetchToken === undefined) return undefined;
    const late = new Promise<undefined>((resolve) => onAbort(signal, () => resolve(undefined)));
    const token: unknown = await Promise.race([(async () => await fetchToken?.())(), late]).catch(
      (thrown) => {
        if (!this.#hasWarned) {
          consoleLogger.warn("useAssistant() has got no token, and tries again", {
            reason: reasonOf(thrown),
          });
        }
        this.#hasWarned = true;
      },
    );
    if (typeof token !== "string" || token === "") throw lost();
    this.#recognize("sub", subjectOf(token));
    return token;
  }

  async #signIn(token: string, signal: AbortSignal): Promise<Line> {
    const line = await this.#open(signal, [PLAIN_PROTOCOL, TOKEN_PROTOCOL]);
    if (line.protocol !== TOKEN_PROTOCOL) {
      line.close();
      return await this.#open(signal, [], token);
    }
    line.send(token);
    const answer = await line.next(DIAL_MS);
    if (answer?.userId === undefined) throw lost();
    this.#recognize("userId", answer.userId);
    return line;
  }

  async #open(signal: AbortSignal, protocols: string[] = [], token?: string): Promise<Line> {
    if (signal.aborted) throw lost();
    const { url = "/ws", WebSocket: Socket = WebSocket } = this.#settings();
    const target = new URL(url, (globalThis as { location?: { href: string } }).location?.href);
    if (token !== undefined) target.searchParams.set("token", token);
    const line = new Line(new Socket(target.href.replace(/^http/, "ws"), protocols), this.clock, signal);
    if (await line.opened()) return line;
    throw lost();
  }

  #recognize(kind: "userId" | "sub", name: unknown): void {
    if (name === undefined) return;
    if (this.#user.has(kind) && this.#user.get(kind) !== name) {
      throw new FlotillaError("conflict", "the token is not that of the user who has begun the chat");
    }
    this.#user.set(kind, name);
  }
}

/** Returns the claim `sub`, unchecked, if the token is a JWT with one. */
function subjectOf(token: string): string | undefined {
  const bytes = fromBase64((token.split(".")[1] ?? "").replaceAll("-", "+").replaceAll("_", "/"));
  const sub = objectIn(new TextDecoder().decode(bytes))?.sub;
  return typeof sub === "string" || typeof sub === "number" ? String(sub) : undefined;
}
