/** SDK clients in rooms, and what they have sent and received. */
import { connect, type FlotillaClient, silentLogger } from "../../../mod.ts";

/** An interval during which a client was subscribed on one node. */
interface Stay {
  readonly node: string;
  readonly from: number;
  to: number;
}

export class Listener {
  readonly room: string;
  readonly stays: Stay[] = [];
  readonly received: Set<number> = new Set();
  readonly problems: string[] = [];
  /** The sequence number last received from each publisher. */
  readonly #latest = new Map<string, number>();
  #client: FlotillaClient | undefined;

  constructor(room: string) {
    this.room = room;
  }

  async start(url: string): Promise<void> {
    const client = this.#client = await connect(url, { logger: silentLogger, reconnectDelayMsMax: 500 });
    const room = client.channel(this.room);
    client.on("disconnect", () => this.#leave());
    client.on("reconnect", () => this.#leave());
    client.on("close", () => this.#leave());
    room.on("subscribed", () => this.#join(client.nodeId));
    room.on("message", (data, { connectionId }) => this.#heard(Number(data), connectionId ?? ""));
    await room.subscribe();
  }

  /** Returns the node on which the client stayed subscribed for the whole interval [`from`, `to`]. */
  nodeDuring(from: number, to: number): string | undefined {
    return this.stays.find((stay) => stay.from <= from && stay.to >= to)?.node;
  }

  /** Returns how many connections of the client have ended between `from` and `to`. */
  lostDuring(from: number, to: number): number {
    return this.stays.filter((stay) => from <= stay.to && stay.to <= to).length;
  }

  async stop(): Promise<void> {
    this.#client?.close();
    await this.#client?.closed;
  }

  get #place(): string {
    return `${this.room} at ${this.stays.at(-1)?.node} at ${Date.now()}`;
  }

  #join(node: string): void {
    // A partition between nodes can make `subscribed` fire again although the client has not reconnected. In
    // that case, the current `Stay` continues.
    if (this.stays.at(-1)?.to !== Infinity) this.stays.push({ node, from: Date.now(), to: Infinity });
  }

  #leave(): void {
    const stay = this.stays.at(-1);
    if (stay?.to === Infinity) stay.to = Date.now();
  }

  #heard(number: number, publisher: string): void {
    if (this.received.has(number)) this.problems.push(`${this.#place}: ${number} came twice`);
    if (number < (this.#latest.get(publisher) ?? 0)) {
      this.problems.push(`${this.#place}: ${number} was late`);
    }
    this.#latest.set(publisher, number);
    this.received.add(number);
  }
}

export interface Publication {
  readonly number: number;
  /** The publisher's node. Undefined if the publisher moved to another node during the call. */
  readonly node: string | undefined;
  readonly room: string;
  readonly from: number;
  readonly to: number;
  readonly connections: number;
  readonly unknown: number;
}

/** Publishes numbered messages. All publishers share one sequence of numbers. */
export class Publishers {
  readonly publications: Publication[] = [];
  failed = 0;
  #number = 0;
  readonly #inFlight = new Set<Promise<void>>();
  /** The publishing clients, keyed by the node to which each first connected. */
  readonly #clients = new Map<string, FlotillaClient>();

  async start(node: string, url: string): Promise<void> {
    this.#clients.set(node, await connect(url, { logger: silentLogger, reconnectDelayMsMax: 500 }));
  }

  publish(firstNode: string, room: string): void {
    const client = this.#clients.get(firstNode);
    // Skips the publication if the client is disconnected. The SDK would queue the publication, and might not
    // send it until the node has restarted.
    if (client?.connected !== true) return;
    const number = ++this.#number;
    const from = Date.now();
    const { nodeId } = client;
    const done = client.channel(room).publish(String(number)).then(({ connections, unknown }) => {
      const node = client.nodeId === nodeId ? nodeId : undefined;
      this.publications.push({ number, node, room, from, to: Date.now(), connections, unknown });
    }, () => void this.failed++);
    this.#inFlight.add(done);
    void done.then(() => this.#inFlight.delete(done));
  }

  publishEverywhere(room: string): void {
    for (const node of this.#clients.keys()) this.publish(node, room);
  }

  async stop(): Promise<void> {
    await Promise.all(this.#inFlight);
    for (const client of this.#clients.values()) client.close();
    await Promise.all([...this.#clients.values()].map(({ closed }) => closed));
  }
}
