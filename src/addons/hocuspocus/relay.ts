/** Passes the cursors and stateless messages of a document to the other nodes that have it open. None is stored. */
import { type Bytes, concatBytes, fromUtf8, getUint48, setUint48, utf8 } from "../../lib/bytes.ts";
import { reasonOf, shown } from "../../lib/errors.ts";
import { awarenessProtocol } from "../../lib/runtime/packages/y_awareness.ts";
import { audienceOf } from "./audience.ts";
import type { Context } from "./context.ts";
import type { Copy } from "./copy.ts";
import { Cursors } from "./cursors.ts";
import { connectionOf, cursorsOf, isCursorTimeout, REMOTE } from "./hocuspocus_adapter.ts";

/** A message has one of these bytes, the id of the sending copy in six bytes, and its body. */
const CURSORS = 0, WHO_IS_THERE = 1, STATELESS = 2;
const HEAD_BYTES = 7;

type Change = Readonly<Record<"added" | "updated" | "removed", number[]>>;

export interface Relay extends Pick<Cursors, "heardFrom"> {
  /** Resolves when the other nodes know of this copy. */
  readonly confirmed: Promise<unknown>;
  broadcast(stateless: string): void;
}

/** Relays until the copy ends. */
export function relay({ cluster: { node } }: Context, copy: Copy): Relay {
  const { document, name, signal, writer: { id } } = copy, { awareness } = document;
  const cursors = new Cursors(document);
  const send = (kind: number, body: Uint8Array): void => {
    const head = Uint8Array.of(kind, 0, 0, 0, 0, 0, 0);
    setUint48(head, 1, id);
    audience.publish(concatBytes(head, body)).catch((thrown: unknown) => {
      node.logger.debug("cannot reach a document's other nodes", {
        document: shown(name),
        reason: reasonOf(thrown),
      });
    });
  };
  const sendCursors = (clients: number[]): void => {
    if (clients.length > 0) send(CURSORS, awarenessProtocol.encodeAwarenessUpdate(awareness, clients));
  };
  const audience = node.channels.handles.internal(audienceOf(name), (data) => {
    const message = data as Bytes, body = message.subarray(HEAD_BYTES);
    if (getUint48(message, 1) === id) return;
    if (message[0] === CURSORS) awarenessProtocol.applyAwarenessUpdate(awareness, body, REMOTE);
    else if (message[0] === WHO_IS_THERE) {
      const own = document.getConnections().flatMap((connection) => [...cursorsOf(document, connection)]);
      sendCursors([...own, awareness.clientID].filter((client) => awareness.states.has(client)));
    } else if (message[0] === STATELESS) {
      const payload = fromUtf8(body);
      for (const connection of document.getConnections()) connection.sendStateless(payload);
    }
  });
  awareness.on("update", ({ added, updated, removed }: Change, origin: unknown) => {
    cursors.assign([...added, ...updated], connectionOf(origin));
    cursors.assign(removed);
    // Each node times out the cursors of a crashed one by itself.
    if (origin !== REMOTE && !isCursorTimeout(origin) && !signal.aborted) {
      sendCursors([...added, ...updated, ...removed]);
    }
  });
  signal.addEventListener("abort", audience.leave);
  return {
    confirmed: audience.confirmed.then(() => signal.aborted || send(WHO_IS_THERE, new Uint8Array())),
    heardFrom: (connection, clients) => cursors.heardFrom(connection, clients),
    broadcast: (stateless) => send(STATELESS, utf8(stateless)),
  };
}
