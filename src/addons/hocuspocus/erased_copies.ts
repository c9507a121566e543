/**
 * Refuses the pages that come back with their copy of an erased document. For an hour, a log of its own has the _authors_
 * of the erased content: Yjs's random ids of the pages and hooks that wrote it. Each entry is a list of varints.
 */
import { ByteReader, ByteWriter } from "../../lib/codec/varint.ts";
import { type FlotillaError, shown } from "../../lib/errors.ts";
import { Y } from "../../lib/runtime/packages/yjs.ts";
import { writeToErase } from "../../store/log/erasing.ts";
import { patiently } from "../../store/log/patience.ts";
import { offsetOfAppend } from "../../store/log/refusals.ts";
import type { LogStore, Query } from "../../store/log/store.ts";
import type { Context } from "./context.ts";
import { readLog } from "./reader.ts";
import { refusal } from "./reasons.ts";
import { PREFIX, REPLACED_PREFIX, updatesIn } from "./records.ts";

/** How long copies of an erased document are refused, in ms: an hour. */
export const REFUSING_MS = 3_600_000;
const ERASED_PREFIX = "./erased/";
const CONTENT_TYPE = "application/x-flotilla-erased.1";
/** Of each log. A copy has nearly all authors, and one of them is enough. */
const AUTHORS_MAX = 250;
const ERASURES_MAX = 16;
const ALL_ENTRIES: Query = { direction: "forward", limit: ERASURES_MAX, bytesMax: 65_536, isFresh: true };

/** Must be called before the document's logs are erased. */
export async function rememberAuthors({ cluster }: Context, name: string): Promise<void> {
  const { store } = cluster.node.logs;
  const entry = new ByteWriter();
  for (const prefix of [PREFIX, REPLACED_PREFIX]) {
    // A log that cannot be read must still be erased.
    const authors = await authorsIn(store, prefix + name).catch(() => new Set<number>());
    for (const author of authors.values().take(AUTHORS_MAX)) entry.varint(author);
  }
  const written = await writeToErase(store, ERASED_PREFIX + name, {
    kind: "append",
    entries: [entry.take()],
    settings: { contentType: CONTENT_TYPE, ttlMs: REFUSING_MS, retain: { entries: ERASURES_MAX } },
  });
  offsetOfAppend(written, `erase the document ${shown(name)}`);
}

/** Resolves with undefined unless the document was erased within `REFUSING_MS`. */
export async function erasedAuthors({ cluster }: Context, name: string): Promise<Set<number> | undefined> {
  const { clock, logs } = cluster.node;
  const { info, entries } = await patiently(clock, () => logs.store.read(ERASED_PREFIX + name, ALL_ENTRIES));
  if (info?.contentType !== CONTENT_TYPE) return undefined;
  const authors = new Set<number>();
  for (const { bytes } of entries) {
    const reader = new ByteReader(bytes, "the authors of an erased document");
    while (!reader.done) authors.add(reader.varint());
  }
  return authors;
}

/** Whether a page with these authors has a copy of the erased document, and not of one that has followed it. */
export async function isErasedCopy(
  { cluster }: Context,
  name: string,
  erased: ReadonlySet<number>,
  brought: readonly number[],
): Promise<boolean> {
  if (brought.length === 0) return false;
  const { clock, logs } = cluster.node;
  const current = await patiently(clock, () => authorsIn(logs.store, PREFIX + name));
  if (restores(brought, erased, current)) return true;
  // The log need not have had the page's authors. But a new page that types before its first sync has one, too.
  const mayBeNew = brought.length === 1 && erased.size > 0;
  return !mayBeNew && !brought.some((author) => current.has(author));
}

/** Whether content by these authors would bring erased content back. A template with fixed bytes has the same author again. */
export function restores(
  brought: readonly number[],
  erased: ReadonlySet<number>,
  current: Pick<ReadonlySet<number>, "has">,
): boolean {
  return brought.some((author) => erased.has(author) && !current.has(author));
}

export function refusalOfCopy(name: string): FlotillaError {
  const why = "it was erased, and the page has a copy of it; open it with a new Y.Doc";
  return refusal("document-erased", "closed", `cannot open the document ${shown(name)}: ${why}`);
}

async function authorsIn(store: LogStore, log: string): Promise<Set<number>> {
  const authors = new Set<number>();
  await readLog(store, log, (records) => {
    for (const update of records.flatMap(updatesIn)) {
      for (const author of Y.parseUpdateMeta(update).to.keys()) authors.add(author);
    }
  });
  return authors;
}
