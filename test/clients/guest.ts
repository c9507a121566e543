/** One client in the room, with a record of what it has seen. It runs in Node and in a browser. */
import { KINDS } from "./kinds.ts";
import { Writer } from "./writer.ts";

export class Guest {
  #seen = { got: [], alarms: [], transports: [], subscriptions: 0 };
  #writer = new Writer();
  #name;
  #client;

  async join({ name, kind, host, token }, EventSource = globalThis.EventSource) {
    const seen = this.#seen, alarm = (text) => seen.alarms.push(`${text}, after ${seen.got.length} messages`);
    this.#name = name;
    this.#client = await KINDS[kind]({ host, token, EventSource }, {
      message: (id) => seen.got.push(id),
      transport: (transport) => seen.transports.includes(transport) || seen.transports.push(transport),
      // The first subscription has nothing to recover.
      subscribed: (recovered) => seen.subscriptions++ === 0 || recovered || alarm("not recovered"),
      alarm,
    });
  }

  talk() {
    if (this.#client.publish) this.#writer.start(this.#name, this.#client.publish);
  }

  hush() {
    return this.#writer.stop();
  }

  /** A summary of `record()` that is cheap to poll. */
  progress() {
    const { got, alarms, subscriptions } = this.#seen;
    return {
      last: got.at(-1),
      count: got.length,
      alarms,
      subscriptions,
      isWriter: this.#client.publish !== undefined,
      acknowledged: this.#writer.acknowledged.length,
    };
  }

  record() {
    return { ...this.#seen, ...this.#writer };
  }

  leave() {
    this.#client?.close();
    void this.hush();
  }
}
