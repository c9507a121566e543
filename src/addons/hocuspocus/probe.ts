import { isBytes } from "../../lib/bytes.ts";
import { shown } from "../../lib/errors.ts";
import { type Doc, Y } from "../../lib/runtime/packages/yjs.ts";
import { type Context, inTime } from "./context.ts";
import type { Probe } from "./database.ts";
import { documentLike, type Hooks, type LoadPayload } from "./hocuspocus_adapter.ts";

export type YjsOptions = ConstructorParameters<typeof Y.Doc>[0];

/** The application's options for Yjs, as a document has got them. */
export function optionsOf({ gc, gcFilter, meta, collectionid }: Doc): YjsOptions {
  return { gc, gcFilter, meta, ...collectionid !== null && { collectionid } };
}

/** `hooks` runs only those of the application. They get `payload`, with another document. */
export function probeOf(context: Context, hooks: Hooks, payload: LoadPayload): Probe {
  const { cluster: { node: { clock } }, hookTimeoutMs } = context;
  const { document: model, documentName: name } = payload;
  return async (inspect) => {
    const document = documentLike(model, optionsOf(model));
    const take = (loaded: unknown): void => {
      if (isBytes(loaded)) Y.applyUpdate(document, loaded);
      else if (loaded instanceof Y.Doc && loaded !== document) document.merge(loaded);
    };
    try {
      const loading = hooks("onLoadDocument", { ...payload, document }, take);
      await inTime(clock, hookTimeoutMs, `run onLoadDocument for the document ${shown(name)}`, loading);
      // Not awaited, so that the documents of several probes are not in memory together.
      return inspect(document);
    } finally {
      document.destroy();
    }
  };
}
