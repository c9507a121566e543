/** Pages with the real providers. A page has one socket, and an editor for each of its documents. */
import { HocuspocusProvider, HocuspocusProviderWebsocket } from "@hocuspocus/provider";
import { WebsocketProvider } from "y-websocket";
import * as Y from "yjs";
import { REFUSAL, TOKEN } from "./fleet.ts";
import { wordsIn } from "./sequences_judge.ts";

const SYNC = 0, STATE_VECTOR = 0, SAVED = 8, RETRY_MS = 100;

/** Splits a frame of Hocuspocus whose document has a name of less than 128 bytes. */
function parse(data) {
  const bytes = new Uint8Array(data), end = 1 + bytes[0];
  return { name: new TextDecoder().decode(bytes.subarray(1, end)), type: bytes[end], step: bytes[end + 1] };
}

class Editor {
  document = new Y.Doc();
  provider;
  /** How many updates on the current socket have not got their "saved" frame. */
  inFlight = 0;
  #unsaved = [];

  constructor(page, name, judge) {
    Object.assign(this, { page, name, judge, label: `${page.label} in ${name}` });
  }

  get text() {
    return this.document.getText("text").toString();
  }

  /** Whether the page shows "saved". With y-websocket, which has no such sign: whether it has synced. */
  get showsSaved() {
    return this.provider.synced && !this.provider.hasUnsyncedChanges;
  }

  /** The names and positions of the cursors that this editor shows. */
  get cursors() {
    return new Map([...this.provider.awareness.getStates().values()].map(({ label, at }) => [label, at]));
  }

  moveCursor(at) {
    this.provider.awareness.setLocalState({ label: this.label, at });
  }

  insert(random, filling) {
    const edit = this.judge.insert(this.name, this.label, filling), words = wordsIn(this.text);
    this.#unsaved.push(edit);
    const index = words[Math.floor(random() * (words.length + 1))]?.index ?? this.text.length;
    this.document.getText("text").insert(index, edit.text);
  }

  delete(random) {
    const words = wordsIn(this.text).filter(({ id }) => id !== "template");
    if (words.length === 0) return;
    // By characters, so that pastes go first, and documents stay small.
    const position = random() * this.text.length;
    const { id, index, length } = words.findLast(({ index }) => index <= position) ?? words[0];
    this.#unsaved.push(this.judge.delete(this.name, this.label, id));
    this.document.getText("text").delete(index, length);
  }

  /**
   * After a reconnect, HocuspocusProvider sends its queued updates without counting them, and may show "saved" too early.
   * Such a sign counts once the node has answered those updates. At all other times, `inFlight` is 0 under the sign.
   */
  noteSign() {
    if (this.showsSaved && this.inFlight === 0) {
      for (const edit of this.#unsaved.splice(0)) edit.isSaved = true;
    }
  }
}

export class Page {
  editors;
  /** The current socket. It has the `node` that it leads to. While it `isExcused`, that node may close it. */
  socket;
  isOnline = true;
  /** How often the application has refused a document because its database failed. */
  refusals = 0;
  /** Set by a step that erases the page's document. The page then notes when it `isRefusedForGood`. */
  isErased = false;
  #connection;
  #judge;
  #isClosed = false;

  /**
   * `kind` is `hocuspocus` or `y-websocket`, which has only one document. `route()` returns the node for a new socket.
   * `onSaved()` is called whenever an editor gets a "saved" frame.
   */
  constructor({ label, kind, names, route, judge, onSaved }) {
    Object.assign(this, { label, kind, onSaved }).#judge = judge;
    this.editors = names.map((name) => new Editor(this, name, judge));
    const WebSocketPolyfill = this.#socketClass(route), url = "ws://127.0.0.1/collab";
    if (kind === "y-websocket") {
      const [editor] = this.editors;
      const options = { params: { token: TOKEN }, disableBc: true, maxBackoffTime: 2 * RETRY_MS };
      editor.provider = this.#connection = new WebsocketProvider(url, editor.name, editor.document, {
        ...options,
        WebSocketPolyfill,
      });
      editor.provider.on("closed", ({ reason, code }) => this.#refused(editor, reason || `${code}`));
    } else {
      const delays = { delay: RETRY_MS, minDelay: RETRY_MS, maxDelay: 2 * RETRY_MS };
      this.#connection = new HocuspocusProviderWebsocket({ url, WebSocketPolyfill, ...delays });
      for (const editor of this.editors) {
        editor.provider = new HocuspocusProvider({
          websocketProvider: this.#connection,
          name: editor.name,
          document: editor.document,
          token: TOKEN,
          onAuthenticationFailed: ({ reason }) => this.#refused(editor, reason),
          onSynced: () => editor.noteSign(),
          onUnsyncedChanges: () => (editor.noteSign(), this.onSaved?.()),
        });
        editor.provider.attach();
      }
    }
    for (const editor of this.editors) editor.moveCursor(0);
  }

  /** A page that is offline loses its socket, and keeps trying to connect. */
  setOnline(isOnline) {
    this.isOnline = isOnline;
    if (!isOnline) this.socket?.close();
  }

  close() {
    this.#isClosed = true;
    for (const { provider, document } of this.editors) provider.destroy(), document.destroy();
    if (this.kind === "hocuspocus") this.#connection.destroy();
  }

  /** Only the application may refuse a page. Its user then tries again. */
  #refused(editor, reason) {
    if (this.isErased && reason === "document-erased") return void (this.isRefusedForGood = true);
    if (reason !== REFUSAL) return void this.#judge.violations.push(`${editor.label} was refused: ${reason}`);
    this.refusals++;
    const { socket } = this;
    setTimeout(() => {
      if (this.#isClosed) return;
      if (this.kind === "y-websocket") this.#connection.connect();
      else socket.close();
    }, RETRY_MS);
  }

  /** A WebSocket that goes where `route()` says, and watches the frames and the end of its connection. */
  #socketClass(route) {
    const { editors, kind, label } = this, { violations } = this.#judge;
    const adopt = (socket) => this.socket = socket, isOnline = () => this.isOnline;
    const editorOf = (name) => editors.find((editor) => editor.name === name);
    return class extends WebSocket {
      #isClosedHere = false;

      constructor(url) {
        const node = route();
        // A node refuses a handshake on a path that it does not serve.
        super(url.replace("/collab", `:${node.port}${isOnline() ? "/collab" : "/offline"}`));
        Object.assign(adopt(this), { node, isExcused: node.isExcused });
        for (const editor of editors) editor.inFlight = 0;
        this.addEventListener("open", () =>
          this.addEventListener("close", ({ code, reason }) => {
            if (this.#isClosedHere || this.isExcused) return;
            violations.push(`the node on ${node.runtime} has closed ${label} with ${code} ${reason}`);
          }));
        this.addEventListener("message", ({ data }) => {
          const { name, type } = parse(data);
          if (kind !== "hocuspocus" || type !== SAVED || this.#isClosedHere) return;
          if (--editorOf(name).inFlight < 0) violations.push(`${label} got a "saved" too many in ${name}`);
        });
      }

      send(data) {
        const { name, type, step } = parse(data);
        if (kind === "hocuspocus" && type === SYNC && step !== STATE_VECTOR) editorOf(name).inFlight++;
        super.send(data);
      }

      close() {
        this.#isClosedHere ||= this.readyState !== WebSocket.CLOSED;
        super.close();
      }
    };
  }
}
