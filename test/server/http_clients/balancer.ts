/** A balancer without WebSockets and without sticky sessions. It sends a client's POSTs to other nodes than its stream. */
import { createServer, type IncomingMessage, request } from "node:http";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";

export interface Balancer extends Disposable {
  readonly host: string;
  /** The nodes that are in service. */
  ports: number[];
  /** The port of a node that gets no new sessions. */
  leaving?: number;
  /** Every so many POSTs of the SDK reach their node, but lose their answer. */
  losesEvery: number;
  /** What it holds back until a response has ended. */
  buffers: "nothing" | "the body" | "the response";
  /** Says how many bytes of the answer to a poll arrive. With -1, the client gets an error instead. */
  passes: (bytes: number) => number;
}

/** The parameter `at` of a stream is the port of its node, while that is in service. */
export async function startBalancer(ports: number[]): Promise<Balancer> {
  const owners = new Map<string, number>();
  let turn = 0, posts = 0;
  const choose = ({ url = "", headers }: IncomingMessage): number => {
    const wished = Number(/[?&]at=(\d+)/.exec(url)?.[1]),
      owner = owners.get(`${headers["flotilla-session"]}`);
    const avoided = owner ?? balancer.leaving ?? Number(/[?&]not=(\d+)/.exec(url)?.[1]);
    const others = balancer.ports.filter((port) => port !== avoided);
    return balancer.ports.includes(wished) ? wished : others[turn++ % others.length] ?? avoided;
  };
  const server = createServer((incoming, outgoing) => {
    const { method, url: path, headers } = incoming, port = choose(incoming);
    const passed = request({ host: "127.0.0.1", port, method, path, headers, agent: false }, (answer) => {
      if ("flotilla-session" in answer.headers) owners.set(`${answer.headers["flotilla-session"]}`, port);
      if ("flotilla-sequence" in headers && ++posts % balancer.losesEvery === 0) {
        return void outgoing.writeHead(502).end();
      }
      const { statusCode = 502, headers: { "content-length": _, ...told } } = answer;
      if (balancer.buffers !== "the response") outgoing.writeHead(statusCode, told).flushHeaders();
      if (balancer.buffers === "nothing") {
        return void answer.on("error", () => outgoing.destroy()).pipe(outgoing);
      }
      buffer(answer).then((body) => {
        const isPoll = "flotilla-poll" in headers && "flotilla-session" in headers;
        const bytes = isPoll ? balancer.passes(body.length) : body.length;
        if (bytes < 0) return outgoing.destroy();
        if (!outgoing.headersSent) outgoing.writeHead(statusCode, told);
        return outgoing.end(body.subarray(0, bytes));
      }, () => outgoing.destroy());
    });
    passed.on("error", () => outgoing.destroy());
    outgoing.on("close", () => passed.destroy());
    incoming.pipe(passed);
  });
  server.on(
    "upgrade",
    (_incoming, socket) => socket.on("error", () => {}).end("HTTP/1.1 403 Forbidden\r\n\r\n"),
  );
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const balancer: Balancer = {
    host: `127.0.0.1:${(server.address() as AddressInfo).port}`,
    ports,
    losesEvery: Infinity,
    buffers: "nothing",
    passes: (bytes) => bytes,
    [Symbol.dispose]() {
      server.close();
      server.closeAllConnections();
    },
  };
  return balancer;
}
