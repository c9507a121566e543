/** A transport for the AI SDK's `Chat`, for one chat of one user. Its streams outlast their connections. */
import type { ChatRequestOptions, ChatTransport, UIMessage, UIMessageChunk } from "ai";
import { hex } from "../../../lib/bytes.ts";
import { FlotillaError, hasCode } from "../../../lib/errors.ts";
import { onAbort } from "../../../lib/on_abort.ts";
import { systemRandom } from "../../../lib/random.ts";
import { Answer, type AnswerRequest } from "./answer.ts";
import type { AssistantSettings } from "./contract.ts";
import { Dialer } from "./dialer.ts";
import { NoteKeeper } from "./note.ts";

export type Progress = "idle" | "following" | "reconnecting";
type Sending<Message extends UIMessage> = Parameters<ChatTransport<Message>["sendMessages"]>[0];
type Resuming = Parameters<ChatTransport<UIMessage>["reconnectToStream"]>[0];

export interface TransportListener<Message extends UIMessage> {
  progressed(): void;
  /** `asked` is a question that the other user has just asked. */
  otherUser(asked?: Sending<Message>): void;
}

interface Followed {
  readonly answer: Answer;
  readonly stream: ReadableStream<UIMessageChunk>;
  /** Resolves with false if there is no answer. */
  readonly started: Promise<boolean>;
  /** Ends the stream, so that the `Chat` takes it as stopped. */
  cut(): void;
}

export class AssistantTransport<Message extends UIMessage> implements ChatTransport<Message> {
  readonly resumeStreamIsReplay = true;
  progress: Progress = "idle";
  readonly #settings: () => AssistantSettings;
  readonly #listener: TransportListener<Message>;
  readonly #dialer: Dialer;
  readonly #notes: NoteKeeper;
  /** The answer that the page shows, and those that are being stopped. */
  readonly #answers = new Set<Answer>();
  #shown: Followed | undefined;
  #life = new AbortController();

  constructor(
    settings: () => AssistantSettings,
    userId: AssistantSettings["userId"],
    listener: TransportListener<Message>,
  ) {
    this.#settings = settings;
    this.#listener = listener;
    this.#dialer = new Dialer(settings, userId);
    this.#notes = new NoteKeeper(settings());
  }

  /** Whether this tab has not seen the end of its last answer. */
  get hasOpenAnswer(): boolean {
    return this.#settings().token !== null && this.#notes.read()?.isStopped === false;
  }

  async sendMessages(options: Sending<Message>): Promise<ReadableStream<UIMessageChunk>> {
    const { trigger, messageId, messages } = options;
    const request = { ...this.#requestOf("send", options), trigger, messageId, messages };
    return this.#show(request, hex(systemRandom.bytes(12)), options.abortSignal, options).stream;
  }

  async reconnectToStream(options: Resuming): Promise<ReadableStream<UIMessageChunk> | null> {
    const questionId = this.hasOpenAnswer ? this.#notes.read()?.questionId : undefined;
    const { started, stream } = this.#show(
      this.#requestOf("resume", options),
      questionId,
      options.abortSignal,
    );
    return await started ? stream : null;
  }

  /** Must be called when the chat is shown, and when the device may have a new network or user. */
  wake(): void {
    if (this.#life.signal.aborted) this.#life = new AbortController();
    if (this.#settings().token === null) return;
    const { signal } = this.#life, note = this.#notes.read();
    for (const answer of this.#answers) answer.wake();
    if (this.#answers.size === 0 && note?.isStopped) {
      this.#stop(this.#follow(this.#requestOf("resume", {}), note.questionId).answer);
    }
    this.#dialer.identify(signal).catch((thrown) => {
      if (hasCode(thrown, "conflict") && !signal.aborted) this.#listener.otherUser();
    });
  }

  /** Leaves the answer, which goes on. A stop that has not arrived yet is still delivered. */
  leave(): void {
    this.#life.abort();
    this.#shown?.answer.leave();
    this.#hide();
  }

  #requestOf(
    type: AnswerRequest["type"],
    { headers, body = {}, metadata }: ChatRequestOptions,
  ): AnswerRequest {
    return {
      type,
      id: this.#settings().id,
      headers: Object.fromEntries(new Headers(headers)),
      body,
      metadata,
    };
  }

