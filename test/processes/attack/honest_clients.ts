import { until } from "../../support/until.ts";

/** How often each client sends a message, in milliseconds. */
const SEND_MS = 2_000;
/** The maximum number of concurrent connection attempts. */
const CONNECTING = 50;

interface HonestClient {
  readonly id: string;
  readonly socket: WebSocket;
  sent: number;
  /** How many messages have arrived from each sender. */
  readonly received: Map<string, number>;
}

/**
 * A ring of clients in which each client sends numbered messages to the next. Counts missing messages and
 * measures latency.
 */
export class HonestClients implements Disposable {
  /** Each client sends to the next one in this list, and the last one to the first. */
  readonly #clients: HonestClient[] = [];
  readonly #timers: ReturnType<typeof setInterval>[] = [];
  #tookMs: number[] = [];
  /** What went wrong: lost, repeated or reordered messages, and closed connections. */
  readonly problems: string[] = [];

  /** Connects `count` clients to each of the nodes at `ports`. */
  static async connect(ports: readonly number[], count: number, token: string): Promise<HonestClients> {
    const all = new HonestClients();
    const wanted = Array.from({ length: count * ports.length }, (_, index) => index);
    while (wanted.length > 0) {
      const connecting = wanted.splice(0, CONNECTING);
      await Promise.all(connecting.map((index) => {
        return all.#add(`honest-${index}`, ports[index % ports.length] as number, token);
      }));
    }
    return all;
  }

  async #add(id: string, port: number, token: string): Promise<void> {
    const socket = new WebSocket(`ws://127.0.0.1:${port}/ws?id=${id}&token=${token}`);
    const client: HonestClient = { id, socket, sent: 0, received: new Map() };
    await new Promise<void>((resolve, reject) => {
      socket.onopen = () => resolve();
      socket.onerror = () => reject(new Error(`${id} could not connect to port ${port}`));
    });
    socket.onmessage = ({ data }) => this.#received(client, String(data));
    socket.onclose = ({ code, reason }) => this.problems.push(`${id} was closed: ${code} ${reason}`);
    this.#clients[Number(id.split("-")[1])] = client;
  }

  /** Starts the send loops of all clients, evenly staggered. */
  start(): void {
    for (const [index, client] of this.#clients.entries()) {
      const to = this.#clients[(index + 1) % this.#clients.length] as HonestClient;
      setTimeout(() => {
        const send = (): void => client.socket.send(`${to.id} ${client.sent++} ${performance.now()}`);
        this.#timers.push(setInterval(send, SEND_MS));
      }, index / this.#clients.length * SEND_MS);
    }
  }

  #received({ id, received }: HonestClient, text: string): void {
    const [from = "", number, sentAt] = text.split(" ");
    const expected = received.get(from) ?? 0;
    if (Number(number) !== expected) {
      this.problems.push(`${from} to ${id}: message ${number} arrived instead of ${expected}`);
    }
    received.set(from, Number(number) + 1);
    this.#tookMs.push(performance.now() - Number(sentAt));
  }

  /** Returns the latency of the messages that have arrived since the last call of this method. */
  latency(): { readonly messages: number; readonly p50Ms: number; readonly p99Ms: number } {
    const sorted = this.#tookMs.sort((a, b) => a - b);
    this.#tookMs = [];
    const at = (share: number): number =>
      Math.round((sorted[Math.floor(sorted.length * share)] ?? 0) * 10) / 10;
    return { messages: sorted.length, p50Ms: at(0.5), p99Ms: at(0.99) };
  }

  /** Stops sending. Rejects if not all messages arrive. */
  async finish(limitMs: number): Promise<void> {
    for (const timer of this.#timers) clearInterval(timer);
    const missing = (): string[] =>
      this.#clients.flatMap((client, index) => {
        const to = this.#clients[(index + 1) % this.#clients.length];
        const arrived = to?.received.get(client.id) ?? 0;
        return arrived === client.sent ? [] : `${client.id}: ${client.sent - arrived} of ${client.sent}`;
      });
    await until("all messages have arrived", () => missing().length === 0, limitMs).catch(() => {
      this.problems.push(`missing messages: ${missing().join(", ")}`);
    });
  }

  [Symbol.dispose](): void {
    for (const timer of this.#timers) clearInterval(timer);
    for (const { socket } of this.#clients) {
      socket.onclose = null;
      socket.close();
    }
  }
}
