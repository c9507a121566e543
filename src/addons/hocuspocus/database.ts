/** Lets a change in the application's database win over a closed document: see "The database" in README.md. */
import { equalBytes, hex } from "../../lib/bytes.ts";
import { shown } from "../../lib/errors.ts";
import { countOf } from "../../lib/offset.ts";
import { offsetOfAppend } from "../../store/log/refusals.ts";
import type { LogSettings, LogStore } from "../../store/log/store.ts";
import { type Doc, Y } from "../../lib/runtime/packages/yjs.ts";
import { isOpenElsewhere } from "./audience.ts";
import { digestOf, sha256, textDigestOf } from "./content.ts";
import type { Context } from "./context.ts";
import { underLease } from "./lease.ts";
import { inspectLog, type Tail, tailOf } from "./reader.ts";
import {
  bodyOf,
  CONTENT_TYPE,
  entriesOfNote,
  KINDS,
  piecesOf,
  PREFIX,
  REPLACED_PREFIX,
  typeAfterReplacement,
} from "./records.ts";
import { authorsOf, sharesAuthor } from "./yjs_adapter.ts";

/** How long the content of a replaced document is kept, in ms: a day. */
export const REPLACED_MS = 86_400_000;

/** Runs the application's `onLoadDocument` on a new, empty document. `inspect` must read that before its first `await`. */
export type Probe = <Result>(inspect: (loaded: Doc) => Result | Promise<Result>) => Promise<Result>;

/** The copy that writes a note. */
export interface Witness {
  readonly name: string;
  readonly document: Doc;
  readonly probe: Probe;
  readonly writer: { readonly isUpToDate: boolean };
  /** Whether its load has found that the hook no longer gives the bytes of the log's `stateHash`. */
  readonly hasOtherRow: boolean;
  catchUp(): Promise<unknown>;
}

/** What a log knows of the application's row. */
interface Row {
  readonly digest: string | undefined;
  readonly stateHash: string | undefined;
}

export class Database {
  readonly #context: Context;

  constructor(context: Context) {
    this.#context = context;
  }

