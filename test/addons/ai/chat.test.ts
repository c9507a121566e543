/** The AI SDK's own `Chat`, which `useChat()` wraps, and its own transport, against the chat server. */
import { expect, test } from "bun:test";
import { Chat } from "@ai-sdk/react";
import { convertToModelMessages, streamText, toUIMessageStream, WebSocketChatTransport } from "ai";
import { MockLanguageModelV4 } from "ai/test";
import { silentLogger } from "../../../mod.ts";
import { chatServer } from "../../../src/addons/ai/mod.ts";
import { LogNodes, numbers } from "../../support/log_nodes.ts";
import { until } from "../../support/until.ts";

const usage = { inputTokens: { total: 1 }, outputTokens: { total: 1 } };

/** Starts nodes with a model whose words the test speaks: `answers` has one entry for each call of it. */
async function start(count, respond, allow) {
  const answers = [], transports = [], logged = [], saved = [];
  const model = new MockLanguageModelV4({
    doStream: async ({ abortSignal }) => ({
      stream: new ReadableStream({
        start(controller) {
          controller.enqueue({ type: "text-start", id: "t" });
          answers.push({
            signal: abortSignal,
            say: (delta) => controller.enqueue({ type: "text-delta", id: "t", delta }),
            end() {
              controller.enqueue({ type: "text-end", id: "t" });
              controller.enqueue({ type: "finish", finishReason: { unified: "stop" }, usage });
              controller.close();
            },
          });
        },
      }),
    }),
  });
  respond ??= async ({ messages, signal }) =>
    toUIMessageStream({
      stream:
        streamText({ model, messages: await convertToModelMessages(messages), abortSignal: signal }).stream,
      onEnd: ({ responseMessage, isAborted }) =>
        void saved.push([responseMessage.parts.at(-1)?.text, isAborted]),
    });
  const logger = { ...silentLogger, error: (_, { reason }) => logged.push(reason) };
  const nodes = await LogNodes.start(count, {}, chatServer({ respond, allow, logger }));
  const page = (at, { user = "ann", messages = [], onToolCall } = {}) => {
    const transport = new WebSocketChatTransport({ url: `${nodes.nodes[at].url}/ws`, params: { user } });
    transports.push(transport);
    return Object.assign(
      new Chat({ id: "chat", transport, onToolCall, messages: structuredClone(messages) }),
      {
        leave: () => transport.close(),
      },
    );
  };
  return {
    nodes: nodes.nodes,
    answers,
    logged,
    saved,
    page,
    /** Asks on a new page, and resolves when the answer has begun with "one". */
    async ask(at) {
      const chat = page(at), before = answers.length;
      void chat.sendMessage({ text: "Hi" });
      await until("the model to be asked", () => answers.length > before);
      answers.at(-1).say("one");
      await until("the first word", () => textsOf(chat)[1] === "one");
      return chat;
    },
    async [Symbol.asyncDispose]() {
      for (const transport of transports) transport.close();
      await nodes[Symbol.asyncDispose]();
    },
  };
}

const textsOf = (chat) => chat.messages.map(({ parts }) => parts.map(({ text = "" }) => text).join(""));

test("an answer goes on without its page, and a reloaded page resumes it on another node", async () => {
  await using all = await start(2);
  const first = await all.ask(0), [answer] = all.answers;
  first.leave();
  for (const word of numbers(0, 300)) answer.say(` ${word}`);
  const second = all.page(1, { messages: first.messages }), resumed = second.resumeStream();
  await until("the replay", () => textsOf(second)[1].endsWith(" 299"));
  answer.say(" end");
  answer.end();
  await resumed;
  const whole = ["Hi", `one ${numbers(0, 300).join(" ")} end`];
  expect([textsOf(second), second.status, all.answers.length]).toEqual([whole, "ready", 1]);
  const late = all.page(0, { messages: first.messages });
  await late.resumeStream();
  expect(textsOf(late)).toEqual(whole);
});

test("the stop button stops the model from another node", async () => {
  await using all = await start(2);
  const first = await all.ask(0), second = all.page(1, { messages: first.messages });
  void second.resumeStream();
  await until("the replay", () => second.status === "streaming");
  await second.stop();
  await until(
    "the model to stop, and the first page to notice",
    () => all.answers[0].signal.aborted && first.status === "ready",
  );
  expect([textsOf(first), all.logged]).toEqual([["Hi", "one"], []]);
});

test("onEnd gets a stopped answer, and is told that it was stopped", async () => {
  await using all = await start(1);
  await (await all.ask(0)).stop();
  await until("onEnd", () => all.saved.length > 0);
  expect(all.saved).toEqual([["one", true]]);
});

test("an answer that ignores its signal is cancelled after a stop", async () => {
  let isCancelled = false, source;
  await using all = await start(
    1,
    () =>
      new ReadableStream({
        start: (controller) => void (source = controller),
        cancel: () => void (isCancelled = true),
      }),
  );
  const chat = all.page(0);
  void chat.sendMessage({ text: "Hi" });
  await until("the question", () => source !== undefined);
  await chat.stop();
  await until("the cancellation", () => {
    for (let count = 0; count < 100 && !isCancelled; count++) source.enqueue({ type: "start-step" });
    return isCancelled;
  });
});

