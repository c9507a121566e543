/** A backend on loopback that verifies each request with the package `standardwebhooks`. */
import { Buffer } from "node:buffer";
import { createServer } from "node:http";
import { Webhook } from "standardwebhooks";

export const SECRET = `whsec_${btoa("the secret of the backend in tests")}`;

/** The ways in which a backend fails, each with the code and the words of the error. */
export const FAULTS = {
  "drops the connection": [(response) => response.socket.destroy(), "unavailable", /connection has failed/],
  hangs: [() => {}, "timeout", /not answered within \d+ ms/],
  "stalls in its answer": [(response) => response.write('{"allow":true}'), "timeout", /not answered within/],
  redirects: [
    (response) => response.writeHead(307, { location: "/login\u009b?next=hush" }).end(),
    "unavailable",
    /status 307, a redirect to "\/login/,
  ],
  "answers 401": [(response) => response.writeHead(401).end(), "unavailable", /status 401.*same secret/],
  "answers 500": [
    (response) => response.writeHead(500).end('{"allow":true,"reason":"hush"}'),
    "unavailable",
    /status 500.*backend's log/,
  ],
  "answers with HTML": [(response) => response.end("\n<!DOCTYPE html><p>Sign in"), "malformed", /HTML page/],
  "answers without end": [
    (response) => {
      const write = () => response.destroyed || response.write(" ".repeat(65_536), () => setTimeout(write));
      write();
    },
    "too-large",
    /longer than \d+ bytes/,
  ],
};

export class FakeBackend {
  /** Each has `body`, `headers` and `url`. */
  requests = [];
  /** While set, gets each response in place of `answer`. */
  fault;
  /** The number of requests whose connection is open, and that have no complete answer. */
  open = 0;
  url;
  #server;

  /** `answer` gets each body, and returns the JSON of the answer. */
  static async start(answer = () => undefined, secret = SECRET) {
    const backend = new FakeBackend();
    const server = backend.#server = createServer(async (request, response) => {
      const { headers, url } = request, text = Buffer.concat(await Array.fromAsync(request)).toString();
      backend.open++;
      response.on("close", () => backend.open--).on("error", () => {});
      let body;
      try {
        body = new Webhook(secret).verify(text, headers);
      } catch {
        return response.writeHead(401).end();
      }
      backend.requests.push({ body, headers, url });
      if (backend.fault !== undefined) return backend.fault(response, body);
      response.end(JSON.stringify(await answer(body)));
    });
    await new Promise((resolve) => server.listen(0, "127.0.0.1", resolve));
    backend.url = `http://127.0.0.1:${server.address().port}/flotilla`;
    return backend;
  }

  bodies(call) {
    return this.requests.map(({ body }) => body).filter((body) => body.call === call);
  }

  async [Symbol.asyncDispose]() {
    const closed = new Promise((resolve) => this.#server.close(resolve));
    this.#server.closeAllConnections();
    await closed;
  }
}
