/**
 * AI answers that survive a reload, a tunnel and a deploy. They are kept in logs.
 *
 * @example
 * ```ts
 * import { chatServer } from "flotilla/ai";
 *
 * const chat = chatServer({
 *   async respond({ messages, signal }) {
 *     const { stream } = streamText({ model, messages: await convertToModelMessages(messages), abortSignal: signal });
 *     return toUIMessageStream({ stream });
 *   },
 * });
 * await serve(cluster, { port: 8080, authenticate, ...chat });
 * ```
 * @module
 */
export { type ChatRequest, type ChatServer, chatServer, type ChatServerOptions } from "./chat_server.ts";
export {
  createResumableStreamContext,
  type ResumableStreamContext,
  type ResumableStreamOptions,
} from "./resumable.ts";
