/** What the clients of each contender send. */
import { Buffer } from "node:buffer";
import { createHmac } from "node:crypto";
import {
  CAPABILITIES,
  encodeCapabilities,
  encodePublish,
  encodeRequest,
  encodeSubscribe,
  SENDER_BYTES,
  SUBPROTOCOL,
  TOPIC,
} from "../../src/protocol/sdk/frames.ts";
import { encodeLogRequest, HAS_HISTORY, LOG_TOPIC } from "../../src/protocol/sdk/logs.ts";
import { JWT_SECRET, type Protocol } from "./contract.ts";

type Message = string | Uint8Array;

/** One client, as its dialect sees it. */
export class Speaker {
  readonly userId: string;
  readonly room: string;
  readonly sender: Uint8Array<ArrayBuffer> = crypto.getRandomValues(new Uint8Array(SENDER_BYTES));
  requests = 0;

  constructor(userId: string, room: string) {
    this.userId = userId;
    this.room = room;
  }

  /** A JWT that lets the user into the room. */
  get token(): string {
    const channels = { [this.room]: ["subscribe", "publish", "presence", "history"] };
    const claims = { sub: this.userId, exp: Math.floor(Date.now() / 1_000) + 86_400, channels };
    const signed = [{ alg: "HS256", typ: "JWT" }, claims]
      .map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
    return `${signed}.${createHmac("sha256", JWT_SECRET).update(signed).digest("base64url")}`;
  }
}

export interface Dialect {
  path(speaker: Speaker): string;
  readonly subprotocol?: string;
  /** The first messages of a client, and a text with which the server confirms them. */
  readonly greeting?: { messages(speaker: Speaker): readonly Message[]; readonly answer: string };
  publication(speaker: Speaker, message: string): Message;
}

const SOCKET_IO_PATH = "/socket.io/?EIO=4&transport=websocket";

function sdkRequest(speaker: Speaker, topic: number, data: Message): Uint8Array {
  return encodeRequest({ number: ++speaker.requests, ageMs: 0, sender: speaker.sender, topic, data });
}

export const DIALECTS: Readonly<Record<Protocol, Dialect>> = {
  plain: { path: () => "/ws", publication: (_speaker, message) => message },
  sdk: {
    path: () => "/ws",
    subprotocol: SUBPROTOCOL,
    publication: (speaker, message) =>
      sdkRequest(speaker, TOPIC.publish, encodePublish(speaker.room, message)),
  },
  "sdk-app": {
    path: ({ token }) => `/ws?token=${token}`,
    subprotocol: SUBPROTOCOL,
    greeting: {
      messages: (speaker) => [
        encodeCapabilities(CAPABILITIES),
        sdkRequest(speaker, TOPIC.subscribe, encodeSubscribe(speaker.room, true)),
      ],
      // The end of the reply to request 1. The hello has the word, too.
      answer: `\x01${HAS_HISTORY}`,
    },
    publication: (speaker, data) =>
      sdkRequest(
        speaker,
        LOG_TOPIC.publishOnce,
        encodeLogRequest({ name: speaker.room, number: speaker.requests - 1, data }),
      ),
  },
  // The methods are 0 to connect, 1 to subscribe and 3 to publish.
  "centrifuge-2021": {
    path: () => "/connection/websocket",
    greeting: {
      messages: ({ token, room }) => [
        `{"id":1,"params":{"token":"${token}"}}`,
        `{"id":2,"method":1,"params":{"channel":"${room}"}}`,
      ],
      answer: '"recoverable":true',
    },
    publication: (speaker, message) =>
      `{"id":${
        2 + ++speaker.requests
      },"method":3,"params":{"channel":"${speaker.room}","data":"${message}"}}`,
  },
  "socket.io": {
    path: () => SOCKET_IO_PATH,
    greeting: { messages: () => ["40"], answer: "40{" },
    publication: (_speaker, message) => `42["m","${message}"]`,
  },
  "socket.io-app": {
    path: () => SOCKET_IO_PATH,
    greeting: { messages: ({ token }) => [`40{"token":"${token}"}`], answer: "40{" },
    publication: (speaker, message) => `42${++speaker.requests}["m","${message}"]`,
  },
  nats: {
    path: () => "/",
    greeting: {
      messages: ({ room }) => [`CONNECT {"verbose":false}\r\nSUB ${room} 1\r\nPING\r\n`],
      answer: "PONG",
    },
    publication: ({ room }, message) => `PUB ${room} ${message.length}\r\n${message}\r\n`,
  },
};
