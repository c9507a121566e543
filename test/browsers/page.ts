/** The page of browsers.verify.ts. It publishes each message of `room` again in `echo`, and posts what it has seen. */
import { overHttp } from "../../src/client/http/mod.ts";
import { createClient } from "../../src/client/mod.ts";

const seen = { texts: [], bytes: [], streams: [], recovered: [], disconnects: 0, errors: [] };
const query = new URLSearchParams(location.search);
addEventListener("error", ({ message }) => seen.errors.push(message));
addEventListener("unhandledrejection", ({ reason }) => seen.errors.push(`${reason}`));

function Blocked() {
  throw new Error("this network blocks WebSockets");
}

const client = createClient(`ws://127.0.0.1:${query.get("port")}/ws?user=ann`, {
  reconnectDelayMs: 50,
  ...query.get("way") === "HTTP" && { fallback: overHttp, WebSocket: Blocked },
});
client.on("disconnect", () => seen.disconnects++);
client.on("message", (data) => seen.bytes.push([...data]));
client.on("stream", async ({ readable }) => {
  const digest = await crypto.subtle.digest("SHA-256", await new Response(readable).arrayBuffer());
  seen.streams.push(btoa(String.fromCharCode(...new Uint8Array(digest))));
});
const room = client.channel("room");
room.on("subscribed", ({ recovered }) => seen.recovered.push(recovered));
room.on("message", (text) => {
  seen.texts.push(text);
  void client.channel("echo").publish(text);
});
void room.subscribe();

for (;; await new Promise((resolve) => setTimeout(resolve, 100))) {
  await fetch("/seen", {
    method: "POST",
    body: JSON.stringify({ ...seen, connectionId: client.connectionId }),
  });
}
