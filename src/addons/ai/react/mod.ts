"use client";
/**
 * The page for `chatServer()`. Needs the npm packages `react`, `ai` and `@ai-sdk/react`.
 *
 * @example
 * ```ts
 * import { useAssistant } from "flotilla/ai/react";
 *
 * const { messages, sendMessage, stop } = useAssistant({ id: "chat-1", userId: "ann", token: freshToken });
 * ```
 * @module
 */
import { Chat, useChat } from "@ai-sdk/react";
import type { UIMessage } from "ai";
import { useEffect, useInsertionEffect, useMemo, useRef, useSyncExternalStore } from "react";
import type { Assistant, AssistantOptions } from "./contract.ts";
import { Conversation } from "./conversation.ts";

export type * from "./contract.ts";

/**
 * Is `useChat()` of the AI SDK, with answers that go on after a reload or a lost connection. A change of `id`, `userId`
 * or `url`, and a `token` that becomes null, begin a new chat.
 *
 * @throws FlotillaError `invalid-option`
 */
export function useAssistant<Message extends UIMessage = UIMessage>(
  options: AssistantOptions<Message>,
): Assistant<Message> {
  const { id, userId, token, url, throttle = 0 } = options;
  const conversation = useMemo(() => new Conversation(options, (init) => new Chat(init)), [
    id,
    userId,
    token === null,
    String(url),
  ]);
  const committed = useRef(conversation);
  useInsertionEffect(() => {
    conversation.options = options;
    committed.current.passTo(conversation);
    committed.current = conversation;
  });
  const { chat, progress } = useSyncExternalStore(
    conversation.subscribe,
    () => conversation.state,
    () => conversation.firstState,
  );
  const helpers = useChat({ chat, throttle });
  useEffect(() => conversation.hold(), [conversation]);
  // While it resumes, the `Chat` keeps its earlier status until a node has answered.
  const isWaiting = progress !== "idle" && helpers.status !== "streaming";
  const status = isWaiting ? "submitted" : helpers.status;
  return {
    ...helpers,
    status,
    error: isWaiting ? undefined : helpers.error,
    isUnanswered: status === "ready" && helpers.messages.at(-1)?.role === "user",
    isReconnecting: progress === "reconnecting",
  };
}
