/** Numbered clients in rooms of two, whose members are on different servers. */
import { HOST, type Kind } from "./contract.ts";

export const ROOM_SIZE = 2;
export const MESSAGE_BYTES = 200;
/** The packets of Socket.IO's protocol that join the default namespace, and that carry an event. */
const SOCKET_IO = { connect: "40", event: "42" };

const roomFor = (number: number): string => `room:${Math.floor(number / ROOM_SIZE)}`;

export class Clients implements Disposable {
  /** How many messages all clients together have received. */
  received = 0;
  readonly #isSocketIo: boolean;
  readonly #ports: readonly number[];
  readonly #sockets = new Map<number, WebSocket>();

  constructor(kind: Kind, ports: readonly number[]) {
    this.#isSocketIo = kind === "socket.io";
    this.#ports = ports;
  }

  connect(number: number): Promise<void> {
    const path = this.#isSocketIo ? "socket.io/?EIO=4&transport=websocket&" : "ws?";
    const port = this.#ports[number % this.#ports.length];
    const socket = new WebSocket(`ws://${HOST}:${port}/${path}room=${roomFor(number)}&user=user-${number}`);
    this.#sockets.set(number, socket);
    return new Promise((resolve, reject) => {
      socket.onclose = ({ code }) =>
        reject(new Error(`cannot connect to ${socket.url}: closed with ${code}`));
      socket.onopen = () => this.#isSocketIo ? socket.send(SOCKET_IO.connect) : resolve();
      socket.onmessage = ({ data }) => {
        if (!this.#isSocketIo || data.startsWith(SOCKET_IO.event)) this.received++;
        else if (data.startsWith(SOCKET_IO.connect)) resolve();
      };
    });
  }

  publish(number: number): void {
    const text = `${roomFor(number)} `.padEnd(MESSAGE_BYTES, "x");
    this.#sockets.get(number)?.send(this.#isSocketIo ? SOCKET_IO.event + JSON.stringify(["m", text]) : text);
  }

  /** Throws if the server has closed the connection before. */
  close(number: number): void {
    const socket = this.#sockets.get(number);
    if (socket?.readyState !== WebSocket.OPEN) throw new Error(`client ${number} has lost its connection`);
    socket.close();
    this.#sockets.delete(number);
  }

  [Symbol.dispose](): void {
    for (const socket of this.#sockets.values()) socket.close();
  }
}