  get #store(): LogStore {
    return this.#context.cluster.node.logs.store;
  }

  /** False without a hook that loads. */
  get isComparable(): boolean {
    return this.#context.hocuspocus.hasHook("onLoadDocument");
  }

  /**
   * Notes in a saved log whether the document is closed, and whether the database has its text. Probes only if that is
   * not known yet. Rejects if the hook or the store fails.
   */
  async note(copy: Witness, isClosed: boolean): Promise<void> {
    if (!this.isComparable) return;
    const { name } = copy;
    await underLease(this.#context, name, async () => {
      const tail = await tailOf(this.#store, PREFIX + name);
      if (tail?.saved === undefined) return;
      const known: Row = {
        digest: tail.saved.digest,
        stateHash: copy.hasOtherRow ? undefined : tail.stateHash,
      };
      const { digest, stateHash } = known.digest === undefined ? await compareRow(copy) : known;
      const isNews = isClosed !== tail.saved.isClosed || digest !== tail.saved.digest;
      if (isNews) await this.#append(name, tail, entriesOfNote(tail.offset, { isClosed, digest }, stateHash));
    });
  }

  /** Empties a log if the database has changed behind its back. Resolves with the log's content type afterwards. */
  async yieldToChange(name: string, seen: Tail, probe: Probe): Promise<string | undefined> {
    const digest = this.isComparable ? await this.#outdatedDigest(name, seen, probe) : undefined;
    if (digest === undefined) return seen.contentType;
    let contentType: string | undefined;
    await underLease(this.#context, name, async () => {
      const tail = await tailOf(this.#store, PREFIX + name);
      const isUntouched = tail !== undefined && tail.offset === seen.offset;
      contentType = isUntouched ? await this.#empty(name, tail, digest) : tail?.contentType;
    });
    return contentType;
  }

  /** Resolves with the log's content, or with the database's if that would win in a load. Writes nothing. */
  async currentState(name: string, probe: Probe): Promise<Uint8Array | undefined> {
    const tail = await tailOf(this.#store, PREFIX + name);
    // The hook would give a template, or a row that is about to be deleted.
    if (tail?.isErased === true) return undefined;
    if (tail === undefined || tail.isEmpty) return await probe(stateOf);
    const isOutdated = this.isComparable && await this.#outdatedDigest(name, tail, probe) !== undefined;
    const logged = isOutdated ? undefined : await inspectLog(this.#store, PREFIX + name, stateOf);
    return logged ?? await probe(stateOf);
  }

  /** Resolves with what the database had by the log, if it has something else now that must win. */
  async #outdatedDigest(
    name: string,
    { saved, mayBeCut }: Tail,
    probe: Probe,
  ): Promise<string | undefined> {
    const unlessCurrent = async (digest: string | undefined): Promise<string | undefined> =>
      digest !== undefined && await probe(digestOf) !== digest ? digest : undefined;
    if (saved?.isClosed === true) return await unlessCurrent(saved.digest);
    if (!mayBeCut && saved?.digest === undefined) return undefined;
    const isOpen = this.#context.hocuspocus.documents.has(name) || await isOpenElsewhere(this.#context, name);
    if (isOpen) return undefined;
    // Its last node could not note that it has closed the document.
    if (!mayBeCut) return await unlessCurrent(saved?.digest);
    // A backup has caught the document open. Its later edits have reached only the database.
    return await inspectLog(
      this.#store,
      PREFIX + name,
      (logged, latestDigest) =>
        latestDigest && probe(async (loaded) => {
          const merges = sharesAuthor(loaded, authorsOf(logged));
          const [digest, text] = await digestsOf(loaded);
          const isKnown = digest === latestDigest || text === await textDigestOf(logged);
          return merges || isKnown ? undefined : latestDigest;
        }),
    );
  }

  /** See `Documents.replaced`. */
  async replaced(name: string): Promise<Uint8Array | undefined> {
    if (await tailOf(this.#store, REPLACED_PREFIX + name) === undefined) return undefined;
    return await inspectLog(this.#store, REPLACED_PREFIX + name, (doc) => Y.encodeStateAsUpdate(doc));
  }

  async #empty(name: string, tail: Tail, digest: string): Promise<string> {
    const { cluster: { node: { logger, random } }, keepMs } = this.#context;
    await this.#setAside(name);
    // From here on, the store refuses the appends of a copy that a frozen node may still have.
    const contentType = typeAfterReplacement(tail.contentType, hex(random.bytes(8)));
    const seal = entriesOfNote(tail.offset, { isClosed: true, digest });
    const offset = await this.#append(name, tail, seal, { contentType, ttlMs: keepMs });
    const hasNewEdit = countOf(offset) !== countOf(tail.offset) + 1;
    if (hasNewEdit) return contentType;
    await this.#store.write(PREFIX + name, { kind: "trim", offset });
    logger.info(
      "the database has replaced a document; for a day, replaced() returns its earlier content",
      {
        document: shown(name),
      },
    );
    return contentType;
  }

  async #setAside(name: string): Promise<void> {
    const { appendBytesMax } = this.#context.cluster.node.logs;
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

  async #append(name: string, tail: Tail, entries: Uint8Array[], settings?: LogSettings): Promise<string> {
    const written = await this.#store.write(PREFIX + name, {
      kind: "append",
      entries,
      mediaType: tail.contentType,
      settings,
      replacesSettings: settings !== undefined,
    });
    return offsetOfAppend(written, `note the state of the document ${shown(name)}`) as string;
  }
}

/** The result has a digest if the hook gives the text of the log, and also a hash if it gives the same bytes of Yjs. */
async function compareRow(copy: Witness): Promise<Row> {
  const { document, writer } = copy;
  await copy.catchUp();
  return await copy.probe(async (loaded) => {
    const mayBeEqual = writer.isUpToDate && sharesAuthor(loaded, authorsOf(document));
    const state = mayBeEqual ? Y.encodeStateAsUpdate(loaded) : undefined;
    if (state !== undefined && equalBytes(state, Y.encodeStateAsUpdate(document))) {
      const [digest, stateHash] = await Promise.all([digestOf(loaded), sha256(state)]);
      return { digest, stateHash };
    }
    const [[digest, text], textOfLog] = await Promise.all([digestsOf(loaded), textDigestOf(document)]);
    return { digest: text === textOfLog ? digest : undefined, stateHash: undefined };
  });
}

function digestsOf(doc: Doc): Promise<[digest: string, text: string]> {
  return Promise.all([digestOf(doc), textDigestOf(doc)]);
}

/** Returns undefined for a document that nobody has written to. */
function stateOf(doc: Doc): Uint8Array | undefined {
  return authorsOf(doc).size === 0 ? undefined : Y.encodeStateAsUpdate(doc);
}
