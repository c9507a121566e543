/** The hooks that applications write, each with the rows of its database. `change` and `read` are the application's own. */
import { Database } from "@hocuspocus/extension-database";
import * as Y from "yjs";

export function textOf(update) {
  const doc = new Y.Doc();
  if (update !== undefined) Y.applyUpdate(doc, update);
  return doc.getText("text").toString();
}

/** A hook that hangs. */
export const never = () => new Promise(() => {});

export function built(text) {
  const doc = new Y.Doc();
  doc.getText("text").insert(0, text);
  return doc;
}

const ofBytes = (rows) => ({
  change: (name, text) => rows.set(name, Y.encodeStateAsUpdate(built(text))),
  read: (name) => textOf(rows.get(name)),
});

const ofText = (rows, onLoadDocument) => ({
  change: (name, text) => rows.set(name, text),
  read: (name) => rows.get(name) ?? "",
  hooks: () => ({
    onLoadDocument,
    onStoreDocument: async ({ document, documentName }) =>
      void rows.set(documentName, document.getText("text").toString()),
  }),
});

export const DATABASES = {
  "stores Yjs's bytes": (rows) => ({
    ...ofBytes(rows),
    hooks: () => ({
      onLoadDocument: async ({ documentName }) => rows.get(documentName),
      onStoreDocument: async ({ document, documentName }) =>
        void rows.set(documentName, Y.encodeStateAsUpdate(document)),
    }),
  }),
  "is the extension Database": (rows) => ({
    ...ofBytes(rows),
    hooks: () => ({
      onLoadDocument: undefined,
      onStoreDocument: undefined,
      extensions: [
        new Database({
          fetch: async ({ documentName }) => rows.get(documentName) ?? null,
          store: async ({ documentName, state }) => void rows.set(documentName, state),
        }),
      ],
    }),
  }),
  "returns a document built from a row": (rows) =>
    ofText(
      rows,
      async ({ documentName }) => rows.has(documentName) ? built(rows.get(documentName)) : undefined,
    ),
  "writes a row into an empty document": (rows) =>
    ofText(rows, async ({ document, documentName }) => {
      if (document.isEmpty("text")) document.getText("text").insert(0, rows.get(documentName) ?? "");
    }),
  "writes a row into any document": (rows) =>
    ofText(
      rows,
      async ({ document, documentName }) => void document.merge(built(rows.get(documentName) ?? "")),
    ),
};
