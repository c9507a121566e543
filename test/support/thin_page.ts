/** A page that speaks like y-websocket, but keeps no copy of its document. So one process can be many of them. */
import * as Y from "yjs";
import { concatBytes } from "../../src/lib/bytes.ts";
import { ByteReader } from "../../src/lib/codec/varint.ts";
import { frameOf } from "../../src/addons/hocuspocus/frames.ts";

/** Returns the update that fills so many cells of a table. */
export function tableOf(cells) {
  const doc = new Y.Doc();
  doc.transact(() => {
    for (let cell = 0; cell < cells; cell++) {
      doc.getMap("cells").set(`${cell % 50}:${Math.floor(cell / 50)}`, cell);
    }
  });
  return Y.encodeStateAsUpdate(doc);
}

export function textOf(length) {
  const doc = new Y.Doc();
  doc.getText("text").insert(0, "x".repeat(length));
  return Y.encodeStateAsUpdate(doc);
}

export class ThinPage {
  /** The reason of the close, or else its code. */
  end;
  /** That of the node's copy, when it last said so. */
  stateVector: Uint8Array | undefined;
  #socket;
  #answers = [];
  #clock = 0;

  static async open(url) {
    const page = new ThinPage(), opened = Promise.withResolvers();
    page.#socket = Object.assign(new WebSocket(url), {
      binaryType: "arraybuffer",
      onopen: opened.resolve,
      onerror() {},
      onmessage({ data }) {
        const bytes = new Uint8Array(data), [type, step] = bytes;
        if (type === 0 && step === 0) {
          page.stateVector = new ByteReader(bytes.subarray(2), "a request").bytes(Infinity);
        }
        if (type === 0 && step === 1) page.#answers.shift()?.();
      },
      onclose({ code, reason }) {
        page.end = reason || `${code}`;
        for (const resolve of [opened.resolve, ...page.#answers]) resolve();
      },
    });
    await opened.promise;
    return page;
  }

  edit(update) {
    this.#send(frameOf(0, 2, update.length), update);
  }

  showCursor(client, state) {
    const update = frameOf(1, client, ++this.#clock, JSON.stringify(state));
    this.#send(frameOf(1, update.length), update);
  }

  /** Asks for what a client with `stateVector` lacks. Resolves when that has come, or when the socket has closed. */
  async ask(stateVector: Uint8Array = Uint8Array.of(0)) {
    if (this.end !== undefined) return;
    this.#send(frameOf(0, 0, stateVector.length), stateVector);
    await new Promise((resolve) => this.#answers.push(resolve));
  }

  [Symbol.dispose]() {
    this.#socket.close();
  }

  #send(head, body) {
    if (this.#socket.readyState === WebSocket.OPEN) this.#socket.send(concatBytes(head, body));
  }
}
