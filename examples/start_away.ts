/** Demonstrates that an SDK client gets the messages that were published while it was away. */
import { connect, type FlotillaClient } from "../mod.ts";
import { type Demo, type DemoNode, NEWS } from "./start_nodes.ts";

const RETURN_MS = 20_000;

/** An SDK client that reads the channel `NEWS`. Once it is disconnected, it stays away until `comeBack()`. */
export class Reader {
  readonly #published: string[] = [];
  readonly #received: unknown[] = [];
  #client: FlotillaClient | undefined;
  #network: PromiseWithResolvers<void> | undefined;

  /** Connects to `home`. The client also knows the addresses of `others`. */
  async come(home: DemoNode, others: readonly DemoNode[]): Promise<void> {
    const urls = [home, ...others].map(({ url }) => `${url.replace("http", "ws")}/ws?id=reader`);
    // The SDK awaits `query` before each attempt to connect, so a pending promise keeps the client offline.
    const query = async (): Promise<Record<string, string>> => {
      await this.#network?.promise;
      return {};
    };
    const client = this.#client = await connect(urls, { query });
    if (client.nodeId !== home.name) throw new Error(`the reader connects to the node on ${home.name}`);
    this.#network = Promise.withResolvers();
    client.channel(NEWS).on("message", (data) => this.#received.push(data));
    await client.channel(NEWS).subscribe();
  }

  /** Publishes `count` numbered messages, through each of `nodes` in turn. */
  async publish(nodes: readonly DemoNode[], count: number): Promise<void> {
    for (let index = 0; index < count; index++) {
      const text = `news ${this.#published.length + 1}`;
      await (nodes[index % nodes.length] as DemoNode).publish(text, NEWS);
      this.#published.push(text);
    }
  }

  /** Lets the client reconnect, and returns a report. Throws unless it then has each message once and in order. */
  async comeBack(demo: Demo): Promise<string[]> {
    const client = this.#client as FlotillaClient;
    const [had, all] = [this.#received.length, this.#published.length];
    if (client.connected || had === all) throw new Error("the reader is away while messages are published");
    let isRecovered: boolean | undefined;
    client.channel(NEWS).on("subscribed", ({ recovered }) => isRecovered = recovered);
    this.#network?.resolve();
    const ms = await demo.until(
      "the reader is back",
      RETURN_MS,
      () => Promise.resolve(isRecovered !== undefined),
    );
    client.close();
    await client.closed;
    if (String(this.#received) !== String(this.#published)) {
      throw new Error(
        `the reader gets all ${all} messages once and in order, not: ${this.#received.join(", ")}`,
      );
    }
    if (!isRecovered) throw new Error("the reader is told that it has missed nothing");
    return [
      `  it had ${had} of ${all} messages; ${
        ms.toFixed(0)
      } ms later, the node on ${client.nodeId} had sent it the rest`,
      `  it got all ${this.#received.length}, each once and in order`,
    ];
  }
}
