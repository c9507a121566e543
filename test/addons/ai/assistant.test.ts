/** `useAssistant` in the real React, under StrictMode, against real nodes. */
import { describe, expect, test } from "bun:test";
import { Window } from "happy-dom";
import { createElement as h, StrictMode, useEffect } from "react";
import { createRoot } from "react-dom/client";
import { renderToString } from "react-dom/server";
import { silentLogger } from "../../../mod.ts";
import { chatServer } from "../../../src/addons/ai/mod.ts";
import { useAssistant } from "../../../src/addons/ai/react/mod.ts";
import { systemClock } from "../../../src/lib/clock.ts";
import { codeOf } from "../../support/code_of.ts";
import { LogNodes } from "../../support/log_nodes.ts";
import { until } from "../../support/until.ts";
import { startRelay } from "./relay.ts";

const textsOf = ({ messages }) => messages.map(({ parts }) => parts.map(({ text = "" }) => text).join(""));
const jwtOf = (sub) => `e30.${btoa(JSON.stringify({ sub })).replaceAll("=", "")}.${sub}`;
/** A token ends with its user's name. */
const userOf = (token) => /(ann|eve)$/.exec(token ?? "")?.[0];
const message = (role, text) => ({ id: text, role, parts: [{ type: "text", text }] });

/** The pauses between attempts are skipped. Timeouts, which are whole multiples of 5 s, wait for `expire()`. */
function hastyClock() {
  const timeouts = new Set();
  return {
    timer(ms, fire) {
      if (ms % 5_000 !== 0) return systemClock.timer(2, fire);
      timeouts.add(fire);
      return { cancel: () => timeouts.delete(fire) };
    },
    async expire() {
      await until("a timeout to be set", () => timeouts.size > 0);
      for (const fire of [...timeouts]) timeouts.delete(fire), fire();
    },
  };
}

async function start({ count = 1, allow, ...serveOptions } = {}) {
  const answers = [], window = new Window(), root = createRoot(window.document.createElement("div"));
  const respond = ({ messages, identity, signal }) =>
    new ReadableStream({
      start(out) {
        out.enqueue({ type: "text-start", id: "t" });
        signal.addEventListener("abort", () => out.error(signal.reason));
        answers.push({
          asked: `${identity.userId}: ${textsOf({ messages }).join(", ")}`,
          signal,
          add: (chunk) => out.enqueue(chunk),
          say: (delta) => out.enqueue({ type: "text-delta", id: "t", delta }),
          end: () => (out.enqueue({ type: "text-end", id: "t" }), out.close()),
          fail: () => out.error(new Error("no model")),
        });
      },
    });
  const nodes = await LogNodes.start(count, {}, {
    authenticate({ url }) {
      const userId = userOf(new URL(url).searchParams.get("token"));
      return userId === undefined ? null : { userId };
    },
    ...chatServer({ respond, allow, logger: silentLogger }),
    ...serveOptions,
  });
  const relay = await startRelay(nodes.nodes[0].url, userOf), clock = hastyClock();
  const globals = ["window", "document", "sessionStorage"].map((name) => {
    const before = Object.getOwnPropertyDescriptor(globalThis, name);
    Object.defineProperty(globalThis, name, { value: window[name], configurable: true });
    return () => before ? Object.defineProperty(globalThis, name, before) : delete globalThis[name];
  });
  function Page(options) {
    const chat = useAssistant({ id: "chat", url: relay.url, token: () => all.token(), clock, ...options });
    useEffect(() => void all.commits.push({ user: options.userId, ...all.chat = chat }));
    useEffect(() => (all.isShown = true, () => all.isShown = false), []);
    return null;
  }
  const all = {
    nodes: nodes.nodes,
    relay,
    clock,
    answers,
    commits: [],
    token: () => jwtOf("ann"),
    async show(options) {
      const before = all.commits.length;
      root.render(h(StrictMode, null, h(Page, options)));
      await until("the page", () => all.commits.length > before);
    },
    async hide() {
      root.render(null);
      await until("the page to be gone", () => !all.isShown);
    },
    shows: (status, ...texts) =>
      until(`${status}: ${texts}`, () => all.chat.status === status && `${textsOf(all.chat)}` === `${texts}`),
    /** Asks, and resolves with the answer when the page shows its first word. */
    async ask(text = "Hi") {
      const before = answers.length;
      void all.chat.sendMessage({ text });
      await until("the model to be asked", () => answers.length > before);
      answers.at(-1).say("one");
      await until("the first word", () => textsOf(all.chat).at(-1) === "one");
      return answers.at(-1);
    },
    async goOffline() {
      relay.isDown = true;
      relay.cut();
      await until("the page to notice", () => all.chat.isReconnecting);
    },
    fire: (name) => (name === "online" ? window : window.document).dispatchEvent(new window.Event(name)),
    async [Symbol.asyncDispose]() {
      await all.hide();
      root.unmount();
      for (const { fail } of answers) fail();
      await until("the page's sockets to close", () => relay.pairs.size === 0);
      await relay[Symbol.asyncDispose]();
      await nodes[Symbol.asyncDispose]();
      await window.happyDOM.close();
      for (const restore of globals) restore();
    },
  };
  return all;
}

