/** The server for the AI SDK's `WebSocketChatTransport`. */
import type {
  UIMessage,
  UIMessageChunk,
  WebSocketChatTransportRequest,
  WebSocketChatTransportResponse,
  WebSocketChatTransportSendRequest,
} from "ai";
import type { Cluster } from "../../node/contract.ts";
import type { ClusterManager } from "../../node/manager.ts";
import type { Identity } from "../../server/gateway/options.ts";
import { describeThrown, FlotillaError, hasCode } from "../../lib/errors.ts";
import { consoleLogger, type Logger } from "../../lib/logger.ts";
import { callable, checkOptions, LOGGER_RULE, type OptionRules } from "../../lib/option_rules.ts";
import type { Log } from "../../store/log/contract.ts";
import { loadAi } from "../../lib/runtime/packages/ai.ts";
import { ChatAnswers, entriesFor, FOR_RESUMING, questionIdOf } from "./answers.ts";
import { TTL_RULE } from "./resumable.ts";
import { pipeUntilStopped } from "./stopping.ts";
import { isQuestionId, NOT_AVAILABLE, QUESTION_HEADER } from "./wire.ts";

const HOUR_MS = 3_600_000;
/** How many answers one connection may follow at once. */
const REQUESTS_MAX = 16;
/** How many chunks of an answer may be on their way to a client. */
const WINDOW = 64;
const REQUEST_ID_CHARACTERS_MAX = 128;

type ChatCluster = Pick<Cluster, "log" | "routeMessage"> & Partial<Pick<ClusterManager, "node">>;
type Verdict = boolean | { readonly refuse: string };

/** A question, as the transport has sent it. The messages have a valid form, but their content is the client's. */
export interface ChatRequest<Message extends UIMessage = UIMessage>
  extends Omit<WebSocketChatTransportSendRequest<Message>, "type" | "requestId"> {
  /** What `authenticate` has returned. */
  readonly identity: Identity & { readonly connectionId: string };
  /** Fires when the user stops the answer, on any node, or asks again in the same chat. Not when the page is closed. */
  readonly signal: AbortSignal;
}

/** The options of `chatServer()`. */
export interface ChatServerOptions<Message extends UIMessage = UIMessage> {
  /**
   * Decides whether a question is answered, before anything is kept for it. Returns true, false, or `{ refuse }` with a
   * reason for the user. Default: all are.
   */
  readonly allow?:
    | ((request: Omit<ChatRequest<Message>, "signal">) => Verdict | Promise<Verdict>)
    | undefined;
  /** Returns the answer, usually from `toUIMessageStream()`. */
  readonly respond: (
    request: ChatRequest<Message>,
  ) => ReadableStream<UIMessageChunk> | Promise<ReadableStream<UIMessageChunk>>;
  /** An answer is forgotten when nobody has used it for this many milliseconds. Default: an hour. */
  readonly ttlMs?: number | undefined;
  /** Is told why answers fail. Default: the console. */
  readonly logger?: Logger | undefined;
}

/** An option for `serve()`, `attach()` or `flotillaRoutes()`. */
export interface ChatServer {
  /** Resolves with false if the message is not one of the transport, so that the application can handle it. */
  onMessage(
    connectionId: string,
    data: string | Uint8Array,
    cluster: ChatCluster,
    identity: Identity,
  ): Promise<boolean>;
}

const RULES: OptionRules<ChatServerOptions> = {
  allow: [callable, "a function"],
  respond: [callable, "a function"],
  ttlMs: TTL_RULE,
  logger: LOGGER_RULE,
};

/** One `send` or `resume` request, for as long as its answer goes to the client. */
interface Turn {
  readonly log: Promise<Log | undefined>;
  readonly leaving: AbortController;
}

/**
 * Answers `useChat()` over a WebSocket. An answer goes on when its page is closed, and any node can resume or stop it.
 * Needs the npm package `ai`.
 *
 * @throws FlotillaError `invalid-option`
 */
