/** The types of `flotilla/ai/react`. */
import type { UseChatHelpers } from "@ai-sdk/react";
import type { ChatInit, UIMessage } from "ai";
import type { Clock } from "../../../lib/clock.ts";

/** The options that `useAssistant()` adds to those of `useChat()`, or changes. */
export interface AssistantSettings {
  /** The id of the chat. It must stay the same across reloads. */
  readonly id: string;
  /**
   * Who is signed in, as the server names the user. The `messages` are never sent as anybody else. A change begins a new
   * chat at once, with the `messages` that are given then.
   */
  readonly userId?: string | number | null | undefined;
  /** Is called for each connection, and again if it fails. With null, nothing connects. Default: no token, as with cookies. */
  readonly token?: (() => string | null | undefined | Promise<string | null | undefined>) | null | undefined;
  /** The address of the nodes. A path is taken from the page's host. Default `/ws`. */
  readonly url?: string | URL | undefined;
  /** Whether to fetch the chat's latest answer at the start, even if this tab has not asked for it. Default false. */
  readonly resume?: boolean | undefined;
  /** The shortest time between two renders of an answer, in milliseconds. Default: none. */
  readonly throttle?: number | undefined;
  /** Is called when the chat was emptied because another user has signed in, although `userId` has not changed. */
  readonly onUserChange?: (() => void) | undefined;
  /** The WebSocket class to use. Default: the global one. */
  readonly WebSocket?: typeof WebSocket | undefined;
  /** For tests. Default: the runtime's clock. */
  readonly clock?: Pick<Clock, "timer"> | undefined;
}

/** The options of `useAssistant()`. */
export interface AssistantOptions<Message extends UIMessage = UIMessage>
  extends AssistantSettings, Omit<ChatInit<Message>, "id" | "transport"> {}

/** What `useAssistant()` returns: all that `useChat()` does, and two flags. */
export type Assistant<Message extends UIMessage = UIMessage> = UseChatHelpers<Message> & {
  /** Whether the last message is a question, and nothing is under way. Offer `regenerate()` then. */
  readonly isUnanswered: boolean;
  /** Whether a question or an answer waits for a connection. It goes on by itself. */
  readonly isReconnecting: boolean;
};
