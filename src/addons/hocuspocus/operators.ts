/** This node's part of the routes below `/api/documents`. */
import { type Bytes, isBytes } from "../../lib/bytes.ts";
import { toBase64 } from "../../lib/codec/base64.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { type Doc, Y } from "../../lib/runtime/packages/yjs.ts";
import { offer } from "../../node/observe/addons.ts";
import type { DocumentContent } from "../../node/observe/contract.ts";
import type { Context } from "./context.ts";
import type { Copies } from "./copies.ts";
import type { Gate } from "./gate.ts";
import type { Upkeep } from "./upkeep.ts";
import { elementsOf, keysEverSetIn, rootsOf } from "./yjs_adapter.ts";

export function serveOperators(
  { cluster, hocuspocus }: Context,
  copies: Copies,
  gate: Gate,
  upkeep: Upkeep,
): void {
  offer(cluster, "documents", {
    list: (query) => upkeep.list(query),
    open: () => [...hocuspocus.documents.keys()],
    connections: (name) => gate.connectionsOf(name),
    read: async (name) => contentOf(name, await upkeep.read(name)),
    erase: (name) => copies.erase(name),
  });
}

function contentOf(name: string, doc: Doc | undefined): DocumentContent {
  if (doc === undefined) throw new FlotillaError("not-found", `there is no document ${shown(name)}`);
  const roots = Array.from(rootsOf(doc).keys(), (key) => [key, rootOf(doc, key).toJSON()]);
  const content = JSON.parse(JSON.stringify(Object.fromEntries(roots), withinJson));
  return { name, content, base64: toBase64(Y.encodeStateAsUpdate(doc) as Bytes) };
}

/** An update does not say which class a root has, so its first element decides. */
function rootOf(doc: Doc, key: string): { toJSON(): unknown } {
  const root = doc.get(key);
  const [first] = elementsOf(root);
  if (first === undefined) return keysEverSetIn(root).size > 0 ? doc.getMap(key) : doc.getText(key);
  if (first.kind === "text" || first.kind === "format" || first.kind === "embed") return doc.getText(key);
  const isXml = first.kind === "type" &&
    (first.type instanceof Y.XmlElement || first.type instanceof Y.XmlText);
  return isXml ? doc.getXmlFragment(key) : doc.getArray(key);
}

function withinJson(_key: string, value: unknown): unknown {
  if (typeof value === "bigint") return String(value);
  return isBytes(value) ? { base64: toBase64(value as Bytes) } : value;
}