describe("an answer", () => {
  test("goes on through another node after an outage, without an error, a step back or a token in a URL", async () => {
    await using all = await start({ count: 2 });
    const calls = [];
    await all.show({ onToolCall: () => void calls.push("tool"), onFinish: () => calls.push("finish") });
    const answer = await all.ask();
    answer.add({ type: "tool-input-available", toolCallId: "call", toolName: "order", input: {} });
    await until("the tool", () => calls.length === 1);
    all.commits.length = 0;
    await all.goOffline();
    answer.say(" two");
    const attempts = all.relay.urls.length;
    await until("further attempts", () => all.relay.urls.length > attempts + 4);
    Object.assign(all.relay, { isDown: false, target: all.nodes[1].url });
    await all.shows("streaming", "Hi", "one two");
    answer.end();
    await all.shows("ready", "Hi", "one two");
    expect([calls, all.chat.isReconnecting, new Set(all.relay.urls)]).toEqual([
      ["tool", "finish"],
      false,
      new Set(["/ws"]),
    ]);
    expect(all.commits.filter((chat) => chat.error || !textsOf(chat)[1].startsWith("one"))).toEqual([]);
  });

  test("that continues a message has its earlier parts once after an outage", async () => {
    await using all = await start();
    await all.show({ messages: [message("user", "Hi"), message("assistant", "Well, ")] });
    void all.chat.sendMessage();
    await until("the question", () => all.answers.length === 1);
    all.answers[0].say("one");
    await all.shows("streaming", "Hi", "Well, one");
    all.relay.cut();
    all.answers[0].end();
    await all.shows("ready", "Hi", "Well, one");
  });

  test("is resumed by a new page, which never shows its question as unanswered", async () => {
    await using all = await start();
    await all.show();
    const answer = await all.ask();
    await all.hide();
    answer.say(" two");
    answer.end();
    all.commits.length = 0;
    await all.show({ messages: [message("user", "Hi")] });
    await all.shows("ready", "Hi", "one two");
    expect([answer.signal.aborted, all.commits.some((chat) => chat.isUnanswered)]).toEqual([false, false]);
  });

  test("of another tab is fetched with the option resume", async () => {
    await using all = await start();
    await all.show();
    await all.ask();
    await all.hide();
    sessionStorage.clear();
    await all.show({ resume: true });
    await all.shows("streaming", "one");
  });

  test.each(["online", "visibilitychange", "silence"])("leaves a dead socket after %s", async (cause) => {
    await using all = await start();
    await all.show();
    const answer = await all.ask(), { sent } = all.relay;
    all.relay.mute();
    answer.say(" two");
    if (cause === "silence") await all.clock.expire();
    else all.fire(cause);
    await until("the probe", () => all.relay.sent > sent);
    await all.clock.expire();
    await all.shows("streaming", "Hi", "one two");
  });

  test("sends nothing on a socket that is closing, which a browser would report as an error", async () => {
    await using all = await start();
    const sockets = [], refused = [];
    class Closing extends WebSocket {
      constructor(...args) {
        super(...args);
        sockets.push(this);
      }
      send(text) {
        this.readyState === WebSocket.OPEN ? super.send(text) : refused.push(text);
      }
    }
    await all.show({ WebSocket: Closing });
    const answer = await all.ask();
    Object.defineProperty(sockets[0], "readyState", { value: WebSocket.CLOSING });
    all.fire("online");
    await until("a new socket", async () => sockets.length > 1 || await all.clock.expire());
    answer.end();
    await all.shows("ready", "Hi", "one");
    expect(refused).toEqual([]);
  });

  test("keeps its socket while the model thinks", async () => {
    await using all = await start();
    let frames = 0;
    class Counting extends WebSocket {
      constructor(...args) {
        super(...args);
        this.addEventListener("message", () => frames++);
      }
    }
    await all.show({ WebSocket: Counting });
    const answer = await all.ask();
    for (let round = 0; round < 3; round++) {
      const before = frames;
      await all.clock.expire();
      await until("a sign of life", () => frames > before);
    }
    answer.end();
    await all.shows("ready", "Hi", "one");
    expect(all.relay.urls.length).toBe(1);
  });

  test("that fails keeps its text, and can be asked for again", async () => {
    await using all = await start();
    await all.show();
    (await all.ask()).fail();
    await all.shows("error", "Hi", "one");
    expect(all.chat.error.code).toBe("producer-failed");
    void all.chat.regenerate();
    await until("the second question", () => all.answers.length === 2);
  });

  test("is stopped by the stop button, and by the next question", async () => {
    await using all = await start();
    await all.show();
    const first = await all.ask(), second = await all.ask("And?");
    await all.chat.stop();
    await until("both models to stop", () => first.signal.aborted && second.signal.aborted);
    await all.shows("ready", "Hi", "one", "And?", "one");
  });

  test("is stopped later if the button was pressed during an outage", async () => {
    await using all = await start();
    await all.show();
    const answer = await all.ask();
    await all.goOffline();
    await all.chat.stop();
    await all.shows("ready", "Hi", "one");
    all.relay.isDown = false;
    await until("the model to stop", () => answer.signal.aborted);
  });

  test("is stopped by the next page if the stop has not arrived", async () => {
    await using all = await start();
    await all.show();
    const answer = await all.ask(), [dead] = all.relay.pairs;
    all.relay.mute();
    await all.chat.stop();
    await all.hide();
    await all.show();
    await until("the model to stop", () => answer.signal.aborted);
    dead.near.terminate();
    await until("the stops to end", () => all.relay.urls.length === 3 && all.relay.pairs.size === 0);
    await all.shows("ready");
  });
});

