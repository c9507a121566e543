/** The state behind `useAssistant()`: one `Chat`, which is replaced when the token turns out to be another user's. */
import type { Chat } from "@ai-sdk/react";
import type { ChatInit, UIMessage } from "ai";
import { FlotillaError, shown } from "../../../lib/errors.ts";
import type { AssistantOptions } from "./contract.ts";
import { AssistantTransport, type Progress } from "./transport.ts";

export interface ConversationState<Message extends UIMessage> {
  readonly chat: Chat<Message>;
  readonly progress: Progress;
}

type Page = Partial<Record<"window" | "document", EventTarget & { readonly visibilityState?: string }>>;

export class Conversation<Message extends UIMessage> {
  /** Those of the latest render. */
  options: AssistantOptions<Message>;
  state: ConversationState<Message>;
  /** What a server renders, which knows no open answer. */
  readonly firstState: ConversationState<Message>;
  readonly #makeChat: (init: ChatInit<Message>) => Chat<Message>;
  readonly #listeners = new Set<() => void>();
  #transport!: AssistantTransport<Message>;
  #holds = 0;
  #hasLeft = false;
  /** The conversation that has taken this one's place at the first sign-in. */
  #next: Conversation<Message> | undefined;

  /** Has no effects, because React may discard it. Throws `invalid-option`. */
  constructor(options: AssistantOptions<Message>, makeChat: (init: ChatInit<Message>) => Chat<Message>) {
    const { id, token } = options;
    if (typeof id !== "string" || id === "") {
      throw new FlotillaError(
        "invalid-option",
        `useAssistant() needs the chat's id as text, not ${shown(id)}`,
      );
    }
    if (typeof (token ?? makeChat) !== "function") {
      const rule = "pass a function that returns it, such as () => token";
      throw new FlotillaError("invalid-option", `useAssistant() cannot take the token itself: ${rule}`);
    }
    this.options = options;
    this.#makeChat = makeChat;
    const chat = this.#begin(options.messages ?? [], options.userId);
    this.firstState = { chat, progress: "idle" };
    this.state = this.#transport.hasOpenAnswer ? { chat, progress: "following" } : this.firstState;
  }

  readonly subscribe = (listener: () => void): () => void => {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  };

  /** Keeps the conversation going until the returned function is called. */
  hold(): () => void {
    const { window, document } = globalThis as Page;
    const wake = (): void => this.#wake();
    const wakeIfVisible = (): void => void (document?.visibilityState === "hidden" || wake());
    const events = [
      [window, "online", wake],
      [window, "offline", wake],
      [document, "visibilitychange", wakeIfVisible],
    ] as const;
    // React Native has a `window` without events.
    for (const [target, name, listener] of events) target?.addEventListener?.(name, listener);
    if (this.#holds++ === 0) {
      this.#hasLeft = false;
      this.#wake(this.options.resume);
    }
    return () => {
      for (const [target, name, listener] of events) target?.removeEventListener?.(name, listener);
      // StrictMode holds again at once.
      queueMicrotask(() => {
        if (--this.#holds > 0) return;
        this.#hasLeft = true;
        this.#transport.leave();
      });
    };
  }

  /** Must be called when `next` takes this one's place. The functions of earlier renders outlive a first sign-in. */
  passTo(next: Conversation<Message>): void {
    const { id, url, token, userId } = this.options;
    const later = next.options;
    const isSameChat = next !== this && id === later.id && String(url) === String(later.url);
    const isSameUser = (userId ?? later.userId) === later.userId && (token === null || later.token !== null);
    if (isSameChat && isSameUser) this.#next = next;
  }

  #wake(wantsLatest = false): void {
    this.#transport.wake();
    if (this.#transport.hasOpenAnswer || (wantsLatest && this.options.token !== null)) {
      void this.state.chat.resumeStream();
    }
    this.#publish(this.state.chat);
  }

  #begin(messages: Message[], userId?: AssistantOptions<Message>["userId"]): Chat<Message> {
    const transport: AssistantTransport<Message> = new AssistantTransport<Message>(
      () => this.options,
      userId,
      {
        progressed: () => this.#publish(this.state.chat),
        otherUser: (asked) => {
          transport.leave();
          this.#publish(this.#begin([]));
          this.#transport.wake();
          this.options.onUserChange?.();
          // A queued question may be the earlier user's.
          if (this.options.experimental_queue) return;
          const question = asked?.messages.at(-1);
          if (
            asked?.trigger !== "submit-message" || asked.messageId !== undefined || question?.role !== "user"
          ) return;
          const { headers = {}, body = {}, metadata } = asked;
          this.state.chat.messages = [question];
          void this.state.chat.sendMessage(undefined, { headers, body, metadata });
        },
      },
    );
    this.#transport = transport;
    // The callbacks of the page must not hear of a chat that it no longer shows.
    const current = (): AssistantOptions<Message> | undefined =>
      this.#transport === transport && !this.#hasLeft ? this.options : undefined;
    const chat = this.#makeChat({
      ...this.options,
      messages,
      transport,
      onToolCall: (call) => current()?.onToolCall?.(call),
      onData: (part) => current()?.onData?.(part),
      onFinish: (result) => current()?.onFinish?.(result),
      onError: (error) => current()?.onError?.(error),
      sendAutomaticallyWhen: (state) => current()?.sendAutomaticallyWhen?.(state) ?? false,
    });
    const { sendMessage, regenerate, resumeStream, stop } = chat;
    const successor = (): Chat<Message> | undefined =>
      this.#transport === transport ? this.#next?.firstState.chat : undefined;
    // The `Chat` would drop the question without a word.
    const demandShown = (): void => {
      if (current() !== undefined) return;
      const why =
        "the page has left this chat, or its user has signed out; call the function of the latest render";
      throw new FlotillaError("closed", `cannot ask in the chat ${shown(chat.id)}: ${why}`);
    };
    chat.sendMessage = async (...args) => {
      if (successor() === undefined) demandShown();
      await (successor()?.sendMessage ?? sendMessage)(...args);
    };
    chat.regenerate = async (options) => {
      if (successor() === undefined) demandShown();
      await (successor()?.regenerate ?? regenerate)(options);
    };
    chat.stop = () => (successor()?.stop ?? stop)();
    chat.resumeStream = async (options) => {
      // The `Chat` would abort the request that is under way, which means a stop.
      if (transport.progress === "idle") await (successor()?.resumeStream ?? resumeStream)(options);
    };
    return chat;
  }

  #publish(chat: Chat<Message>): void {
    const { progress } = this.#transport;
    if (chat === this.state.chat && progress === this.state.progress) return;
    this.state = { chat, progress };
    for (const listener of this.#listeners) listener();
  }
}
