/** A server that reads request bodies in different ways. */
import { Hono } from "../../src/lib/runtime/packages/hono.ts";
import type { Listener, ServerBindings } from "../../src/server/sockets/contract.ts";
import { listen } from "../../src/server/sockets/listen.ts";

/** A handler's progress in reading a request body. */
export interface Reading {
  bytes: number;
  /** `whole`: the handler has read the body to its end. `broken`: reading the body has failed. */
  outcome: "reading" | "whole" | "broken" | "cancelled";
}

export class BodyReader {
  /** How far the handler has read the body of the latest request. */
  reading: Reading | undefined;
  #listener: Listener | undefined;
  #go: () => void = () => {};

  /**
   * Starts a server with these paths for PUT:
   * - `/read` reads the body
   * - `/wait` reads the body after `go()`
   * - `/stop` reads the first chunk, and the rest after `go()`
   * - `/refuse` answers 404 without reading
   * - `/refuse-half` answers 404 after the first chunk
   * - `/cancel` cancels the body after the first chunk
   */
  static async start(): Promise<BodyReader> {
    const self = new BodyReader();
    const app = new Hono<ServerBindings>();
    app.post("/go", (c) => {
      self.go();
      return c.text("gone");
    });
    app.put("/:how", (c) => self.#serve(c.req.param("how"), c.req.raw.body));
    self.#listener = await listen({ port: 0, fetch: app.fetch });
    return self;
  }

  get listener(): Listener {
    if (this.#listener === undefined) throw new Error("the body reader does not listen yet");
    return this.#listener;
  }

  get port(): number {
    return this.listener.port;
  }

  /** Resumes the handler that is serving the latest request to `/wait` or `/stop`. */
  go(): void {
    this.#go();
  }

  async #serve(how: string, body: ReadableStream<Uint8Array> | null): Promise<Response> {
    const reading: Reading = { bytes: 0, outcome: "reading" };
    this.reading = reading;
    const gone = new Promise<void>((resolve) => this.#go = resolve);
    if (how === "refuse") return new Response("not wanted", { status: 404 });
    if (how === "wait") await gone;
    const reader = body?.getReader();
    try {
      while (reader !== undefined) {
        const { done, value } = await reader.read();
        if (done) break;
        const first = reading.bytes === 0;
        reading.bytes += value.byteLength;
        if (first && how === "stop") await gone;
        if (first && how === "refuse-half") return new Response("not wanted", { status: 404 });
        if (first && how === "cancel") {
          await reader.cancel();
          reading.outcome = "cancelled";
          return new Response("cancelled", { status: 400 });
        }
      }
      reading.outcome = "whole";
      return new Response(`read ${reading.bytes}`);
    } catch {
      reading.outcome = "broken";
      return new Response("broken", { status: 400 });
    }
  }
}
