/** The backend of the webhook. It keeps messages and presence in memory, and recognizes repeated events by their ids. */
import { Buffer } from "node:buffer";
import { once } from "node:events";
import { createServer } from "node:http";
import { buffer } from "node:stream/consumers";
import { Webhook } from "standardwebhooks";
import { freePort } from "../../../support/free_port.ts";
import { SECRET } from "../fake_backend.ts";

export class Hook {
  /** Undefined, `hangs`, `stores and hangs` or `answers 500`. */
  fault;
  repeats = 0;
  /** The requests with a wrong signature, and the repeated events that differ from their first delivery. */
  complaints = [];
  #events = new Map();
  #port;
  #server = createServer((request, response) => {
    buffer(request).then((body) => this.#handle(body, request.headers, response), () => {});
  });

  static async open() {
    const hook = new Hook();
    hook.#port = await freePort();
    await hook.start();
    return hook;
  }

  get env() {
    return { WEBHOOK_URL: `http://127.0.0.1:${this.#port}/events`, WEBHOOK_SECRET: SECRET };
  }

  async start() {
    await once(this.#server.listen(this.#port, "127.0.0.1"), "listening");
  }

  async stop() {
    const closed = new Promise((resolve) => this.#server.close(resolve));
    this.#server.closeAllConnections();
    await closed;
  }

  /** Returns what the backend knows, in the form of `Tables.read()`. */
  read() {
    const events = [...this.#events.values()],
      of = (...types) => events.filter(({ type }) => types.includes(type));
    const messages = new Set(), byOffset = new Map();
    for (const { type, channel: room, offset, userId, text, base64 } of of("message", "deleted")) {
      if (type === "deleted") messages.delete(byOffset.get(room + offset));
      else {
        const message = { room, offset, userId, data: text ?? Buffer.from(base64, "base64") };
        messages.add(message);
        byOffset.set(room + offset, message);
      }
    }
    const changes = of("online", "offline").map(({ userId, type }) => ({
      userId,
      isOnline: type === "online",
    }));
    const online = [...new Map(changes.map(({ userId, isOnline }) => [userId, isOnline]))]
      .filter(([, isOnline]) => isOnline).map(([userId]) => userId);
    return { messages: [...messages], online, changes, gaps: of("gap").length };
  }

  #handle(body, headers, response) {
    if (this.fault === "hangs") return;
    if (this.fault === "answers 500") return response.writeHead(500).end();
    try {
      for (const event of new Webhook(SECRET).verify(body.toString(), headers).events) {
        const first = this.#events.get(event.id);
        if (first === undefined) this.#events.set(event.id, event);
        else if (JSON.stringify(first) === JSON.stringify(event)) this.repeats++;
        else this.complaints.push({ first, event });
      }
    } catch (error) {
      this.complaints.push(error.message);
    }
    if (this.fault !== "stores and hangs") response.end();
  }

  [Symbol.asyncDispose]() {
    return this.stop();
  }
}
