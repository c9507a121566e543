import { type Bytes, utf8 } from "../../lib/bytes.ts";
import type { Clock, Timer } from "../../lib/clock.ts";
import { toBase64 } from "../../lib/codec/base64.ts";
import { FlotillaError, reasonOf } from "../../lib/errors.ts";
import { ABNORMAL, CLOSE } from "../../lib/net/close_codes.ts";
import {
  closeRecord,
  POLL_HEADER,
  PROTOCOL_HEADER,
  RECORD,
  recordHead,
  RecordReader,
  SESSION_HEADER,
} from "../../protocol/sdk/records.ts";
import type { ClientClose, WebSocketConstructor } from "../contract.ts";
import { CLOSED, CLOSING, CONNECTING, Listeners, OPEN } from "./listeners.ts";
import { SessionRequests } from "./session_requests.ts";
import { Uploads } from "./uploads.ts";

/** The longest message from a node, in bytes. The WebSockets of Node and Bun have this limit, too. */
const DOWNLOAD_BYTES_MAX = 134_217_728;
/** How long the response may stay silent after the node has said that the session is over, in ms. It has the close code. */
const LAST_RECORD_MS = 2_000;

export function httpSocketClass(clock: Clock): WebSocketConstructor {
  return class extends HttpSocket {
    constructor(url: string, protocols: string[]) {
      super(url, protocols, clock);
    }
  };
}

/** A WebSocket that is made of one streaming response or of polls, and of POSTs: see protocol/sdk/records.ts. */
class HttpSocket extends Listeners {
  readyState: number = CONNECTING;
  protocol = "";
  binaryType = "arraybuffer";
  readonly #clock: Clock;
  readonly #end = new AbortController();
  #uploads: Uploads | undefined;
  #lastRecord: Timer | undefined;
  readonly #records = new RecordReader(DOWNLOAD_BYTES_MAX);
  #receivedBytes = 0;
  #close: ClientClose = { code: ABNORMAL, reason: "" };

  constructor(url: string, protocols: string[], clock: Clock) {
    super();
    this.#clock = clock;
    this.#run(new URL(url.replace("ws", "http")), protocols).catch((thrown) => {
      if (this.readyState === CONNECTING) this.emit({ type: "error", message: reasonOf(thrown) });
    }).then(() => this.terminate());
  }

  get bufferedAmount(): number {
    return this.#uploads?.bytes ?? 0;
  }

  send(data: string | Bytes): void {
    if (this.readyState !== OPEN) return;
    const isText = typeof data === "string", payload = isText ? utf8(data) : new Uint8Array(data);
    this.#uploads?.add(recordHead(isText ? RECORD.text : RECORD.bytes, payload.length), payload);
  }

  close(code: number = CLOSE.normal, reason = ""): void {
    if (this.readyState === CONNECTING) this.terminate();
    if (this.readyState !== OPEN) return;
    this.readyState = CLOSING;
    const isValid = code === CLOSE.normal || (code >= 3_000 && code < 5_000);
    // The SDK uses this code where a WebSocket refuses one.
    this.#uploads?.add(closeRecord(isValid ? code : 4_000, reason));
  }

  terminate(): void {
    if (this.readyState === CLOSED) return;
    this.readyState = CLOSED;
    this.#lastRecord?.cancel();
    this.#end.abort();
    queueMicrotask(() => this.emit({ type: "close", ...this.#close }));
  }

  async #run(url: URL, protocols: string[]): Promise<void> {
    const init = {
      method: "POST",
      credentials: "include",
      signal: this.#end.signal,
      headers: loginOf(url),
    } as const;
    url.username = url.password = "";
    const { status, headers, body } = await fetch(url.href, {
      ...init,
      headers: { ...init.headers, [PROTOCOL_HEADER]: protocols.join(", "), [POLL_HEADER]: "0" },
    });
    const session = headers.get(SESSION_HEADER), reader = body?.getReader();
    if (status !== 200 || session === null || reader === undefined) {
      const why = status === 200 ? "it is no stream of a node" : `it has the status ${status}`;
      const hint = status === 404 ? "; the nodes need the option httpClients" : "";
      throw new FlotillaError(
        "node-lost",
        `the WebSocket has failed, and so has the response over HTTP: ${why}${hint}`,
      );
    }
    // Some proxies pass the headers on, and hold only the body back. The node takes a POST as proof that the body flows.
    let chunk = (await reader.read()).value;
    if (this.readyState !== CONNECTING) return;
    this.protocol = headers.get(PROTOCOL_HEADER) ?? "";
    url.search = "";
    const post = { ...init, headers: { ...init.headers, [SESSION_HEADER]: session } };
    const requests = new SessionRequests(url.href, post, this.#clock);
    this.#uploads = new Uploads(requests, () => this.#awaitLastRecord());
    this.#uploads.add(recordHead(RECORD.pong, 0));
    this.readyState = OPEN;
    this.emit({ type: "open" });
    for (; chunk !== undefined; chunk = (await reader.read()).value) {
      const hasClosed = this.#read(chunk as Bytes);
      if (hasClosed) return;
    }
    await this.#poll(requests);
  }

  /** Polls until the session is gone. So the node also learns that its close has arrived. */
  async #poll(requests: SessionRequests): Promise<void> {
    while (true) {
      const position = `${this.#receivedBytes}`;
      const answer = await requests.post(
        { [POLL_HEADER]: position },
        null,
        ({ status, headers }) => status === 200 && headers.get(POLL_HEADER) === position,
      );
      if (answer === undefined) return;
      if (this.#read(answer.body)) {
        this.readyState = Math.max(this.readyState, CLOSING);
        this.#awaitLastRecord();
      }
    }
  }

  /** Returns whether `chunk` has the node's close. */
  #read(chunk: Bytes): boolean {
    if (this.#lastRecord !== undefined) this.#awaitLastRecord();
    this.#receivedBytes += chunk.length;
    this.#records.push(chunk);
    for (let signal; this.readyState !== CLOSED && (signal = this.#records.next()) !== undefined;) {
      if (signal.kind === "close") {
        this.#close = { code: signal.code, reason: signal.reason };
        return true;
      }
      if (this.readyState !== OPEN) continue;
      if (signal.kind === "ping") this.#uploads?.add(recordHead(RECORD.pong, 0));
      else if (signal.kind === "message") {
        const { data } = signal;
        this.emit({ type: "message", data: typeof data === "string" ? data : data.buffer });
      }
    }
    return false;
  }

  #awaitLastRecord(): void {
    this.#lastRecord?.cancel();
    if (this.readyState !== CLOSED) {
      this.#lastRecord = this.#clock.timer(LAST_RECORD_MS, () => this.terminate());
    }
  }
}

/** `fetch` refuses a URL with a user name, which a WebSocket sends as a header. */
function loginOf({ username, password }: URL): Record<string, string> {
  if (username + password === "") return {};
  return { authorization: `Basic ${toBase64(utf8(decodeURIComponent(`${username}:${password}`)))}` };
}