test("the stop button also ends an answer that has not begun", async () => {
  let isAsked = false;
  await using all = await start(1, () => new Promise(() => isAsked = true));
  const chat = all.page(0), other = all.page(0);
  void chat.sendMessage({ text: "Hi" });
  await until("the question", () => isAsked);
  await chat.stop();
  await other.resumeStream();
  expect([other.status, other.messages]).toEqual(["ready", []]);
});

test("a new question stops the answer before it", async () => {
  await using all = await start(2);
  await all.ask(0);
  await all.ask(1);
  await until("the first model to stop", () => all.answers[0].signal.aborted);
  expect(all.answers[1].signal.aborted).toBe(false);
});

test("another user with the same chat id neither sees nor stops the answer", async () => {
  await using all = await start(1);
  await all.ask(0);
  const eve = all.page(0, { user: "eve" });
  await eve.resumeStream();
  expect([eve.messages, eve.status]).toEqual([[], "ready"]);
  void eve.sendMessage({ text: "Hi" });
  await until("her answer", () => all.answers.length === 2);
  expect(all.answers[0].signal.aborted).toBe(false);
});

test("a node that shuts down finishes its answer, which the page resumes elsewhere", async () => {
  await using all = await start(3);
  const first = await all.ask(0), stopped = all.nodes[0].cluster.shutdown();
  await until("the page to be sent away", () => first.status === "error");
  const second = all.page(1, { messages: first.messages }), resumed = second.resumeStream();
  all.answers[0].say(" two");
  all.answers[0].end();
  await Promise.all([resumed, stopped]);
  expect([textsOf(second), second.status]).toEqual([["Hi", "one two"], "ready"]);
}, 20_000);

test.each([
  ["its result", { state: "output-available", output: "ok" }, []],
  ["its approval", { state: "approval-responded", approval: { id: "yes", approved: true } }, [{
    type: "tool-output-available",
    toolCallId: "call",
    output: "ok",
  }]],
])(
  "an answer that goes on after a tool call and %s is whole after a reload, and the tool does not run again",
  async (_, call, first) => {
    const chunks = [...first, { type: "start-step" }, { type: "text-start", id: "t" }, {
      type: "text-delta",
      id: "t",
      delta: "Done.",
    }, { type: "text-end", id: "t" }];
    await using all = await start(1, () =>
      new ReadableStream({
        start: (controller) => (chunks.forEach((each) => controller.enqueue(each)), controller.close()),
      }));
    const parts = [
      { type: "step-start" },
      { type: "text", text: "I will order it.", state: "done" },
      { type: "data-price", id: "p", data: 3 },
      { type: "tool-order", toolCallId: "call", input: { item: "tea" }, ...call },
    ];
    const messages = [{ id: "1", role: "user", parts: [{ type: "text", text: "Tea" }] }, {
      id: "2",
      role: "assistant",
      metadata: { by: "x" },
      parts,
    }];
    const asking = all.page(0, { messages }), calls = [];
    await asking.sendMessage();
    const reloaded = all.page(0, {
      messages: asking.messages,
      onToolCall: (each) => void calls.push(each),
    });
    await reloaded.resumeStream();
    expect([textsOf(asking), reloaded.status, calls]).toEqual([
      ["Tea", "I will order it.Done."],
      "ready",
      [],
    ]);
    expect(reloaded.messages).toMatchObject(JSON.parse(JSON.stringify(asking.messages)));
  },
);

test("a refusal is shown to the user and keeps nothing, and an error is shown only in the server's log", async () => {
  const allow = ({ body, identity }) => !body.refuse || { refuse: `No credit, ${identity.userId}.` };
  await using all = await start(1, () => Promise.reject(new Error("key sk-123")), allow);
  const chat = all.page(0);
  await chat.sendMessage({ text: "Hi" }, { body: { refuse: true } });
  expect([chat.error.message, await all.nodes[0].cluster.logs()]).toEqual(["No credit, ann.", []]);
  await chat.sendMessage({ text: "Hi" });
  expect([chat.error.message, all.logged]).toEqual(["The answer has failed.", ["key sk-123"]]);
});

test("invalid frames get an error, other messages are left alone, and one connection follows only so many answers", async () => {
  await using all = await start(1);
  await all.ask(0);
  const socket = new WebSocket(`${all.nodes[0].url}/ws?user=ann`), errors = [];
  socket.onmessage = ({ data }) =>
    JSON.parse(data).type === "error" && errors.push(JSON.parse(data).requestId);
  await new Promise((resolve) => socket.onopen = resolve);
  const frame = (more) => JSON.stringify({ type: "resume", id: "chat", headers: {}, body: {}, ...more });
  for (const text of ["hi", "null", frame({ requestId: 1 })]) socket.send(text);
  socket.send(
    frame({ type: "send", requestId: "bad", trigger: "submit-message", messages: [{ role: "god" }] }),
  );
  for (const requestId of numbers(0, 17)) socket.send(frame({ requestId }));
  await until("the errors", () => errors.length === 2);
  socket.close();
  expect([errors, all.answers.length]).toEqual([["bad", "16"], 1]);
});