export function chatServer<Message extends UIMessage = UIMessage>(
  options: ChatServerOptions<Message>,
): ChatServer {
  checkOptions<ChatServerOptions>(options, RULES);
  const { allow, respond, ttlMs = HOUR_MS, logger = consoleLogger } = options;
  if (respond === undefined) {
    throw new FlotillaError("invalid-option", "chatServer() needs the function respond");
  }
  /** By connection, and then by the id of the request. */
  const turns = new Map<string, Map<string, Turn>>();
  const report = (thrown: unknown): void =>
    logger.error("the answer in a chat failed", describeThrown(thrown));
  let ai: ReturnType<typeof loadAi> | undefined;

  async function begin(
    answers: ChatAnswers,
    request: Omit<ChatRequest<Message>, "signal">,
    questionId: string | undefined,
  ): Promise<Log> {
    const { log, writable } = await answers.begin(ttlMs, questionId), signal = log.stopped;
    const produce = async (): Promise<void> => {
      const answer = await respond({ ...request, signal });
      await pipeUntilStopped(answer.pipeThrough(entriesFor(request.messages)), writable, signal);
    };
    // Does nothing while the pipe has the stream. Before that, `respond` may be waiting for something else.
    const end = (): Promise<void> => writable.abort().catch(() => {});
    signal.addEventListener("abort", end);
    produce().catch((thrown) => {
      if (!signal.aborted) report(thrown);
      return end();
    });
    return log;
  }

  async function logFor(
    frame: Exclude<WebSocketChatTransportRequest<Message>, { type: "abort" }>,
    cluster: ChatCluster,
    identity: ChatRequest["identity"],
  ): Promise<Log | undefined> {
    const answers = await ChatAnswers.of(cluster, identity.userId, frame.id);
    const header = frame.headers[QUESTION_HEADER], questionId = isQuestionId(header) ? header : undefined;
    if (frame.type === "resume") return (await answers.latest(questionId))?.log;
    const existing = async (): Promise<Log | undefined> =>
      questionId === undefined ? undefined : (await answers.latest(questionId))?.log;
    const repeated = await existing();
    if (repeated !== undefined) return repeated;
    const { type: _type, requestId: _requestId, ...question } = frame;
    const verdict = allow === undefined || await allow({ ...question, identity });
    // The page may have repeated the question while `allow` was running.
    if (verdict === true) {
      return allow && await existing() || await begin(answers, { ...question, identity }, questionId);
    }
    throw new FlotillaError("unauthorized", (verdict && verdict.refuse) || "You may not ask this.");
  }

  return {
    async onMessage(connectionId, data, cluster, identity) {
      const value = frameIn(data);
      if (value === undefined) return false;
      // The transport ends its answers at a message that is not one of its frames.
      cluster.node?.channels.addressedOnly(connectionId);
      const { requestId } = value, own = turns.get(connectionId) ?? new Map<string, Turn>();
      const send = (text: string): Promise<boolean> => cluster.routeMessage(connectionId, text);
      const fail = (errorText: string): Promise<boolean> =>
        send(JSON.stringify({ type: "error", requestId, errorText } satisfies WebSocketChatTransportResponse))
          .catch(() => false).then(() => true);
      const checked = await (await (ai ??= loadAi())).safeValidateWebSocketChatTransportRequest<Message>({
        value,
      });
      if (!checked.success) return await fail(checked.error.message);
      const frame = checked.data;
      if (frame.type === "abort") {
        own.get(requestId)?.leaving.abort();
        await own.get(requestId)?.log.then((log) => log?.stop().catch(report), () => {});
        return true;
      }
      if (own.has(requestId) || own.size >= REQUESTS_MAX) {
        return await fail("Too many answers are open at once.");
      }
      const turn = {
        log: logFor(frame, cluster, { ...identity, connectionId }),
        leaving: new AbortController(),
      };
      turns.set(connectionId, own.set(requestId, turn));
      const known = frame.type === "resume" ? frame.lastSequence ?? -1 : undefined;
      void relay(turn, requestId, known, send).catch(async (thrown) => {
        if (turn.leaving.signal.aborted || hasCode(thrown, "not-running")) return;
        if (hasCode(thrown, "unauthorized")) return void await fail(thrown.message);
        if (!hasCode(thrown, "producer-failed")) report(thrown);
        await fail(
          hasCode(thrown, "producer-failed") ? "The answer has failed." : NOT_AVAILABLE,
        );
      }).finally(() => {
        own.delete(requestId);
        if (own.size === 0 && turns.get(connectionId) === own) turns.delete(connectionId);
      });
      // Makes a shutdown wait until the answer has begun, and a client wait with its next request.
      await turn.log.catch(() => {});
      return true;
    },
  };
}

/** Sends the chunks after the sequence `known`, until the answer ends or the client is gone. Without `known`, the page has asked the question. */
async function relay(
  turn: Turn,
  requestId: string,
  known: number | undefined,
  send: (text: string) => Promise<boolean>,
): Promise<void> {
  const log = await turn.log, frameOf = (type: string): string => JSON.stringify({ type, requestId });
  if (log === undefined) return void await send(frameOf("no-active"));
  if (!await send(JSON.stringify({ type: "start", requestId, questionId: questionIdOf(log) }))) return;
  const sent: Promise<unknown>[] = [], lost = new AbortController();
  let sequence = -1;
  try {
    for await (const { data } of log.read({ signal: AbortSignal.any([turn.leaving.signal, lost.signal]) })) {
      const isEarlier = (data as string).startsWith(FOR_RESUMING);
      if ((isEarlier && known === undefined) || ++sequence <= (known ?? -1)) continue;
      const frame = `${frameOf("chunk").slice(0, -1)},"sequence":${sequence},${
        isEarlier ? '"isEarlier":true,' : ""
      }"chunk":${data.slice(isEarlier ? 1 : 0)}}`;
      sent.push(
        send(frame).then((hasArrived) => hasArrived || lost.abort(null), (thrown) => lost.abort(thrown)),
      );
      if (sent.length >= WINDOW) await sent.shift();
    }
    await Promise.all(sent);
  } catch (thrown) {
    if (!lost.signal.aborted) throw thrown;
  }
  if (lost.signal.reason) throw lost.signal.reason;
  // A client that is only too slow must not wait for ever.
  await send(frameOf(lost.signal.aborted ? "error" : "end"));
}

/** Returns the frame if the message is meant for a chat server, valid or not. */
function frameIn(data: string | Uint8Array): { readonly requestId: string } | undefined {
  try {
    const frame = JSON.parse(typeof data === "string" ? data : "");
    const isFrame = ["send", "resume", "abort"].includes(frame.type) && typeof frame.requestId === "string";
    return isFrame && frame.requestId.length <= REQUEST_ID_CHARACTERS_MAX ? frame : undefined;
  } catch {
    return undefined;
  }
}
