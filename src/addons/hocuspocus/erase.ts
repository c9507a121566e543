import { hex } from "../../lib/bytes.ts";
import { shown } from "../../lib/errors.ts";
import { writeToErase } from "../../store/log/erasing.ts";
import { offsetOfAppend } from "../../store/log/refusals.ts";
import type { Context } from "./context.ts";
import { rememberAuthors } from "./erased_copies.ts";
import { underLease } from "./lease.ts";
import { CONTENT_TYPE, KINDS, piecesOf, PREFIX, REPLACED_PREFIX } from "./records.ts";

/** How long the store remembers that a document was erased, for nodes that are cut off, in ms: a day. */
export const ERASED_MS = 86_400_000;

/** Deletes a document's content from the store. Each copy ends when it reads that. Resolves with the log's new content type. */
export async function eraseLog(context: Context, name: string): Promise<string> {
  const { logs: { store }, random } = context.cluster.node;
  const contentType = `${CONTENT_TYPE}.${hex(random.bytes(8))}`;
  await underLease(context, name, async () => {
    await rememberAuthors(context, name);
    const written = await writeToErase(store, PREFIX + name, {
      kind: "append",
      entries: piecesOf(KINDS.erased, 0, new Uint8Array(), Infinity),
      settings: { contentType, ttlMs: ERASED_MS, retain: { entries: 1 } },
      replacesSettings: true,
    });
    offsetOfAppend(written, `erase the document ${shown(name)}`);
    await store.write(REPLACED_PREFIX + name, { kind: "delete" });
  });
  return contentType;
}
