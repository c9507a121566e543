/** A TCP server that stands in for a node's broker. Tests can change the server's behaviour on the fly. */
import http from "node:http";
import net from "node:net";
import { WebSocketServer } from "ws";

/** A handler for the stand-in server's incoming TCP connections. */
export type Answer = (socket: net.Socket) => void;

const NOT_FOUND = http.createServer((_request, response) => response.writeHead(404).end("not here"));
const TEXT_SENDER = new WebSocketServer({ noServer: true });
TEXT_SENDER.on("connection", (webSocket) => webSocket.send("hello"));
const TEXT_SERVER = http.createServer();
TEXT_SERVER.on(
  "upgrade",
  (request, socket, head) =>
    TEXT_SENDER.handleUpgrade(
      request,
      socket,
      head,
      (webSocket) => TEXT_SENDER.emit("connection", webSocket, request),
    ),
);

/** Servers that are not brokers. They run in this process. `text` is a WebSocket server that sends text. */
export const OTHER_SERVERS: Readonly<
  Record<"closes" | "resets" | "nonsense" | "http" | "text", Answer>
> = {
  closes: (socket) => void socket.destroy(),
  resets: (socket) => void socket.resetAndDestroy(),
  nonsense: (socket) => void socket.write(Uint8Array.from({ length: 4_096 }, (_, at) => at * at)),
  http: (socket) => void NOT_FOUND.emit("connection", socket),
  text: (socket) => void TEXT_SERVER.emit("connection", socket),
};

/** Returns a handler that forwards connections to 127.0.0.1, using the port in `url`. */
export function forwardTo(url: string): Answer {
  const port = Number(new URL(url).port);
  return (socket) => {
    const other = net.connect(port, "127.0.0.1");
    socket.pipe(other).pipe(socket);
    other.on("error", () => socket.destroy());
    other.on("close", () => socket.destroy());
    socket.on("close", () => other.destroy());
  };
}

export class StandIn implements AsyncDisposable {
  /** How many connections were opened since the last call of `become()`. */
  attempts = 0;
  readonly port: number;
  #answer: Answer;
  readonly #server: net.Server;
  readonly #sockets: Set<net.Socket>;

  private constructor(server: net.Server, sockets: Set<net.Socket>, answer: Answer) {
    this.#server = server;
    this.#sockets = sockets;
    this.#answer = answer;
    this.port = (server.address() as net.AddressInfo).port;
  }

  /** Starts on `port`, by default a free port. */
  static async start(answer: Answer, port = 0): Promise<StandIn> {
    const sockets = new Set<net.Socket>();
    const server = net.createServer((socket) => {
      sockets.add(socket);
      socket.on("close", () => sockets.delete(socket));
      socket.on("error", () => undefined);
      self.attempts++;
      self.#answer(socket);
    });
    await new Promise<void>((resolve) => server.listen(port, "127.0.0.1", resolve));
    const self = new StandIn(server, sockets, answer);
    return self;
  }

  /** Handles new connections with `answer`, and closes the existing ones. */
  become(answer: Answer): void {
    this.attempts = 0;
    this.#answer = answer;
    for (const socket of this.#sockets) socket.destroy();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const socket of this.#sockets) socket.destroy();
    await new Promise((resolve) => this.#server.close(resolve));
  }
}
