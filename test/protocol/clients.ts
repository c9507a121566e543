/** A real client of each protocol, in the form that suite.ts describes. */
import { Buffer } from "node:buffer";
import { expect } from "bun:test";
import { JSON_CODEC } from "../../src/addons/centrifuge/json.ts";
import { PROTOBUF_CODEC } from "../../src/addons/centrifuge/protobuf.ts";
import { protocolOf } from "../../src/addons/centrifuge/pushes.ts";
import { utf8 } from "../../src/lib/bytes.ts";
import { EVENT_PROTOCOLS } from "../../src/protocol/events/protocol.ts";
import { PLAIN } from "../../src/protocol/plain/protocol.ts";
import { SDK } from "../../src/protocol/sdk/protocol.ts";
import { startSite } from "../addons/centrifuge/site.ts";
import { PageSource } from "../server/http_clients/page_source.ts";
import { until } from "../support/until.ts";

const textOrBytes = (data) => typeof data === "string" ? data : new Uint8Array(data);
const fromBase64 = (text) => new Uint8Array(Buffer.from(text, "base64"));
const refusal = (cause) => new Error("refused", { cause });

/** Opens a plain WebSocket whose token follows the handshake. */
export function dial(url, messages = []) {
  const socket = new WebSocket(url, ["flotilla.plain", "flotilla.token"]);
  socket.binaryType = "arraybuffer";
  socket.onmessage = ({ data }) => messages.push(textOrBytes(data));
  const closed = new Promise((resolve) => socket.onclose = ({ code, reason }) => resolve({ code, reason }));
  return { socket, messages, closed, opened: new Promise((resolve) => socket.onopen = resolve) };
}

export const PLAIN_CLIENT = {
  protocol: PLAIN,
  async open(site, { token, channel }) {
    const messages = [];
    let current;
    async function connect(node) {
      const before = messages.length;
      current = dial(`${node.url}/ws?channel=${channel}`, messages);
      await current.opened;
      current.socket.send(token);
      await until("an answer", () => messages.length > before || current.socket.readyState > 1);
      if (messages.length === before) throw refusal(await current.closed);
      expect(JSON.parse(messages.splice(before, 1)[0])).toEqual({ userId: token });
    }
    await connect(site.nodes[0]);
    const close = () => current.socket.close();
    return {
      send: (data) => current.socket.send(data),
      close,
      leave: close,
      comeBack: connect,
      messages: () => messages,
      publications: () => messages,
      alarms: () => 0,
      closed: () => current.closed,
    };
  },
};

export const SDK_CLIENT = {
  protocol: SDK,
  async open(site, { token, channel }) {
    const { client, leave, comeBack } = await site.traveller(site.nodes[0], { token });
    const messages = [], publications = [], recoveries = [];
    client.on("message", (data) => messages.push(textOrBytes(data)));
    await client.subscribe(channel, {
      onMessage: (data) => publications.push(textOrBytes(data)),
      onSubscribed: ({ recovered }) => recoveries.push(recovered),
    }).ready;
    return {
      send: (data) => client.send(data),
      close: () => client.close(),
      leave,
      async comeBack(node) {
        const before = recoveries.length;
        comeBack(node);
        await until("the subscription", () => recoveries.length > before);
      },
      messages: () => messages,
      publications: () => publications,
      // The first subscription has nothing to recover.
      alarms: () => recoveries.slice(1).filter((recovered) => !recovered).length,
      closed: () => client.closed,
    };
  },
};

/** Centrifugo's SDK for JavaScript. `encoding` is `json` or `protobuf`. */
export function centrifugeClient(encoding) {
  const isJson = encoding === "json", codec = isJson ? JSON_CODEC : PROTOBUF_CODEC;
  const dataOf = ({ data }) => isJson ? data : new Uint8Array(data);
  return {
    protocol: protocolOf(codec),
    decode: (frame) => codec.split(frame).map(codec.command),
    start: startSite,
    async open(site, { token, channel }) {
      const visitor = site.visitor(encoding, site.nodes[0], {}, { getToken: () => Promise.resolve(token) });
      const { client, seen } = visitor,
        closed = () => seen.has(1, "disconnected").then(() => seen.disconnected[0]);
      await visitor.connect().catch(async () => Promise.reject(refusal(await closed())));
      const room = await visitor.join(channel);
      return {
        send: (data) => client.send(isJson || typeof data !== "string" ? data : utf8(data)),
        close: () => client.disconnect(),
        leave: () => client.disconnect(),
        comeBack: (node) => visitor.connect(node).then(() => room.sub.ready(4_000)),
        messages: () => seen.message.map(dataOf),
        publications: () => room.publication.map(dataOf),
        alarms: () => room.subscribed.slice(1).filter(({ recovered }) => !recovered).length,
        closed,
      };
    },
  };
}

/** An `EventSource`. `format` is `text` or `json`. */
export function eventsClient(format) {
  function messageOf({ type, data }) {
    if (format === "text") return { data: type === "bytes" ? fromBase64(data) : data };
    const message = JSON.parse(data);
    return { ...message, data: message.data ?? fromBase64(message.base64) };
  }
  return {
    protocol: EVENT_PROTOCOLS.get(format),
    serveOptions: { httpClients: true },
    async open(site, { token, channel }) {
      const pages = [], close = () => pages.at(-1).close();
      const eventsOf = (...types) =>
        pages.flatMap(({ events }) => events).filter(({ type }) => types.includes(type));
      // The format `text` does not say where a message comes from.
      const dataFrom = (source) =>
        eventsOf("message", "bytes").map(messageOf)
          .filter((message) => format === "text" || message.channel === source).map(({ data }) => data);
      async function connect({ listener }) {
        const lastEventId = pages.at(-1)?.lastEventId ?? "";
        const page = new PageSource(
          `${listener.url}/events?${new URLSearchParams({ token, channel, format, lastEventId })}`,
        );
        pages.push(page);
        await until(
          "an answer",
          () => page.dataOf("subscribed").length > 0 || page.finalStatus !== undefined,
        );
        if (page.finalStatus !== undefined) throw refusal({ code: page.finalStatus });
      }
      await connect(site.nodes[0]);
      return {
        close,
        leave: close,
        comeBack: connect,
        messages: () => dataFrom(undefined),
        publications: () => dataFrom(channel),
        alarms: () => eventsOf("gap").length,
        async closed() {
          await until("the page to give up", () => pages.at(-1).finalStatus !== undefined);
          return JSON.parse(eventsOf("close")[0].data);
        },
      };
    },
  };
}
