/** Signs in at the backend, and says something in a room. Usage: node say.ts NAME TEXT [BACKEND_URL] [NODE_URL] */
import process from "node:process";
import { connect } from "../../src/client/mod.ts";

const [name = "ann", text = "hello", backend = "http://127.0.0.1:8000", node = "ws://127.0.0.1:8080/ws"] =
  process
    .argv.slice(2);
const login = await fetch(`${backend}/login`, { method: "POST", body: new URLSearchParams({ name }) });
const cookie = login.headers.get("set-cookie")?.split(";")[0] ?? "";

/** A browser sends the cookie by itself, and needs only `connect(url)`. */
class WithCookie extends WebSocket {
  constructor(url: string, protocols: string[]) {
    super(url, { protocols, headers: { cookie } });
  }
}

await using client = await connect(node, { WebSocket: WithCookie });
const room = client.channel("room:1");
await room.publish(text);
for (const { userId, data } of await room.history()) console.log(`${userId}: ${data}`);
