/** Lets a change in the application's database win over a closed document: see "The database" in README.md. */
import { hex } from "../lib/bytes.ts";
import { shown } from "../lib/errors.ts";
import { countOf } from "../lib/offset.ts";
import { DOCUMENT_DIGESTS } from "../link/capabilities.ts";
import { offsetOfAppend } from "../log/refusals.ts";
import type { LogSettings, LogStore } from "../log/store.ts";
import { type Doc, Y } from "../runtime/packages/yjs.ts";
import { digestOf } from "./content.ts";
import type { Context } from "./context.ts";
import { underLease } from "./lease.ts";
import { inspectLog, type Tail, tailOf } from "./reader.ts";
import {
  bodyOf,
  CONTENT_TYPE,
  isSealed,
  KINDS,
  piecesOf,
  PREFIX,
  REPLACED_PREFIX,
  type Saved,
  savedUpTo,
  typeAfterReplacement,
} from "./records.ts";

/** How long the content of a replaced document is kept, in ms: a day. */
export const REPLACED_MS = 86_400_000;

/** Runs the application's `onLoadDocument` on a new, empty document, and resolves with what `inspect` says of that. */
export type Probe = <Result>(inspect: (loaded: Doc) => Result | Promise<Result>) => Promise<Result>;

export class Database {
  readonly #context: Context;

  constructor(context: Context) {
    this.#context = context;
  }

  get #store(): LogStore {
    return this.#context.cluster.serving.logs.store;
  }

  /** False without a hook that loads, and beside a node that would keep a sealed document open without saying so. */
  get isComparable(): boolean {
    const { cluster, hocuspocus } = this.#context;
    const hasHook = hocuspocus.configuration.extensions.some(({ onLoadDocument }) =>
      onLoadDocument !== undefined
    );
    return hasHook && cluster.serving.allPeersHave(DOCUMENT_DIGESTS);
  }

  /**
   * Notes in a saved log whether the document is closed, and whether the database has its content. `digestOfLog` is only
   * called if that is not known yet. Rejects if the hook or the store fails.
   */
  async note(
    name: string,
    isClosed: boolean,
    probe: Probe,
    digestOfLog: () => Promise<string>,
  ): Promise<void> {
    if (!this.isComparable) return;
    await underLease(this.#context, name, async () => {
      const tail = await tailOf(this.#store, PREFIX + name);
      if (tail?.saved === undefined) return;
      const digest = tail.saved.digest ?? await commonDigest(probe, digestOfLog);
      const isNews = isClosed !== tail.saved.isClosed || digest !== tail.saved.digest;
      if (isNews) await this.#append(name, tail, { isClosed, digest });
    });
  }

  /** Empties a sealed log if the database has something else now. Resolves with the log's content type afterwards. */
  async yieldToChange(name: string, probe: Probe): Promise<string | undefined> {
    if (!this.isComparable) return undefined;
    const sealed = await tailOf(this.#store, PREFIX + name);
    if (sealed === undefined || !isSealed(sealed.saved)) return sealed?.contentType;
    if (await probe(digestOf) === sealed.saved?.digest) return sealed.contentType;
    let contentType: string | undefined;
    await underLease(this.#context, name, async () => {
      const tail = await tailOf(this.#store, PREFIX + name);
      const isUntouched = tail !== undefined && tail.offset === sealed.offset;
      contentType = isUntouched ? await this.#empty(name, tail) : tail?.contentType;
    });
    return contentType;
  }

  /** See `Documents.replaced`. */
  async replaced(name: string): Promise<Uint8Array | undefined> {
    if (await tailOf(this.#store, REPLACED_PREFIX + name) === undefined) return undefined;
    return await inspectLog(this.#store, REPLACED_PREFIX + name, (doc) => Y.encodeStateAsUpdate(doc));
  }

  async #empty(name: string, tail: Tail): Promise<string> {
    const { cluster: { serving: { logger, random } }, keepMs } = this.#context;
    await this.#setAside(name);
    // From here on, the store refuses the appends of a copy that a frozen node may still have.
    const contentType = typeAfterReplacement(tail.contentType, hex(random.bytes(8)));
    const offset = await this.#append(name, tail, tail.saved as Saved, { contentType, ttlMs: keepMs });
    const hasNewEdit = countOf(offset) !== countOf(tail.offset) + 1;
    if (hasNewEdit) return contentType;
    await this.#store.write(PREFIX + name, { kind: "trim", offset });
    logger.info(
      "the database has changed a closed document; for a day, replaced() returns its earlier content",
      {
        document: shown(name),
      },
    );
    return contentType;
  }

  async #setAside(name: string): Promise<void> {
    const { appendBytesMax } = this.#context.cluster.serving.logs;
    const state = await inspectLog(this.#store, PREFIX + name, (doc) => Y.encodeStateAsUpdate(doc));
    const settings = { contentType: CONTENT_TYPE, ttlMs: REPLACED_MS };
    await this.#store.write(REPLACED_PREFIX + name, { kind: "delete" });
    for (const piece of piecesOf(KINDS.snapshot, 0, bodyOf([state]), appendBytesMax)) {
      const written = await this.#store.write(REPLACED_PREFIX + name, {
        kind: "append",
        entries: [piece],
        settings,
      });
      offsetOfAppend(written, `keep the earlier content of the document ${shown(name)}`);
    }
  }

  async #append(name: string, tail: Tail, saved: Saved, settings?: LogSettings): Promise<string> {
    const written = await this.#store.write(PREFIX + name, {
      kind: "append",
      entries: piecesOf(KINDS.saved, 0, savedUpTo(tail.offset, saved), Infinity),
      mediaType: tail.contentType,
      settings,
      replacesSettings: settings !== undefined,
    });
    return offsetOfAppend(written, `note the state of the document ${shown(name)}`) as string;
  }
}

async function commonDigest(probe: Probe, digestOfLog: () => Promise<string>): Promise<string | undefined> {
  const loaded = await probe(digestOf);
  return loaded === await digestOfLog() ? loaded : undefined;
}
