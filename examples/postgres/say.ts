/** Signs in, and says something in a room. Usage: node say.ts NAME TEXT */
import process from "node:process";
import { SignJWT } from "jose";
import { connect } from "../../src/client/mod.ts";

const [name = "ann", text = "hello"] = process.argv.slice(2);
const { PORT = "8080", JWT_SECRET = "" } = process.env;

// In an application, the backend signs the token.
const token = await new SignJWT({ sub: name, channels: { "room:*": ["subscribe", "publish", "history"] } })
  .setProtectedHeader({ alg: "HS256" }).sign(new TextEncoder().encode(JWT_SECRET));

await using client = await connect(`ws://127.0.0.1:${PORT}/ws`, { token });
const room = client.channel("room:1");
await room.publish(text);
for (const { userId, data } of await room.history()) console.log(`${userId ?? "server"}: ${data}`);
