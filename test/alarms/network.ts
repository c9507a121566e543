/** Loses the packets between one node of this process and its peers. Its clients and its Redis still reach the node. */
import { BrokerTransport } from "../../transports/brokers/transport.ts";
import { WsTransport } from "../../transports/ws.ts";

export class Network {
  /** The nodeId, or undefined. */
  cutOff;
  #restorers = [];

  /** Must be created before the nodes start. */
  constructor() {
    const passes = (nodeId) => nodeId !== this.cutOff;
    for (const { prototype } of [BrokerTransport, WsTransport]) {
      const { send, start } = prototype;
      prototype.send = function (to, ...rest) {
        if (passes(to)) send.call(this, to, ...rest);
      };
      prototype.start = function (sink) {
        const packet = sink.packet.bind(sink);
        sink.packet = (from, ...rest) => passes(from) ? packet(from, ...rest) : undefined;
        return start.call(this, sink);
      };
      this.#restorers.push(() => Object.assign(prototype, { send, start }));
    }
  }

  [Symbol.dispose]() {
    for (const restore of this.#restorers) restore();
  }
}
