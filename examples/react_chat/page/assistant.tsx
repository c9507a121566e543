import { useChat } from "@ai-sdk/react";
import { WebSocketChatTransport } from "ai";
import { type ReactElement, useEffect, useState } from "react";
import { Composer, tokenFor } from "./parts.tsx";

export function Assistant({ name }: { name: string }): ReactElement {
  // The cluster keeps the latest answer. A product would keep the conversation in its database.
  const [saved] = useState(() => ({
    id: crypto.randomUUID(),
    resume: sessionStorage.getItem("answer") === "open",
    ...JSON.parse(sessionStorage.getItem("chat") ?? "{}"),
  }));
  const [transport] = useState(() =>
    new WebSocketChatTransport({ url: "/ws", params: async () => ({ token: await tokenFor(name) }) })
  );
  const { messages, status, error, sendMessage, stop, regenerate, resumeStream } = useChat({
    ...saved,
    transport,
    onFinish: ({ isError }) => isError || sessionStorage.removeItem("answer"),
  });
  const isAway = error instanceof TypeError,
    isBusy = isAway || status === "submitted" || status === "streaming";

  useEffect(() => sessionStorage.setItem("chat", JSON.stringify({ id: saved.id, messages })), [
    saved,
    messages,
  ]);
  useEffect(() => void (status === "submitted" && sessionStorage.setItem("answer", "open")), [status]);
  useEffect(() => () => transport.close(), [transport]);
  useEffect(() => {
    // The transport reports a lost connection as a TypeError. Any node can go on with the answer.
    const timer = isAway ? setTimeout(resumeStream, 300) : undefined;
    return () => clearTimeout(timer);
  }, [error]);

  return (
    <section aria-label="Assistant" aria-busy={isBusy}>
      <header>
        <h2>Assistant</h2>
      </header>
      <div className="scroll">
        <div role="log">
          {messages.map(({ id, role, parts }) => (
            <article key={id} className={role === "user" ? "own" : "answer"}>
              <p>
                {parts.map((part) =>
                  part.type === "text" ? part.text : ""
                ).join("")}
              </p>
            </article>
          ))}
          {!isBusy && (error || messages.at(-1)?.role === "user") && (
            <div role="alert">
              {error?.message ?? "There is no answer."}{" "}
              <button type="button" onClick={() => regenerate()}>Try again</button>
            </div>
          )}
        </div>
      </div>
      {isBusy
        ? (
          <form onSubmit={(event) => (event.preventDefault(), stop())}>
            <button type="submit" disabled={isAway}>Stop</button>
          </form>
        )
        : (
          <Composer
            label="Ask anything"
            action="Ask"
            onSubmit={async (text) => void sendMessage({ text })}
          />
        )}
    </section>
  );
}