describe("a question", () => {
  test("that is asked offline is sent later, unless it was stopped", async () => {
    await using all = await start();
    await all.show();
    void all.chat.sendMessage({ text: "No" });
    await all.goOffline();
    await all.chat.stop();
    await until("the offer to ask again", () => all.chat.isUnanswered);
    void all.chat.sendMessage({ text: "Hi" });
    await all.goOffline();
    all.relay.isDown = false;
    await until("the question", () => all.answers.length > 0);
    all.answers[0].end();
    await all.shows("ready", "No", "Hi", "");
    expect(all.answers.map(({ asked }) => asked)).toEqual(["ann: No, Hi"]);
  });

  test("that has arrived unconfirmed is allowed and answered once", async () => {
    let allowed = 0;
    await using all = await start({ allow: () => ++allowed > 0 });
    await all.show();
    all.relay.isDeaf = true;
    void all.chat.sendMessage({ text: "Hi" });
    await until("the question", () => all.answers.length === 1);
    all.answers[0].say("one");
    all.relay.isDeaf = false;
    all.relay.cut();
    await all.shows("streaming", "Hi", "one");
    expect([allowed, all.answers.length]).toEqual([1, 1]);
  });

  test("that was never sent is unanswered on the next page, and does not get the answer before it", async () => {
    await using all = await start();
    await all.show();
    (await all.ask()).end();
    await all.shows("ready", "Hi", "one");
    void all.chat.sendMessage({ text: "And?" });
    await all.goOffline();
    await all.hide();
    all.relay.isDown = false;
    await all.show({ messages: [message("user", "And?")] });
    await until("the offer to ask again", () => all.chat.isUnanswered);
    expect(textsOf(all.chat)).toEqual(["And?"]);
  });

  test.each([
    ["refused", { allow: () => ({ refuse: "No credit." }) }, "No credit."],
    ["too long", { limits: { messageBytes: 1_024 } }, "too long"],
  ])("that is %s ends with the reason", async (_, options, reason) => {
    await using all = await start(options);
    await all.show();
    const text = "x".repeat(2_000);
    await all.chat.sendMessage({ text });
    await all.shows("error", text);
    expect(all.chat.error.message).toContain(reason);
  });
});

