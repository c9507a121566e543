/** Messages that no history keeps, so that they arrive only if the sending node finds the receiver. */
import { expect } from "bun:test";
import { until } from "../../../support/until.ts";
import { WAIT_MS } from "./fleet.ts";

export class Probes {
  #fleet;
  #receivers = [];
  #count = 0;

  constructor(fleet) {
    this.#fleet = fleet;
  }

  /** Each client has a room of its own, so most nodes have no subscriber of it. */
  async join(client, userId) {
    const room = client.channel(`plain:${userId}`), got = [];
    for (const source of [client, room]) source.on("message", (text) => got.push(text));
    await room.subscribe();
    this.#receivers.push({ client, userId, room, got });
  }

  /** Sends during `step`, so that the nodes remember where the receivers were. These messages may be lost. */
  async during(step) {
    const pending = [];
    const send = () => Promise.allSettled(this.#receivers.flatMap((receiver) => this.#sendTo(receiver)));
    const timer = setInterval(() => pending.push(send()), 1_000);
    const result = await step().finally(() => clearInterval(timer));
    await Promise.all(pending);
    await this.#check();
    return result;
  }

  /** Expects that each node reaches each connection, user and room at the first attempt, and nothing came twice. */
  async #check() {
    for (const receiver of this.#receivers) {
      const { client, room, got } = receiver;
      await until("a client to connect", () => client.connected, WAIT_MS);
      await room.subscribe();
      const sent = await Promise.all(this.#sendTo(receiver));
      const missing = () => sent.filter(({ text }) => !got.includes(text));
      await until("the probes", () => missing().length === 0, WAIT_MS).catch(() => {});
      expect(missing()).toEqual([]);
      expect(got.filter((text, at) => got.indexOf(text) !== at)).toEqual([]);
    }
  }

  #sendTo({ client, userId, room }) {
    const paths = [`messages/${client.connectionId}`, `users/${userId}`, `channels/${room.name}`];
    return this.#fleet.running.flatMap((node) =>
      paths.map(async (path) => {
        const text = `${this.#count++} from ${node.port} to ${path}`;
        return {
          text,
          answer: await this.#fleet.http(node, `/api/${path}`, {
            method: "POST",
            body: new Blob([text], { type: "text/plain" }),
          }),
        };
      })
    );
  }
}
