/** Nodes that speak Centrifugo's protocol, and clients of its SDK for JavaScript in both encodings. */
import { Centrifuge as JsonClient } from "centrifuge";
import { Centrifuge as ProtobufClient } from "centrifuge/build/protobuf";
import { SignJWT } from "jose";
import { silentLogger } from "../../../mod.ts";
import { centrifuge } from "../../../src/addons/centrifuge/mod.ts";
import { jwt } from "../../../src/addons/jwt/mod.ts";
import { utf8 } from "../../../src/lib/bytes.ts";
import { LogNodes, record } from "../../support/log_nodes.ts";
import { until } from "../../support/until.ts";

export const SECRET = "s".repeat(32), KEY = "the-key";
export const ENCODINGS = ["json", "protobuf"];
export const RIGHTS = { "*": ["subscribe", "publish", "presence", "history"] };
export const CHANNELS = {
  "room:*": { presence: true, history: { entries: 1_000 } },
  "short": { history: { entries: 2 } },
  "brief": { history: { entries: 100, ageMs: 60_000 } },
  "lobby": { presence: true },
};

export const sign = (claims) => new SignJWT(claims).setProtectedHeader({ alg: "HS256" }).sign(utf8(SECRET));
export const inSeconds = (seconds) => Date.now() / 1_000 + seconds;

/** Resolves with `LogNodes`, which also have `visitor()` and `api()`. */
export async function startSite(count, options = {}, serveOptions = {}) {
  const site = await LogNodes.start(count, { channels: CHANNELS, ...options }, {
    ...jwt({ secret: SECRET, logger: silentLogger }),
    protocols: [centrifuge({ pushJoinLeave: ["lobby"] })],
    apiToken: KEY,
    ...serveOptions,
  });
  const visitors = [], dispose = site[Symbol.asyncDispose].bind(site);
  return Object.assign(site, {
    /** It does not connect yet. */
    visitor(encoding, node, claims, more) {
      return visitors[visitors.push(new Visitor(encoding, node, claims, more)) - 1];
    },
    /** Resolves with what `record()` returns for a client of Flotilla's SDK. */
    async sdk(node, name) {
      const client = await site.client(node, { token: await sign({ sub: "bob", channels: RIGHTS }) });
      const seen = record(client.channel(name));
      await seen.channel.subscribe();
      return seen;
    },
    async api(method, params, { node = site.nodes[0], key = KEY } = {}) {
      const body = typeof params === "string" ? params : JSON.stringify(params);
      const response = await fetch(`${node.listener.url}/centrifuge/api/${method}`, {
        method: "POST",
        headers: { "x-api-key": key },
        body,
      });
      return { status: response.status, ...await response.json() };
    },
    [Symbol.asyncDispose]() {
      for (const { client } of visitors) client.disconnect();
      return dispose();
    },
  });
}

class Visitor {
  /** The events of the client, and of the subscriptions that the server has made. */
  seen;
  #isJson;

  constructor(encoding, node, claims = {}, options = {}) {
    const nodeOf = () => this.node;
    this.node = node;
    this.#isJson = encoding === "json";
    this.client = new (this.#isJson ? JsonClient : ProtobufClient)("ws://node/connection/websocket", {
      websocket: class extends WebSocket {
        constructor(url, protocols) {
          super(url.replace("ws://node", nodeOf().url), protocols);
        }
      },
      getToken: () =>
        sign({ sub: "ann", channels: RIGHTS, ...typeof claims === "function" ? claims() : claims }),
      minReconnectDelay: 20,
      maxReconnectDelay: 100,
      ...options,
    });
    this.seen = this.#record(this.client, ["connected", "connecting", "disconnected", "message"]);
  }

  async connect(node = this.node) {
    this.node = node;
    this.client.connect();
    await this.client.ready(4_000);
    return this;
  }

  /** Returns the events of a new subscription. */
  follow(channel, options = {}) {
    const sub = this.client.newSubscription(channel, {
      minResubscribeDelay: 20,
      maxResubscribeDelay: 100,
      ...options,
    });
    const seen = Object.assign(this.#record(sub, []), { sub });
    sub.subscribe();
    return seen;
  }

  async join(channel, options) {
    const seen = this.follow(channel, options);
    await seen.sub.ready(4_000);
    return seen;
  }

  encode(value) {
    return this.#isJson ? value : utf8(JSON.stringify(value));
  }

  /** Text that is no JSON stays text. */
  decode(data) {
    if (this.#isJson || data === undefined) return data;
    const text = new TextDecoder().decode(data);
    try {
      return JSON.parse(text);
    } catch {
      return text;
    }
  }

  #record(emitter, more) {
    const seen = { data: [], order: [] };
    for (
      const event of [
        "subscribed",
        "subscribing",
        "unsubscribed",
        "publication",
        "join",
        "leave",
        "error",
        ...more,
      ]
    ) {
      seen[event] = [];
      emitter.on(event, (context) => {
        seen[event].push(context);
        seen.order.push(event);
        if (event === "publication") seen.data.push(this.decode(context.data));
      });
    }
    seen.has = (count, what = "publication") =>
      until(`${count} of ${what}`, () => seen[what].length >= count)
        .catch((cause) =>
          Promise.reject(
            new Error(`saw only ${seen.order.slice(-20)} ${JSON.stringify(seen.error.at(-1))}`, { cause }),
          )
        );
    return seen;
  }
}

/** A client that sends what a test says. `replies` has the lines that it has got. */
export async function rawClient(node, protocols = []) {
  const socket = new WebSocket(`${node.url}/connection/websocket`, protocols), replies = [];
  const closed = new Promise((resolve) => socket.onclose = ({ code, reason }) => resolve({ code, reason }));
  socket.onmessage = ({ data }) =>
    typeof data === "string" && replies.push(...data.split("\n").map((line) => JSON.parse(line)));
  await new Promise((resolve) => socket.onopen = resolve);
  const send = (...commands) =>
    socket.send(commands.map((each) => typeof each === "string" ? each : JSON.stringify(each)).join("\n"));
  const replyTo = async (
    id,
  ) => (await until(`reply ${id}`, () => replies.some((each) => each.id === id)),
    replies.find((each) => each.id === id));
  return { socket, replies, closed, send, replyTo, [Symbol.dispose]: () => socket.close() };
}

export const connectCommand = async (claims = {}) => ({
  id: 1,
  connect: { token: await sign({ sub: "ann", channels: RIGHTS, ...claims }) },
});
