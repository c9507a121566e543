import { isBytes } from "../../lib/bytes.ts";
import { shown } from "../../lib/errors.ts";
import {
  type Doc,
  type Document,
  type Hocuspocus,
  type HookPayloadByName,
  Y,
} from "../../lib/runtime/packages/yjs.ts";
import { type Context, inTime } from "./context.ts";
import type { Probe } from "./database.ts";

export type LoadPayload = HookPayloadByName<unknown>["onLoadDocument"];
export type YjsOptions = ConstructorParameters<typeof Y.Doc>[0];

/** The application's options for Yjs, as a document has got them. */
export function optionsOf({ gc, gcFilter, meta, collectionid }: Doc): YjsOptions {
  return { gc, gcFilter, meta, ...collectionid !== null && { collectionid } };
}

/** `hooks` runs only those of the application. They get `payload`, with another document. */
export function probeOf(context: Context, hooks: Hocuspocus["hooks"], payload: LoadPayload): Probe {
  const { cluster: { node: { clock } }, hookTimeoutMs } = context;
  const { document: model, documentName: name } = payload;
  // Flotilla does not import Hocuspocus, so that it is always the application's own.
  const Class = model.constructor as new (name: string, options?: object) => Document;
  return async (inspect) => {
    const document = new Class(name, optionsOf(model));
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