describe("tokens", () => {
  test("a function that fails, hangs or returns a bad token is called again", async () => {
    await using all = await start();
    await all.show();
    const results = [
      () => undefined,
      () => Promise.reject(new Error("502")),
      () => "<html>",
      () => new Promise(() => {}),
    ];
    all.token = () => results.length > 0 ? results.shift()() : jwtOf("ann");
    const asking = all.ask();
    await until("the hanging call", () => results.length === 0);
    await all.clock.expire();
    expect((await asking).asked).toBe("ann: Hi");
  });

  test("refusals end with an error, and the answer goes on when the page is visible with a good token", async () => {
    await using all = await start();
    await all.show();
    const answer = await all.ask();
    all.token = () => "expired";
    all.relay.cut();
    await all.shows("error", "Hi", "one");
    expect(all.chat.error.code).toBe("unauthorized");
    answer.say(" two");
    all.token = () => jwtOf("ann");
    all.fire("visibilitychange");
    await all.shows("streaming", "Hi", "one two");
  });

  test("a server that selects the first subprotocol gets the token in the URL, and never as a message", async () => {
    await using all = await start();
    await all.show();
    all.relay.isOld = true;
    expect([(await all.ask()).asked, all.relay.urls.at(-1), all.relay.sent]).toEqual([
      "ann: Hi",
      `/ws?token=${jwtOf("ann")}`,
      1,
    ]);
  });

  test("sendMessage() of an earlier render outlives the first sign-in, and rejects after a sign-out", async () => {
    await using all = await start();
    await all.show({ token: null });
    const { sendMessage } = all.chat;
    await all.show({ userId: "ann" });
    void sendMessage({ text: "Hi" });
    await until("the question", () => all.answers[0]?.asked === "ann: Hi");
    await all.show({ token: null });
    expect([await codeOf(sendMessage({ text: "Again" })), all.answers.length]).toEqual(["closed", 1]);
  });

  test("a node signs the page in without the relay", async () => {
    await using all = await start();
    await all.show({ url: `${all.nodes[0].url}/ws` });
    expect((await all.ask()).asked).toBe("ann: Hi");
  });

  test("with null, nothing connects", async () => {
    await using all = await start();
    await all.show({ token: null, resume: true });
    await all.chat.sendMessage({ text: "Hi" });
    await all.shows("error", "Hi");
    expect([all.chat.error.code, all.relay.urls]).toEqual(["unauthorized", []]);
  });
});

describe("a change of user", () => {
  test("shows nothing of the first user, and drops her waiting question", async () => {
    await using all = await start();
    await all.show({ userId: "ann" });
    await all.ask();
    const ann = all.chat;
    await all.goOffline();
    void ann.sendMessage({ text: "Secret" });
    all.token = () => jwtOf("eve");
    await all.show({ userId: "eve" });
    all.relay.isDown = false;
    expect(await codeOf(ann.sendMessage({ text: "Late" }))).toBe("closed");
    await all.ask("Me");
    expect(all.answers.map(({ asked }) => asked)).toEqual(["ann: Hi", "eve: Me"]);
    expect(all.commits.filter((chat) => chat.user === "eve" && textsOf(chat).includes("Hi"))).toEqual([]);
  });

  test.each([["JWTs", jwtOf], ["other tokens", String]])(
    "that only %s tell sends the new user's question without the earlier conversation",
    async (_, tokenOf) => {
      await using all = await start();
      let changes = 0;
      all.token = () => tokenOf("ann");
      await all.show({ messages: [message("user", "Secret")], onUserChange: () => changes++ });
      (await all.ask()).end();
      await all.shows("ready", "Secret", "Hi", "one");
      all.token = () => tokenOf("eve");
      expect([(await all.ask("Me")).asked, changes]).toEqual(["eve: Me", 1]);
      await all.shows("streaming", "Me", "one");
    },
  );

  test("is noticed when the page becomes visible, even if nobody has asked", async () => {
    await using all = await start();
    await all.show({ messages: [message("user", "Secret")] });
    all.token = () => jwtOf("eve");
    all.fire("visibilitychange");
    await all.shows("ready");
  });

  test.each([["JWTs", jwtOf], ["other tokens", String]])(
    "before the first of the %s is noticed, and nothing of the page's user is sent",
    async (_, tokenOf) => {
      await using all = await start();
      let tokens = 0;
      all.token = () => void tokens++;
      await all.show({ userId: "ann", messages: [message("user", "Secret")] });
      void all.chat.sendMessage({ text: "Waiting" });
      await until("the question waits", () => all.chat.isReconnecting && tokens > 3);
      all.token = () => tokenOf("eve");
      await until(
        "an answer or an empty chat",
        () => all.answers.length > 0 || all.chat.messages.length === 0,
      );
      await all.ask("Me");
      expect(all.answers.map(({ asked }) => asked)).toEqual(["eve: Me"]);
    },
  );

  test("empties the earlier user's chat when it is shown again", async () => {
    await using all = await start();
    all.token = () => jwtOf("eve");
    await all.show({ userId: "ann", messages: [message("user", "Secret")] });
    await all.shows("ready");
  });

  test("during an outage does not send the first user's question as the second", async () => {
    await using all = await start();
    await all.show();
    void all.chat.sendMessage({ text: "Secret" });
    await all.goOffline();
    all.token = () => jwtOf("eve");
    // An attempt that has the first user's token may be under way, and would rightly ask as that user.
    await all.shows("ready");
    all.relay.isDown = false;
    await all.ask("Me");
    expect(all.answers.map(({ asked }) => asked)).toEqual(["eve: Me"]);
  });
});

test.each([
  ["id", {}],
  ["pass a function", { id: "chat", token: "abc" }],
  ["wss://", { id: "chat", url: "example.com/ws" }],
])("wrong options are refused with a message that has %s", (text, options) => {
  expect(() => renderToString(h(() => useAssistant(options).status))).toThrow(text);
});