  #show(
    request: AnswerRequest,
    questionId: string | undefined,
    signal: AbortSignal | undefined,
    asked?: Sending<Message>,
  ): Followed {
    if (this.#life.signal.aborted || signal?.aborted) throw abortError();
    if (this.#settings().token === null) throw new FlotillaError("unauthorized", "Sign in to ask.");
    // Fails now, and not in each attempt, if the application has passed something that is no JSON.
    JSON.stringify(request);
    if (this.#shown !== undefined) this.#stop(this.#shown.answer);
    if (request.type === "send") { for (const answer of this.#answers) answer.isReplaced = true; }
    if (questionId !== undefined) this.#notes.write({ questionId, isStopped: false });
    const followed = this.#shown = this.#follow(request, questionId, asked);
    this.#report("following");
    onAbort(signal, () => this.#shown === followed && this.#stop(followed.answer));
    return followed;
  }

  #stop(answer: Answer): void {
    const { questionId } = answer;
    if (questionId !== undefined) this.#notes.write({ questionId, isStopped: true });
    answer.stop();
    if (this.#shown?.answer === answer) this.#hide();
  }

  #hide(): void {
    this.#shown?.cut();
    this.#shown = undefined;
    this.#report("idle");
  }

  #follow(request: AnswerRequest, questionId: string | undefined, asked?: Sending<Message>): Followed {
    // An error would discard the chunks that the `Chat` has not read yet, so it waits behind them.
    let chunks!: ReadableStreamDefaultController<UIMessageChunk>, failure: unknown;
    let settle!: { resolve(hasStarted: boolean): void; reject(error: unknown): void };
    const started = new Promise<boolean>((resolve, reject) => settle = { resolve, reject });
    const isShown = (): boolean => this.#shown?.answer === answer;
    const fail = (error: unknown): void => {
      settle.reject(failure = error);
      if (chunks.desiredSize === 0) chunks.error(error);
    };
    const stream = new ReadableStream<UIMessageChunk>({
      start: (controller) => void (chunks = controller),
      pull: () => void (failure !== undefined && chunks.error(failure)),
      cancel: () => void (isShown() && this.#stop(answer)),
    }, { highWaterMark: 0 });
    const answer: Answer = new Answer(this.#dialer, request, questionId, {
      started: () => settle.resolve(true),
      chunk: (chunk) => isShown() && chunks.enqueue(chunk),
      reconnecting: (isReconnecting) =>
        isShown() && this.#report(isReconnecting ? "reconnecting" : "following"),
    });
    const end = (error?: unknown): void => {
      const wasShown = isShown();
      this.#answers.delete(answer);
      const mayGoOn = hasCode(error, "conflict") || hasCode(error, "unauthorized") ||
        hasCode(error, "unavailable");
      if ((wasShown || answer.isStopped) && !mayGoOn) this.#notes.remove(answer.questionId);
      if (hasCode(error, "conflict") && !this.#life.signal.aborted) {
        // Only the first token was fetched at the moment of asking. A later one may belong to whoever came next.
        return this.#listener.otherUser(wasShown && answer.failures === 1 ? asked : undefined);
      }
      if (!wasShown) return;
      this.#shown = undefined;
      if (error !== undefined) fail(error);
      else settle.resolve(false), chunks.close();
      this.#report("idle");
    };
    started.catch(() => {});
    this.#answers.add(answer);
    answer.run().then(() => end(), end);
    return { answer, stream, started, cut: () => fail(abortError()) };
  }

  #report(progress: Progress): void {
    if (progress === this.progress) return;
    this.progress = progress;
    this.#listener.progressed();
  }
}

/** The `Chat` knows this error by its name, and does not report it. */
function abortError(): Error {
  return Object.assign(new Error("the page no longer waits for this answer"), { name: "AbortError" });
}
