/** Uses the modules for applications as a user would. Runs in a project that has installed the package. */
import assert from "node:assert/strict";
import { createServer } from "node:http";
import process from "node:process";
import { createUIMessageStream, readUIMessageStream, WebSocketChatTransport } from "ai";
import { attach, createCluster, FlotillaError } from "flotilla";
import { chatServer, createResumableStreamContext } from "flotilla/ai";
import { useAssistant } from "flotilla/ai/react";
import { backend, BackendError } from "flotilla/backend";
import { createClient } from "flotilla/client";
import { overHttp } from "flotilla/client/http";
import { defineEvents, typed } from "flotilla/events";
import { jwt } from "flotilla/jwt";
import { FlotillaProvider, useChannel } from "flotilla/react";
import { createAdapter } from "flotilla/socket.io";
import { SignJWT } from "jose";
import { createElement } from "react";
import { renderToString } from "react-dom/server";
import { Server } from "socket.io";
import { io as connectSocketIo } from "socket.io-client";
import { z } from "zod";

const next = (emitter, event) => new Promise((resolve) => emitter.once(event, (...args) => resolve(args)));
const secret = crypto.getRandomValues(new Uint8Array(32)),
  chat = defineEvents({ events: { message: z.string() } });
const cluster = createCluster({ nodeId: "a", dev: true }), server = createServer();
const execute = ({ writer }) => {
  for (const type of ["text-start", "text-delta", "text-end"]) {
    writer.write({ type, id: "t", ...type === "text-delta" && { delta: "Blue." } });
  }
};
attach(cluster, server, {
  apiPath: "/ops",
  apiToken: "token",
  httpClients: true,
  ...jwt({ secret }),
  ...typed(cluster, chat).handlers(),
  ...chatServer({ respond: () => createUIMessageStream({ execute }) }),
});
const io = new Server(server, { adapter: createAdapter(cluster), connectionStateRecovery: {} });
await next(server.listen(0, "127.0.0.1"), "listening");
await cluster.start();
const host = `127.0.0.1:${server.address().port}`;

const token = await new SignJWT({ sub: "ann", channels: { room: ["subscribe", "publish"] } })
  .setProtectedHeader({ alg: "HS256" }).sign(secret);
const room = typed(createClient(`ws://${host}/ws?token=${token}`)).channel("room"),
  heard = Promise.withResolvers();
await room.on("message", (text, { userId }) => heard.resolve(`${userId}: ${text}`)).ready;
await assert.rejects(
  room.emit("message", 1),
  (error) => error instanceof FlotillaError && error.issues.length === 1,
);
await room.emit("message", "hi");
assert.equal(await heard.promise, "ann: hi");

const blocked = createClient(`ws://${host}/ws`, {
  token,
  fallback: overHttp,
  WebSocket: function () {
    throw new Error("blocked");
  },
});
await blocked.channel("room").subscribe();

const calls = backend({
  url: `http://${host}/ops/api/none`,
  secret: btoa(`${secret}`),
  calls: ["authenticate"],
});
await assert.rejects(
  calls.authenticate(new Request(`http://${host}/ws`), { address: "127.0.0.1" }),
  (error) => error instanceof BackendError && error instanceof FlotillaError && error.status >= 400,
);

assert.equal(
  renderToString(createElement(FlotillaProvider, null, createElement(() => useChannel("room").status))),
  "loading",
);

assert.equal(renderToString(createElement(() => useAssistant({ id: "chat" }).status)), "ready");

const transport = new WebSocketChatTransport({ url: `ws://${host}/ws`, params: { token } });
const messages = [{ id: "1", role: "user", parts: [{ type: "text", text: "The sky?" }] }];
for (const method of ["sendMessages", "reconnectToStream"]) {
  const stream = await transport[method]({ chatId: "chat", messages, trigger: "submit-message" });
  assert.equal((await Array.fromAsync(readUIMessageStream({ stream }))).at(-1).parts[0].text, "Blue.");
}

const words = new TransformStream();
await createResumableStreamContext({ url: `http://${host}/ops/logs`, token: "token" }).resumableStream(
  "id",
  () => words.readable,
);
const resumed = await createResumableStreamContext({ cluster }).resumeExistingStream("id", 4);
await ReadableStream.from(["one ", "two"]).pipeTo(words.writable);
assert.equal((await Array.fromAsync(resumed)).join(""), "two");

const socket = connectSocketIo(`http://${host}`, { transports: ["websocket"], reconnection: false });
await next(socket, "connect");
io.emit("news", "first");
await next(socket, "news");
socket.io.engine.close();
await next([...io.sockets.sockets.values()][0], "disconnect");
io.emit("news", "missed");
assert.deepEqual([(await next(socket.connect(), "news"))[0], socket.recovered], ["missed", true]);

console.log("all modules work");
process.exit();
